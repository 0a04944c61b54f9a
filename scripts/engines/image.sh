# shellcheck shell=bash
# Builds the test image locally, so that no registry is needed. Sourced by scripts/engines.sh.

# Docker shortens this name to localtest/busybox:1.
IMAGE=docker.io/localtest/busybox:1

# Prints the path of a static busybox, installing one if needed. Debian's `busybox` is dynamic.
busybox() {
    local file
    for file in "$(command -v busybox || true)" /bin/busybox; do
        if [ -x "$file" ] && ! ldd "$file" >/dev/null 2>&1; then
            echo "$file"
            return
        fi
    done
    need_packages busybox-static
    echo /bin/busybox
}

# make_rootfs DIR : creates a root file system with busybox, its applets and a few users.
make_rootfs() {
    local program applet
    program=$(busybox)
    mkdir -p "$1"/{bin,etc,tmp,proc,sys,dev,root,var}
    chmod 1777 "$1/tmp"
    cp "$program" "$1/bin/busybox"
    for applet in $("$program" --list); do
        [ "$applet" = busybox ] || ln -sf busybox "$1/bin/$applet"
    done
    printf '%s\n' 'root:x:0:0:root:/root:/bin/sh' 'app:x:1000:1000:app:/tmp:/bin/sh' \
        'nobody:x:65534:65534:nobody:/:/bin/sh' >"$1/etc/passwd"
    printf '%s\n' 'root:x:0:' 'app:x:1000:' 'nogroup:x:65534:' >"$1/etc/group"
}

# Prints the host architecture as named in OCI images.
image_architecture() {
    case $(uname -m) in
        x86_64) echo amd64 ;;
        aarch64) echo arm64 ;;
        *) uname -m ;;
    esac
}

# make_image DIR [NAME [COMMAND_JSON]] : writes DIR/image.tar in the `docker save` format, which all
# engines can load. The image is reproducible for a given busybox binary.
make_image() {
    local dir=$1 name=${2:-$IMAGE} command=${3:-'["/bin/sh"]'} sum
    make_rootfs "$dir/rootfs"
    tar -C "$dir/rootfs" --sort=name --owner=0 --group=0 --mtime=@0 -cf "$dir/layer.tar" .
    sum=$(sha256sum "$dir/layer.tar" | cut -d ' ' -f 1)
    printf '{"architecture":"%s","os":"linux","created":"1970-01-01T00:00:00Z",%s,%s,%s}' \
        "$(image_architecture)" "\"config\":{\"Cmd\":$command}" \
        "\"rootfs\":{\"type\":\"layers\",\"diff_ids\":[\"sha256:$sum\"]}" \
        '"history":[{"created":"1970-01-01T00:00:00Z"}]' >"$dir/config.json"
    printf '[{"Config":"config.json","RepoTags":["%s"],"Layers":["layer.tar"]}]' "$name" \
        >"$dir/manifest.json"
    tar -C "$dir" -cf "$dir/image.tar" manifest.json config.json layer.tar
}

# load_image SOCKET : loads the test image through the Docker API, unless the engine already has it.
load_image() {
    local socket=$1 dir response
    if curl -sf -o /dev/null --unix-socket "$socket" "http://engine/images/$IMAGE/json"; then
        return
    fi
    dir=$(mktemp -d)
    make_image "$dir"
    response=$(curl -sS -X POST --unix-socket "$socket" -H 'Content-Type: application/x-tar' \
        -H 'Expect:' -T "$dir/image.tar" http://engine/images/load)
    rm -rf "$dir"
    case $response in
        *'Loaded image'*) ;;
        *) die "failed to load image $IMAGE: $response" ;;
    esac
}
