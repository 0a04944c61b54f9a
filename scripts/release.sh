#!/usr/bin/env bash
# Builds a release: a tarball and a Debian package for each architecture, and SHA256SUMS.
#
#   scripts/release.sh [--from DIR] [--to DIR] [x86_64|aarch64|armv7]...     default: all three
#
#   --from DIR   Compile nothing, and package the files in DIR: bargee-ARCH and, if they exist,
#                bargee-ARCH.notices and share/. A build leaves these in target/dist.
#   --to DIR     Write to DIR instead of target/packages. An earlier release in DIR is deleted.
#
# The same input files always give the same archives. Their date and maintainer come from the last
# commit, unless SOURCE_DATE_EPOCH and MAINTAINER ("Name <address>") are set.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
export LC_ALL=C TZ=UTC
umask 022

usage() {
    sed -n '2,/^set /{/^set /d;s/^# \{0,1\}//;p}' "$0" >&2
    exit 2
}

# Compiles the binaries, and generates the license notices, man pages and completions in FROM.
build() {
    local arch
    for arch in "${ARCHITECTURES[@]}"; do
        scripts/build.sh "$arch"
        scripts/release/notices.sh "$arch" >"$FROM/bargee-$arch.notices"
    done
    need_cargo
    rm -rf "$FROM/share"
    "$CARGO" run --locked --example manpages --features manpages -- \
        "$FROM/share" "$(date -d "@$SOURCE_DATE_EPOCH" +%F)"
}

# copy_if_present SOURCE DESTINATION : a directory is merged into DESTINATION.
copy_if_present() {
    if [ -e "$1" ]; then cp -rT "$1" "$2"; else say "warning: packaging without $1"; fi
}

# normalize DIR : removes the traces of the builder's umask and clock from a tree.
normalize() {
    chmod -R u=rwX,go=rX,a-s "$1"
    find "$1" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
}

# make_tarball ARCH
make_tarball() {
    local name=bargee-$VERSION-linux-$1
    local root=$WORK/$name
    install -D "$FROM/bargee-$1" "$root/bargee-$1"
    (cd "$root" && sha256sum "bargee-$1" >"bargee-$1.sha256")
    cp -r scripts/install.sh scripts/service README.md CHANGELOG.md LICENSE "$root"
    copy_if_present "$FROM/bargee-$1.notices" "$root/THIRD-PARTY-NOTICES"
    copy_if_present "$FROM/share" "$root/share"
    normalize "$root"
    # Every busybox can unpack ustar and gzip.
    tar -C "$WORK" --format=ustar --sort=name --owner=0 --group=0 --numeric-owner -c "$name" \
        | gzip -9n >"$TO/$name.tar.gz"
}

# install_service_file NAME DESTINATION MODE : packages may not use /usr/local.
install_service_file() {
    sed 's,/usr/local/bin/bargee,/usr/bin/bargee,g' "scripts/service/$1" \
        | install -D -m "$3" /dev/stdin "$2"
}

# add_deb_documents ARCH ROOT
add_deb_documents() {
    local doc=$2/usr/share/doc/bargee
    install -D -m 644 scripts/release/debian/copyright "$doc/copyright"
    cp CHANGELOG.md "$doc/changelog"
    printf '%s\n' "bargee ($DEB_VERSION) stable; urgency=medium" '' \
        "  * Package bargee $VERSION. changelog.gz lists the changes." '' \
        " -- $MAINTAINER  $(date -R -d "@$SOURCE_DATE_EPOCH")" >"$doc/changelog.Debian"
    copy_if_present "$FROM/bargee-$1.notices" "$doc/THIRD-PARTY-NOTICES"
    copy_if_present "$FROM/share" "$2/usr/share"
    find "$2/usr/share" -type f \( -path "$doc/*" -o -path "$2/usr/share/man/*" \) \
        ! -name copyright -exec gzip -9n {} +
}

