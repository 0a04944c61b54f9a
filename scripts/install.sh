#!/bin/sh
# Installs or uninstalls bargee on this device. Requires only a POSIX shell and busybox.
#
#   install.sh [--binary FILE] [--init systemd|sysv] [--root DIR] [--no-start]
#   install.sh --uninstall [--purge] [--root DIR]
#
# FILE defaults to bargee-ARCH next to this script, then to target/dist/bargee-ARCH. It is verified
# against FILE.sha256 if that exists. --root DIR installs under DIR and starts nothing, which is
# useful for OS images and tests.
#
# Reinstalling replaces the binary and restarts the agent while the workloads keep running.
# --uninstall keeps the configuration, data and containers; --purge also deletes configuration and
# data.
set -eu

HERE=$(cd "$(dirname "$0")" && pwd)
ROOT=
BINARY=
INIT=
ACTION=install
START=yes
PURGE=
DROP_INS=/etc/systemd/system/bargee.service.d

die() {
    echo "error: $*" >&2
    exit 1
}

have() { command -v "$1" >/dev/null 2>&1; }

parse_arguments() {
    while [ $# -gt 0 ]; do
        case $1 in
            --binary | --init | --root)
                [ $# -ge 2 ] || die "$1 requires a value"
                case $1 in
                    --binary) BINARY=$2 ;;
                    --init) INIT=$2 ;;
                    --root) ROOT=${2%/} ;;
                esac
                shift
                ;;
            --no-start) START= ;;
            --uninstall) ACTION=uninstall ;;
            --purge) PURGE=yes ;;
            *)
                sed -n '2,/^set /{/^set /d;s/^# \{0,1\}//;p;}' "$0" >&2
                exit 2
                ;;
        esac
        shift
    done
    # A service installed under --root cannot be started.
    [ -z "$ROOT" ] || START=
}

find_binary() {
    [ -z "$BINARY" ] || return 0
    for file in "$HERE/bargee-$(uname -m)" "$HERE/../target/dist/bargee-$(uname -m)"; do
        if [ -f "$file" ]; then
            BINARY=$file
            return 0
        fi
    done
    die "no bargee-$(uname -m) found: run scripts/build.sh first, or pass --binary FILE"
}

verify_checksum() {
    [ -f "$BINARY.sha256" ] || return 0
    expected=$(cut -d ' ' -f 1 "$BINARY.sha256")
    actual=$(sha256sum "$BINARY" | cut -d ' ' -f 1)
    [ "$expected" = "$actual" ] || die "$BINARY does not match $BINARY.sha256"
}

# install_file SOURCE DESTINATION MODE : replaces DESTINATION atomically, so it is safe against
# power cuts and works while the old binary is running.
install_file() {
    mkdir -p "$(dirname "$ROOT$2")"
    cp "$1" "$ROOT$2.new"
    chmod "$3" "$ROOT$2.new"
    sync
    mv -f "$ROOT$2.new" "$ROOT$2"
}

# Sets INIT, unless --init was given. With --root, looks for systemd in that directory.
detect_init() {
    if [ -n "$INIT" ]; then
        case $INIT in systemd | sysv) return 0 ;; esac
        die "--init must be systemd or sysv, not '$INIT'"
    fi
    INIT=sysv
    if [ -z "$ROOT" ]; then
        [ ! -d /run/systemd/system ] || INIT=systemd
    else
        [ ! -x "$ROOT/lib/systemd/systemd" ] || INIT=systemd
    fi
}

# setting KEY VARIABLE : prints a top-level setting of the agent, or nothing if it is not set. The
# binary cannot be asked, because with --root it may be for another architecture.
setting() {
    {
        sed -n "s/^$1: *//p" "$ROOT/etc/bargee/config.yaml" || true
        sed -n "s/^ *\\(export \\)\\{0,1\\}$2=//p" "$ROOT/etc/default/bargee" || true
    } 2>/dev/null | tail -n 1 | tr -d "\"'\\r" | cut -d ' ' -f 1
}

is_installed() {
    for dir in /usr/bin /usr/sbin /usr/local/bin /usr/local/sbin /snap/bin; do
        [ ! -x "$ROOT$dir/$1" ] || return 0
    done
    return 1
}

# Prints the engine that a running agent is connected to, if any.
running_engine() {
    [ -z "$ROOT" ] || return 0
    /usr/local/bin/bargee status 2>/dev/null \
        | sed -n 's/^engine  *\([A-Za-z]*\) [0-9].*/\1/p' | tr '[:upper:]' '[:lower:]'
}

