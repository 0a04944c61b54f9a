#!/usr/bin/env bash
# Builds the release binary: one static, stripped file and its checksum.
#
#   scripts/build.sh [ARCH]...          default: the host architecture
#   scripts/build.sh --minimal [ARCH]   build bargee-minimal-ARCH, without the optional features
#   scripts/build.sh --check ARCH       only run `cargo check` for ARCH; warnings are errors
#   scripts/build.sh --packages ARCH    only install the toolchain for ARCH
#   scripts/build.sh --describe ARCH    only print the target, compiler and C library for ARCH
#
# ARCH is x86_64, aarch64 or armv7 (32-bit ARM with hardware floating point). --minimal can be
# combined with --check.
#
# Writes bargee-ARCH, bargee-ARCH.sha256 (for `sha256sum -c`) and bargee-ARCH.debug to target/dist.
# The .debug file keeps the symbols, for `bargee debug` and for error reports.
#
# Uses the musl target if it is installed (`rustup target add`), otherwise statically linked glibc.
# Cross builds need a C cross compiler. If the installed Rust lacks the standard library for the
# target, Debian's Rust is used instead and builds in target/cross.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$TOP"

# The binary must not depend on the builder's environment. RUSTFLAGS would override the flags below.
unset RUSTFLAGS CARGO_ENCODED_RUSTFLAGS CARGO_BUILD_TARGET

host_arch() {
    case $(uname -m) in
        x86_64 | amd64) echo x86_64 ;;
        aarch64 | arm64) echo aarch64 ;;
        armv7l) echo armv7 ;;
        *) die "unsupported architecture $(uname -m): expected x86_64, aarch64 or armv7l" ;;
    esac
}

# rust_has_std TARGET : succeeds if the standard library for TARGET is installed.
rust_has_std() {
    local libdir
    libdir=$("$RUSTC" --print target-libdir --target "$1" 2>/dev/null) || return 1
    compgen -G "$libdir/libstd-*.rlib" >/dev/null
}

# choose_toolchain ARCH : sets TRIPLE, CROSS (the prefix of the C tools) and cargo's TARGET_DIR.
choose_toolchain() {
    local arch=$1 cpu=$1 abi=
    [ "$arch" != armv7 ] || cpu=arm abi=eabihf
    local musl=$arch-unknown-linux-musl$abi
    need_cargo
    CROSS=
    TARGET_DIR=${CARGO_TARGET_DIR:-$TOP/target}
    if rust_has_std "$musl" && have "$cpu-linux-musl$abi-gcc"; then
        TRIPLE=$musl CROSS=$cpu-linux-musl$abi-
    elif [ "$arch" = "$(host_arch)" ] && rust_has_std "$musl" && have musl-gcc; then
        TRIPLE=$musl
    else
        TRIPLE=$arch-unknown-linux-gnu$abi
        [ "$arch" = "$(host_arch)" ] || choose_cross_toolchain "$arch" "$cpu-linux-gnu$abi"
    fi
}

# choose_cross_toolchain ARCH GCC_TARGET : sets up a cross build against glibc.
choose_cross_toolchain() {
    CROSS=$2-
    need_commands "${CROSS}gcc=gcc-${2//_/-}"
    need_cross_libc "$1"
    rust_has_std "$TRIPLE" && return
    # Two Rust versions that share a target directory invalidate each other's artifacts.
    TARGET_DIR=$TARGET_DIR/cross
    use_debian_rust
    need_cross_std "$1"
    rust_has_std "$TRIPLE" || die "no standard library for $TRIPLE found"
}

# need_cross_libc ARCH : installs Debian's static C library for ARCH if static linking fails.
need_cross_libc() {
    printf 'int main(void) { return 0; }\n' \
        | "${CROSS}gcc" -static -x c -o /dev/null - 2>/dev/null && return
    need_packages "libc6-dev-$(debian_arch "$1")-cross"
}

# need_cross_std ARCH : installs Debian's Rust standard library for ARCH, which requires multiarch.
need_cross_std() {
    local arch package
    arch=$(debian_arch "$1")
    package=libstd-rust-web-dev:$arch
    have_package "$package" && return
    if ! dpkg --print-foreign-architectures | grep -qx "$arch"; then
        [ "$(id -u)" = 0 ] || die "run as root, or: dpkg --add-architecture $arch; apt-get update"
        dpkg --add-architecture "$arch"
    fi
    need_packages "$package"
}

