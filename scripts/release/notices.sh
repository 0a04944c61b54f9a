#!/usr/bin/env bash
# Prints the copyright and license notices of everything that is linked into a release binary. Most
# of these licenses require that the notices accompany the binary.
#
#   scripts/release/notices.sh ARCH
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/../lib.sh"
cd "$TOP"
export LC_ALL=C

heading() { printf '\n======== %s\n\n' "$*"; }

# The first crate and file that had each license text, by the checksum of the text.
declare -A FIRST_USE

# print_license NAME FILE : prints FILE, or refers to an identical text that was printed before.
print_license() {
    local sum
    sum=$(sha256sum <"$2")
    if [ -n "${FIRST_USE[$sum]:-}" ]; then
        printf -- '\n---- %s: the same text as %s\n' "$1" "${FIRST_USE[$sum]}"
    else
        FIRST_USE[$sum]=$1
        printf -- '\n---- %s\n\n' "$1"
        cat "$2"
    fi
}

# linked_crates TARGET : prints the name, version, license, authors, repository and directory of
# each crate in the binary, separated by `|`.
linked_crates() {
    local linked
    linked=$("$CARGO" tree --locked --edges normal,no-proc-macro --target "$1" --prefix none)
    "$CARGO" metadata --locked --format-version 1 --filter-platform "$1" \
        | jq -r --arg linked "$linked" '
            ($linked | split("\n") | map(split(" ")[:2] | join(" "))) as $linked
            | .packages[] | select(.source and ("\(.name) v\(.version)" | IN($linked[])))
            | [.name, .version, .license, (.authors | join(", ")), .repository,
                (.manifest_path | rtrimstr("/Cargo.toml"))] | join("|")' | sort
}

[ $# = 1 ] || die "usage: scripts/release/notices.sh ARCH"
need_cargo
need_commands jq=jq
toolchain=$(scripts/build.sh --describe "$1")
target=$(sed -n 's/^Target: //p' <<<"$toolchain")
crates=$(linked_crates "$target")

cat <<END
bargee is statically linked with the software below. It also contains Rust's standard library
(MIT OR Apache-2.0) and SQLite (public domain).

$toolchain
END

if [[ $target == *-musl* ]]; then
    need_packages musl
    heading musl
    cat /usr/share/doc/musl/copyright
else
    heading glibc
    cat <<'END'
glibc is licensed under the GNU Lesser General Public License, version 2.1 or later. Its source is
the Debian source package of the version above. To link bargee with a modified glibc, build it from
its source with scripts/build.sh.
END
    print_license "glibc copyright" /usr/share/doc/libc6/copyright
    print_license "glibc LGPL-2.1" /usr/share/common-licenses/LGPL-2.1
fi

while IFS='|' read -r name version license authors repository dir; do
    heading "$name $version"
    printf '%s\n' "License: $license" ${authors:+"Authors: $authors"} "Source: $repository"
    while read -r file; do
        print_license "$name $file" "$dir/$file"
    done < <(find "$dir" -type f \( -iname 'licen[cs]e*' -o -iname 'copying*' \) -printf '%P\n' \
        | sort)
done <<<"$crates"
