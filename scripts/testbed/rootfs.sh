# shellcheck shell=bash
# Builds the guests' root file system, as the tree BED/root and, for VMs, the disk image
# BED/disk.img. Sourced by scripts/testbed.sh.

GUEST_PACKAGES=(
    systemd systemd-sysv udev dbus apparmor dropbear-bin
    docker.io docker-cli containerd containernetworking-plugins
    podman crun netavark aardvark-dns catatonit nftables iptables
    docker-registry skopeo busybox-static procps iproute2 curl ca-certificates
)

ROOTLESS_PACKAGES=(uidmap rootlesskit slirp4netns passt dbus-user-session libpam-systemd)

# qemu comes from the guest's distribution, so its version does not depend on the host.
VM_PACKAGES=(linux-image-cloud-amd64 initramfs-tools zstd e2fsprogs qemu-system-x86 qemu-utils)

# The guest's registry serves 127.0.0.1:5000/layered:1 to layered:REGISTRY_TAGS.
REGISTRY_TAGS=60

# in_root COMMAND : runs a shell command in the root file system.
in_root() {
    # shellcheck disable=SC2016 # expanded by the inner shell
    unshare --mount sh -ec 'mount -t proc proc "$0/proc"; mount --rbind /dev "$0/dev"
        DEBIAN_FRONTEND=noninteractive exec chroot "$0" sh -ec "$1"' "$BED/root" "$1"
}

# Prints the address of the Debian mirror that this host uses.
debian_mirror() {
    # shellcheck disable=SC2016 # a field of apt, not a command substitution
    apt-get indextargets --no-release-info --format '$(REPO_URI)' | grep -m 1 -E '/debian/?$' \
        || die "no Debian mirror found in apt's configuration"
}

install_packages() {
    local root=$BED/root packages=("${GUEST_PACKAGES[@]}")
    [ "$RELEASE" = sid ] || packages+=("${ROOTLESS_PACKAGES[@]}")
    debootstrap --variant=minbase "$RELEASE" "$root" "$(debian_mirror)"
    printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$root/usr/sbin/policy-rc.d"
    printf '%s\n' force-unsafe-io 'path-exclude=/usr/share/doc/*' 'path-exclude=/usr/share/man/*' \
        'path-exclude=/usr/share/locale/*' >"$root/etc/dpkg/dpkg.cfg.d/testbed"
    cp /etc/hosts "$root/etc/hosts"
    in_root "apt-get install -y --no-install-recommends ${packages[*]}; apt-get clean"
}

install_vm_packages() {
    local root=$BED/root
    # A minimal initrd shortens the boot under emulation.
    mkdir -p "$root/etc/initramfs-tools/conf.d" "$root/usr/share/initramfs-tools/modules.d"
    printf '%s\n' MODULES=list COMPRESS=zstd COMPRESSLEVEL=1 RESUME=none \
        >"$root/etc/initramfs-tools/conf.d/testbed"
    printf '%s\n' virtio_pci virtio_blk ext4 >"$root/usr/share/initramfs-tools/modules.d/testbed"
    echo '/dev/vda / ext4 defaults 0 1' >"$root/etc/fstab"
    in_root "apt-get install -y --no-install-recommends ${VM_PACKAGES[*]}; apt-get clean"
}

configure_services() {
    local root=$BED/root units=$BED/root/etc/systemd/system
    ssh-keygen -q -t ed25519 -N '' -C testbed -f "$BED/key"
    install -D -m 600 "$BED/key.pub" "$root/root/.ssh/authorized_keys"
    cat >"$units/testbed-ssh.service" <<'END'
[Unit]
Description=Network and SSH server for the tests
ConditionVirtualization=!container
[Service]
ExecStartPre=modprobe virtio_net
ExecStartPre=ip link set eth0 up
ExecStartPre=ip address add 10.0.2.15/24 dev eth0
ExecStartPre=ip route add default via 10.0.2.2
ExecStart=dropbear -F -E -s -r /etc/dropbear.key
[Install]
WantedBy=multi-user.target
END
    in_root 'dropbearkey -t ed25519 -f /etc/dropbear.key'
    # The registry's access log lets a test cut the power in the middle of a pull.
    mkdir -p "$units/docker-registry.service.d"
    printf '[Service]\nStandardOutput=append:/run/registry.log\n' \
        >"$units/docker-registry.service.d/testbed.conf"
    printf '%s\n' 'version: 0.1' 'log: {level: error}' 'http: {addr: "127.0.0.1:5000"}' \
        'storage: {filesystem: {rootdirectory: /var/lib/docker-registry}}' \
        >"$root/etc/docker/registry/config.yml"
    printf '[[registry]]\nlocation = "127.0.0.1"\ninsecure = true\n' \
        >"$root/etc/containers/registries.conf.d/testbed.conf"
    # Each test enables the services that it needs.
    in_root 'systemctl enable testbed-ssh
        systemctl disable docker docker.socket containerd docker-registry podman podman.socket \
            podman-restart podman-auto-update podman-auto-update.timer podman-clean-transient
        systemctl mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer fstrim.timer \
            e2scrub_all.timer e2scrub_reap getty@tty1 serial-getty@ttyS0 getty-static console-getty'
}