# use_toolchain ARCH : installs the toolchain for ARCH and tells cargo about its C tools.
use_toolchain() {
    choose_toolchain "$1"
    local key=${TRIPLE//-/_}
    if [ -n "$CROSS" ]; then
        export "CARGO_TARGET_${key^^}_LINKER=${CROSS}gcc" "CC_$key=${CROSS}gcc" "AR_$key=${CROSS}ar"
    fi
    # With a 32-bit time_t, SQLite cannot open a file whose modification time is after 2038.
    [ "$1" != armv7 ] || export "CFLAGS_$key=-D_FILE_OFFSET_BITS=64 -D_TIME_BITS=64"
}

# describe ARCH : prints what goes into the binary besides the crates, for the license notices.
describe() {
    local package
    use_toolchain "$1"
    echo "Target: $TRIPLE"
    echo "Compiler: $("$RUSTC" --version)"
    [[ $TRIPLE == *-gnu* ]] || return 0
    package=$(dpkg-query -S "$(realpath "$("${CROSS}gcc" -print-file-name=libc.a)")")
    dpkg-query -W -f 'C library: glibc, from the package ${Package} ${Version}\n' "${package%%: *}"
}

# check ARCH
check() {
    use_toolchain "$1"
    # SQLite is compiled even for a check, and optimizing it would double the time.
    "$CARGO" check --locked --bin bargee --target "$TRIPLE" --target-dir "$TARGET_DIR" \
        "${FEATURES[@]}" \
        --config profile.dev.package.libsqlite3-sys.opt-level=0 \
        --config 'build.rustflags=["-Dwarnings"]'
}

# build ARCH
build() {
    local arch=$1
    use_toolchain "$arch"
    say "building $TRIPLE with $("$RUSTC" --version)"
    # The remapped paths keep the builder's directories out of panic messages.
    "$CARGO" build --locked --release --bin bargee --target "$TRIPLE" --target-dir "$TARGET_DIR" \
        "${FEATURES[@]}" --config "target.$TRIPLE.rustflags=['-Ctarget-feature=+crt-static',
            '--remap-path-prefix=${CARGO_HOME:-$HOME/.cargo}=/cargo',
            '--remap-path-prefix=$TOP=/bargee']"
    package "$arch" "$TARGET_DIR/$TRIPLE/release/bargee"
}

# tool NAME : prints the cross toolchain's version of NAME, or the host's if there is none, as with
# musl-tools.
tool() {
    if have "$CROSS$1"; then echo "$CROSS$1"; else echo "$1"; fi
}

# package ARCH FILE : strips and verifies the binary, then writes it and its checksum to
# target/dist.
package() {
    local dist=$TOP/target/dist name=$NAME-$1
    mkdir -p "$dist"
    "$(tool strip)" --strip-all -o "$dist/$name.new" "$2"
    # A static binary has no ELF interpreter and needs no shared library.
    if "$(tool readelf)" -ldW "$dist/$name.new" | grep -E 'INTERP|NEEDED' >&2; then
        die "$name is not static"
    fi
    if grep -qF _BARGEE_TIMING "$dist/$name.new"; then
        die "$name contains test code: its timing can be overridden through the environment"
    fi
    mv "$dist/$name.new" "$dist/$name"
    cp "$2" "$dist/$name.debug"
    (cd "$dist" && sha256sum "$name" >"$name.sha256")
    say "target/dist/$name: $(stat -c %s "$dist/$name") bytes, static"
}

action=build NAME=bargee FEATURES=()
while :; do
    case ${1:-} in
        --check) action=check ;;
        --describe) action=describe ;;
        --packages) action=use_toolchain ;;
        --minimal) NAME=bargee-minimal FEATURES=(--no-default-features) ;;
        *) break ;;
    esac
    shift
done
[ $# -gt 0 ] || set -- "$(host_arch)"
for arch in "$@"; do
    case $arch in
        x86_64 | aarch64 | armv7) ("$action" "$arch") ;;
        *) die "usage: scripts/build.sh [OPTION]... [x86_64|aarch64|armv7]..." ;;
    esac
done
