#!/usr/bin/env bash
# Builds a PostgreSQL image for the tests from the host's Debian packages, so that no registry is
# needed. The image has busybox as well, and its user `app` can run the server.
#
#   scripts/engines/postgres.sh DIR NAME [PROGRAM...]
#       write DIR/image.tar, which holds the image NAME, with these programs of the host added
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/../lib.sh"
# shellcheck source=scripts/engines/image.sh
. "$TOP/scripts/engines/image.sh"

[ $# -ge 2 ] || die "usage: $0 DIR NAME [PROGRAM...]"
need_packages postgresql
home=$(printf '%s\n' /usr/lib/postgresql/* | sort -V | tail -n 1)
programs=("$home"/bin/{postgres,initdb,psql,pg_isready})
for name in "${@:3}"; do
    have "$name" || die "$name is not installed"
    programs+=("$(command -v "$name")")
done
modules=("$home"/lib/{plpgsql,dict_snowball}.so)
mapfile -t libraries < <(ldd "${programs[@]}" | grep -o '/[^ ]* (' | tr -d ' (' | sort -u)

mkdir -p "$1/rootfs/bin"
cp -rL --parents "${programs[@]}" "${modules[@]}" "${libraries[@]}" \
    "/usr/share/postgresql/${home##*/}" /usr/share/zoneinfo/{UTC,Etc} "$1/rootfs"
ln -s "${programs[@]}" "$1/rootfs/bin"
make_image "$1" "$2"