# add_deb_control_files ARCH ROOT
add_deb_control_files() {
    local size_kib
    # Unlike du, this does not depend on the builder's file system.
    size_kib=$(find "$2" -type f -printf '%s\n' \
        | awk '{ sum += int(($1 + 1023) / 1024) } END { print sum }')
    install -D -t "$2/DEBIAN" scripts/release/debian/{preinst,postinst,prerm,postrm}
    {
        printf '%s\n' "Package: bargee" "Version: $DEB_VERSION" \
            "Architecture: $(debian_arch "$1")" "Maintainer: $MAINTAINER" \
            "Installed-Size: $size_kib"
        cat scripts/release/debian/control
    } >"$2/DEBIAN/control"
    (
        cd "$2"
        find etc -type f -printf '/%p\n' | sort >DEBIAN/conffiles
        find usr -type f | sort | xargs md5sum >DEBIAN/md5sums
    )
}

# make_deb ARCH
make_deb() {
    local root=$WORK/deb-$1
    install -D "$FROM/bargee-$1" "$root/usr/bin/bargee"
    install_service_file bargee.service "$root/usr/lib/systemd/system/bargee.service" 644
    install_service_file bargee.init "$root/etc/init.d/bargee" 755
    # If systemd is running, this line forwards the init script's actions to the unit.
    sed -i '/^### END INIT INFO/a . /lib/lsb/init-functions' "$root/etc/init.d/bargee"
    install_service_file functions.sh "$root/usr/share/bargee/functions.sh" 644
    install_service_file podman.conf "$root/usr/share/bargee/podman.conf" 644
    install -D -m 644 scripts/release/debian/lintian-overrides \
        "$root/usr/share/lintian/overrides/bargee"
    mkdir "$root/etc/bargee"
    add_deb_documents "$1" "$root"
    add_deb_control_files "$1" "$root"
    normalize "$root"
    # The configuration may contain secrets.
    chmod 750 "$root/etc/bargee"
    # Ubuntu's dpkg-deb defaults to zstd, which Debian 11 cannot unpack.
    dpkg-deb --root-owner-group -Zxz --threads-max=1 --build "$root" "$TO" >/dev/null
}

FROM=
TO=$TOP/target/packages
ARCHITECTURES=()
while [ $# -gt 0 ]; do
    case $1 in
        --from) FROM=$(realpath -m -- "${2:?requires a directory}") && shift ;;
        --to) TO=$(realpath -m -- "${2:?requires a directory}") && shift ;;
        x86_64 | aarch64 | armv7) ARCHITECTURES+=("$1") ;;
        *) usage ;;
    esac
    shift
done
[ ${#ARCHITECTURES[@]} -gt 0 ] || ARCHITECTURES=(x86_64 aarch64 armv7)
cd "$TOP"

need_commands dpkg-deb=dpkg
[[ -n ${SOURCE_DATE_EPOCH:-} && -n ${MAINTAINER:-} ]] || need_commands git=git
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
MAINTAINER=${MAINTAINER:-$(git log -1 --format='%cn <%ce>')}
VERSION=$(sed -n 's/^version *= *"\(.*\)".*/\1/p' Cargo.toml | head -n 1)
# dpkg sorts 1.0.0~rc.1 before 1.0.0.
DEB_VERSION=${VERSION/-/\~}-1

if [ -z "$FROM" ]; then
    FROM=$TOP/target/dist
    build
fi

# dpkg-deb reads this variable. Exporting it before the build would make cargo recompile the C
# dependencies, although they embed no date.
export SOURCE_DATE_EPOCH
WORK=$(mktemp -d)
trap 'rm -rf "$WORK"' EXIT
mkdir -p "$TO"
rm -f "$TO"/{SHA256SUMS,bargee_*.deb,bargee-*.tar.gz}
for arch in "${ARCHITECTURES[@]}"; do
    [ -f "$FROM/bargee-$arch" ] || die "$FROM/bargee-$arch not found: run scripts/build.sh $arch"
    make_tarball "$arch"
    make_deb "$arch"
done
cd "$TO"
sha256sum bargee_*.deb bargee-*.tar.gz | tee SHA256SUMS
say "wrote bargee $VERSION to $TO"