# Succeeds if the agent will use Podman. With `engine: auto`, the agent keeps the engine that it
# already uses, and otherwise prefers Docker.
uses_podman() {
    for hint in "$(setting engine BARGEE_ENGINE)" "$(running_engine)" \
        "$(setting engineUrl BARGEE_ENGINE_URL)"; do
        case $hint in
            *podman*) return 0 ;;
            *docker* | *containerd*) return 1 ;;
        esac
    done
    is_installed podman && ! is_installed dockerd
}

install_files() {
    install_file "$BINARY" /usr/local/bin/bargee 755
    mkdir -p "$ROOT/etc/bargee"
    # The configuration may contain secrets.
    chmod 750 "$ROOT/etc/bargee"
    mkdir -p "$ROOT/var/lib/bargee"
    chmod 700 "$ROOT/var/lib/bargee"
    if [ "$INIT" = systemd ]; then
        install_file "$HERE/service/bargee.service" /etc/systemd/system/bargee.service 644
        if uses_podman; then
            install_file "$HERE/service/podman.conf" "$DROP_INS/podman.conf" 644
        else
            rm -f "$ROOT$DROP_INS/podman.conf"
        fi
    else
        install_file "$HERE/service/bargee.init" /etc/init.d/bargee 755
    fi
}

# Enables the service at boot.
enable_service() {
    if [ "$INIT" = systemd ]; then
        # Equivalent to `systemctl enable`, but also works when systemd is not running.
        mkdir -p "$ROOT/etc/systemd/system/multi-user.target.wants"
        ln -sf ../bargee.service "$ROOT/etc/systemd/system/multi-user.target.wants/bargee.service"
        [ -n "$ROOT" ] || ! have systemctl || systemctl daemon-reload || true
    elif [ -z "$ROOT" ] && have update-rc.d; then
        update-rc.d bargee defaults >/dev/null
    elif [ -e "$ROOT/etc/init.d/rcS" ]; then
        # busybox init, as Buildroot sets it up, runs all S?? files in order.
        ln -sf bargee "$ROOT/etc/init.d/S95bargee"
    else
        echo "To start bargee at boot, add /etc/init.d/bargee to this device's boot scripts." >&2
    fi
}

# Restarts the agent, and returns once it serves its API.
start_service() {
    [ -n "$START" ] || return 0
    if [ "$INIT" = systemd ]; then
        systemctl restart bargee.service || die "bargee did not start: see 'journalctl -u bargee'"
    else
        /etc/init.d/bargee restart
    fi
}

stop_service() {
    [ -z "$ROOT" ] || return 0
    if [ -d /run/systemd/system ] && [ -e /etc/systemd/system/bargee.service ]; then
        systemctl disable --now bargee.service || true
    fi
    [ ! -x /etc/init.d/bargee ] || /etc/init.d/bargee stop || true
}

uninstall() {
    stop_service
    rm -f "$ROOT/etc/systemd/system/multi-user.target.wants/bargee.service" \
        "$ROOT/etc/systemd/system/bargee.service" \
        "$ROOT$DROP_INS/podman.conf" \
        "$ROOT/etc/init.d/bargee" "$ROOT/etc/init.d/S95bargee" "$ROOT/usr/local/bin/bargee"
    if [ -z "$ROOT" ]; then
        ! have update-rc.d || update-rc.d bargee remove >/dev/null 2>&1 || true
        ! have systemctl || systemctl daemon-reload 2>/dev/null || true
    fi
    if [ -n "$PURGE" ]; then
        rm -rf "$ROOT/etc/bargee" "$ROOT/etc/default/bargee" "$ROOT/var/lib/bargee" \
            "$ROOT/var/log/bargee.log" "$ROOT/var/log/bargee.log.1"
        echo "Uninstalled bargee and deleted its configuration and data."
    else
        echo "Uninstalled bargee. Kept /etc/bargee and /var/lib/bargee."
        echo "If you reinstall bargee, it adopts its existing containers."
    fi
    echo "Its containers were not removed. List them with: docker ps --filter label=bargee.uid"
}

parse_arguments "$@"
if [ "$ACTION" = uninstall ]; then
    uninstall
    exit 0
fi
[ -n "$ROOT" ] || [ "$(id -u)" = 0 ] || die "run as root, or with --root DIR"
find_binary
verify_checksum
detect_init
install_files
enable_service
start_service
echo "Installed bargee ($INIT). Deploy with 'bargee deploy -f FILE'; check with 'bargee ps'."
