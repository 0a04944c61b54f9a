# shellcheck shell=bash
# Functions shared by the scripts. Source this file; do not run it.
#
# The need_* functions install Debian packages only for missing tools. Existing installations, such
# as rustup, Docker from another source or a newer shellcheck, are used as they are.

# The repository root, independent of the caller's working directory.
TOP=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

# Daemons and their tools live in sbin directories that a user's PATH may lack.
export PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"

say() { printf '== %s\n' "$*" >&2; }

die() {
    printf 'error: %s\n' "$*" >&2
    exit 1
}

have() { command -v "$1" >/dev/null 2>&1; }

# have_package NAME[:ARCH]
have_package() {
    [ "$(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null || true)" = installed ]
}

# debian_arch ARCH : prints Debian's name for an architecture that scripts/build.sh supports.
debian_arch() {
    case $1 in
        x86_64) echo amd64 ;;
        aarch64) echo arm64 ;;
        armv7) echo armhf ;;
    esac
}

# apt_get ARGS... : runs apt-get non-interactively, waiting for the dpkg lock if necessary.
apt_get() {
    DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=600 -o Dpkg::Use-Pty=0 "$@"
}

# Refreshes the package lists. Retries, because apt cannot wait for the lock on the lists.
update_package_lists() {
    local attempt
    for attempt in 1 2 3 4 5; do
        apt_get update >&2 && return
        say "apt-get update failed (attempt $attempt of 5)"
        sleep $((attempt * 2))
    done
    die "apt-get update failed: check the network connection"
}

# need_packages NAME... : installs the Debian packages that are missing. Their services are neither
# enabled nor started: the scripts start private instances of the servers that they need.
need_packages() {
    local name missing=()
    for name in "$@"; do
        have_package "$name" || missing+=("$name")
    done
    [ ${#missing[@]} -eq 0 ] && return
    have apt-get || die "apt-get not found; install these manually (Debian names): ${missing[*]}"
    [ "$(id -u)" = 0 ] || die "run as root or with sudo, or first run: apt-get install ${missing[*]}"
    update_package_lists
    say "installing ${missing[*]}"
    apt_get -o DPkg::Path="$TOP/scripts/no-services:/usr/sbin:/usr/bin:/sbin:/bin" \
        install -y --no-install-recommends "${missing[@]}" >&2
}

# need_commands COMMAND=PACKAGE... : installs PACKAGE only if COMMAND is not in the PATH, so a
# command from another source (docker-ce, a tarball, nix) is never replaced.
need_commands() {
    local pair missing=()
    for pair in "$@"; do
        have "${pair%%=*}" || missing+=("${pair#*=}")
    done
    [ ${#missing[@]} -eq 0 ] || need_packages "${missing[@]}"
}

# newer_or_equal A B : succeeds if version A is at least B.
newer_or_equal() {
    [ "$(printf '%s\n%s\n' "$1" "$2" | sort -V | head -n 1)" = "$2" ]
}

# Prints the minimum supported Rust version from Cargo.toml.
minimum_rust_version() {
    sed -n 's/^rust-version *= *"\(.*\)".*/\1/p' "$TOP/Cargo.toml" | head -n 1
}

# rust_is_new_enough CARGO RUSTC
rust_is_new_enough() {
    local cargo rustc minimum
    minimum=$(minimum_rust_version)
    cargo=$("$1" --version 2>/dev/null | cut -d ' ' -f 2) || return 1
    rustc=$("$2" --version 2>/dev/null | cut -d ' ' -f 2) || return 1
    [ -n "$cargo" ] && [ -n "$rustc" ] || return 1
    newer_or_equal "$cargo" "$minimum" && newer_or_equal "$rustc" "$minimum"
}

# Debian 12's default rustc is 1.63. The -web packages, which exist to build browsers, are recent.
DEBIAN_RUST=(rustc-web cargo-web rust-web-clippy rustfmt-web)

# Switches this shell and its children to Debian's toolchain. /usr/bin goes first in the PATH
# because cargo looks up cargo-clippy and cargo-fmt there and could find older versions.
use_debian_rust() {
    need_packages "${DEBIAN_RUST[@]}" ca-certificates
    export CARGO=/usr/bin/cargo RUSTC=/usr/bin/rustc RUSTDOC=/usr/bin/rustdoc
    export PATH="/usr/bin:$PATH"
    rust_is_new_enough "$CARGO" "$RUSTC" \
        || die "Debian's rustc-web is older than $(minimum_rust_version): use rustup"
}

# Installs a C compiler unless a working one exists. The bundled SQLite needs it.
need_cc() {
    local out
    out=$(mktemp)
    if ! printf 'int main(void) { return 0; }\n' | "${CC:-cc}" -x c -o "$out" - 2>/dev/null; then
        need_packages gcc libc6-dev
    fi
    rm -f "$out"
}

# Finds a Rust that is new enough, or installs one; sets CARGO and RUSTC.
need_cargo() {
    need_cc
    [ -e /etc/ssl/certs/ca-certificates.crt ] || ! have apt-get || need_packages ca-certificates
    # A user who just ran rustup may not have ~/.cargo/bin in the PATH yet.
    have cargo || [ ! -x "$HOME/.cargo/bin/cargo" ] || export PATH="$HOME/.cargo/bin:$PATH"
    if rust_is_new_enough "${CARGO:-cargo}" "${RUSTC:-rustc}"; then
        export CARGO="${CARGO:-cargo}" RUSTC="${RUSTC:-rustc}"
    else
        say "cargo $(minimum_rust_version) or newer not found; using Debian's toolchain"
        use_debian_rust
    fi
}

# alive PID : succeeds if the process exists and is not a zombie. `kill -0` also succeeds for
# zombies.
alive() {
    local stat
    stat=$(cat "/proc/$1/stat" 2>/dev/null) || return 1
    stat=${stat##*) }
    case $stat in Z* | X* | '') return 1 ;; esac
}

# runs_with PID TEXT : succeeds if PID is alive and TEXT is one of its arguments. Call this before
# killing a PID read from a file, because the PID may have been reused.
runs_with() {
    [ -n "$1" ] && alive "$1" && tr '\0' '\n' <"/proc/$1/cmdline" 2>/dev/null | grep -qxF -e "$2"
}

# wait_gone PID TENTHS : waits up to TENTHS tenths of a second for PID to exit. Fails on timeout.
wait_gone() {
    local n
    for ((n = 0; n < $2; n++)); do
        alive "$1" || return 0
        sleep 0.1
    done
    ! alive "$1"
}

# engine_answers SOCKET : succeeds if a Docker-compatible engine responds to a ping on SOCKET.
engine_answers() {
    [ -S "$1" ] \
        && [ "$(curl -s --max-time 5 --unix-socket "$1" http://engine/_ping 2>/dev/null)" = OK ]
}