# add_layer DIR NAME : adds DIR/NAME.tar, a layer with 100 files of 10,000 random bytes in /NAME.
add_layer() {
    rm -rf "${1:?}/$2"
    mkdir "$1/$2"
    head -c 1000000 /dev/urandom | split -b 10000 - "$1/$2/"
    tar -C "$1" -cf "$1/$2.tar" "$2"
}

# make_layered_image DIR FILE : writes an archive of the image in DIR with two new layers on top,
# and with `VOLUME /data`.
make_layered_image() {
    local ids
    add_layer "$1" one
    add_layer "$1" two
    ids=$(cd "$1" && sha256sum layer.tar one.tar two.tar | sed 's/\([^ ]*\).*/"sha256:\1"/')
    printf '{"architecture":"amd64","os":"linux",%s,"rootfs":{"type":"layers","diff_ids":[%s]}}' \
        '"config":{"Volumes":{"/data":{}}}' "$(paste -sd , <<<"$ids")" >"$1/config.json"
    echo '[{"Config":"config.json","Layers":["layer.tar","one.tar","two.tar"]}]' >"$1/manifest.json"
    tar -C "$1" -cf "$2" manifest.json config.json layer.tar one.tar two.tar
}

add_images() {
    local root=$BED/root dir=$BED/image tag
    make_image "$dir" docker.io/localtest/pause:1 '["/bin/sleep","2147483647"]'
    mv "$dir/image.tar" "$root/root/pause.tar"
    make_image "$dir"
    mv "$dir/image.tar" "$root/root/busybox.tar"
    for ((tag = 1; tag <= REGISTRY_TAGS; tag++)); do
        make_layered_image "$dir" "$root/tmp/$tag.tar"
    done
    # The PID namespace ends the registry when the last image has been pushed.
    cat >"$root/tmp/push" <<END
ip link set lo up
docker-registry serve /etc/docker/registry/config.yml >/dev/null &
curl -s --retry 30 --retry-connrefused --retry-delay 1 127.0.0.1:5000/v2/
for tag in \$(seq $REGISTRY_TAGS); do
    skopeo copy -q docker-archive:/tmp/\$tag.tar docker://127.0.0.1:5000/layered:\$tag
done
END
    in_root 'unshare --net --pid --fork sh -e /tmp/push; rm /tmp/push /tmp/*.tar'
    rm -rf "$dir"
}

# Guests have no access to the outside.
configure_network() {
    local root=$BED/root
    echo testbed >"$root/etc/hostname"
    echo '127.0.0.1 localhost testbed' >"$root/etc/hosts"
    echo 'nameserver 10.0.2.3' >"$root/etc/resolv.conf"
}

make_disk_image() {
    mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 -d "$BED/root" "$BED/disk.img" 6G
}

# Builds BED, unless it was built by the current version of this file.
build() {
    local version
    # The guests need these tools also if BED was built on another machine.
    need_commands ssh=openssh-client strip=binutils pkill=procps ip=iproute2
    version=$(cat "$TOP"/scripts/{testbed/rootfs.sh,engines/image.sh} | sha256sum)
    [ "$(cat "$BED/scripts.sha256" 2>/dev/null)" != "$version" ] || return 0
    [ "$(uname -m)" = x86_64 ] || die "the test beds need an x86_64 host"
    need_commands debootstrap=debootstrap mkfs.ext4=e2fsprogs
    busybox >/dev/null
    say "building the test beds' root file system; the log is $BED/build.log"
    rm -rf --one-file-system "$BED"
    mkdir -p "$BED"
    {
        install_packages
        [ "$RELEASE" = sid ] || install_vm_packages
        configure_services
        add_images
        configure_network
        [ "$RELEASE" = sid ] || make_disk_image
    } >"$BED/build.log" 2>&1
    echo "$version" >"$BED/scripts.sha256"
}
