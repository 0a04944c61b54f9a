#!/usr/bin/env bash
# Manages Debian guests with systemd, for tests that need a complete device. Run it as root, and
# only on a test machine: a `container` guest is privileged and shares the host's kernel.
#
#   scripts/testbed.sh build [RELEASE]             build the root file system, if it is outdated
#   scripts/testbed.sh create DIR KIND [RELEASE]   create a guest in DIR and boot it
#   scripts/testbed.sh engine DIR ENGINE           enable an engine and load the test image
#   scripts/testbed.sh install DIR BINARY          install bargee with scripts/install.sh
#   scripts/testbed.sh copy DIR SOURCE TARGET      copy a file or directory into the guest
#   scripts/testbed.sh exec DIR COMMAND            run a shell command in the guest
#   scripts/testbed.sh stop DIR [--now]            shut down; with --now, cut the power
#   scripts/testbed.sh start DIR                   boot a stopped guest
#   scripts/testbed.sh remove DIR                  stop --now, then delete DIR
#
# With a final --user, `engine` creates the user alice with a rootless Docker or Podman, and
# `install` and `exec` run as that user.
#
# KIND is one of:
#   container   systemd as PID 1 in namespaces. It boots in a second, but has no resource limits,
#               and a power cut loses no data.
#   vm          qemu, with cgroup v2. A power cut loses the guest's page cache. The CPU is emulated,
#               so it needs no KVM, but takes half a minute to boot.
# RELEASE is trixie (Debian 13, the default) or sid, which has the newest engines and no `vm`.
# ENGINE is docker, podman or containerd. The guest's console output is in DIR/console.log.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
# shellcheck source=scripts/engines/image.sh
. "$TOP/scripts/engines/image.sh"
# shellcheck source=scripts/testbed/rootfs.sh
. "$TOP/scripts/testbed/rootfs.sh"
# Each scripts/testbed/KIND.sh defines these functions, which use the globals BED and DIR:
#   boot_KIND           starts the guest in the background and writes DIR/pid
#   exec_KIND COMMAND   runs COMMAND in the guest
#   clean_up_KIND       releases what a stopped guest leaves behind
# shellcheck source=scripts/testbed/container.sh
. "$TOP/scripts/testbed/container.sh"
# shellcheck source=scripts/testbed/vm.sh
. "$TOP/scripts/testbed/vm.sh"

# How long a guest may take to boot or to shut down.
TIMEOUT_S=400
ROOTLESS_USER=alice

usage() {
    sed -n '2,/^set /{/^set /d;s/^# \{0,1\}//;p}' "$0" >&2
    exit 2
}

# select_release [RELEASE] : sets RELEASE, and BED to the directory with the root file system and
# the disk image that all guests of that release share.
select_release() {
    RELEASE=${1:-trixie}
    BED=${CARGO_TARGET_DIR:-$TOP/target}/testbed
    case $RELEASE in
        trixie) ;;
        sid) BED+=-sid ;;
        *) die "unknown release '$RELEASE': expected trixie or sid" ;;
    esac
}

# Runs `build` under a lock, because a second build would delete the first one's files.
build_exclusively() (
    mkdir -p "$(dirname "$BED")"
    # `build` redirects stderr to its log, so the error goes to a copy.
    exec 8>&2 9>"$BED.lock"
    trap '[ $? = 0 ] || die "failed to build the test beds: see $BED/build.log" 2>&8' EXIT
    flock 9
    build
)

# Prints the PID of the host process that runs the guest, or nothing if the guest is stopped.
guest_pid() {
    local pid
    pid=$(cat "$DIR/pid" 2>/dev/null) || return 0
    if runs_with "$pid" "$DIR"; then echo "$pid"; fi
}

# Boots the guest and waits until it runs commands. Its services may still be starting.
start() {
    local deadline=$((SECONDS + TIMEOUT_S))
    [ -z "$(guest_pid)" ] || return 0
    "boot_$KIND"
    until "exec_$KIND" 'systemctl is-active --quiet basic.target' </dev/null 2>/dev/null; do
        if [ $SECONDS -gt $deadline ] || ! alive "$(cat "$DIR/pid")"; then
            tail -n 20 "$DIR/console.log" >&2
            die "the guest in $DIR failed to boot: see $DIR/console.log"
        fi
        sleep 0.2
    done
}

# stop [--now]
stop() {
    local pid
    pid=$(guest_pid)
    if [ -n "$pid" ]; then
        if [ "${1:-}" = --now ]; then
            pkill -9 --parent "$pid" || true
        else
            # The shutdown may end the command before it returns.
            "exec_$KIND" 'systemctl poweroff' </dev/null || true
        fi
        wait_gone "$pid" $((TIMEOUT_S * 10)) || die "the guest in $DIR did not stop"
    fi
    "clean_up_$KIND"
}

# copy SOURCE TARGET
copy() {
    if [ -d "$1" ]; then
        tar -C "$1" -c . | "exec_$KIND" "mkdir -p '$2' && tar -C '$2' -xm"
    else
        gzip -1 <"$1" | "exec_$KIND" "gzip -d | install -D /dev/stdin '$2'"
    fi
}

# install_bargee BINARY
install_bargee() {
    copy "$TOP/scripts" /root/scripts
    strip -o "$DIR/bargee" "$1"
    copy "$DIR/bargee" /root/bargee
    "exec_$KIND" 'scripts/install.sh --binary bargee && sync'
}

# exec_as_user COMMAND : runs COMMAND in a login session of the rootless engine's user.
exec_as_user() {
    "exec_$KIND" "runuser --login $ROOTLESS_USER --command ${1@Q}"
}

# install_as_user BINARY
install_as_user() {
    copy "$TOP/scripts" /opt/scripts
    strip -o "$DIR/bargee" "$1"
    copy "$DIR/bargee" /opt/bargee
    exec_as_user '/opt/scripts/install.sh --user --binary /opt/bargee && sync'
}

main() {
    local command=${1:-}
    [ "$(id -u)" = 0 ] || die "run as root"
    if [ "$command" = build ]; then
        select_release "${2:-}"
        build_exclusively
        return
    fi
    [ $# -ge 2 ] || usage
    DIR=$(realpath -m -- "$2")
    if [ "$command" = create ]; then
        [[ ${3:-} == container || ${3:-} == vm ]] || usage
        [ -z "$(ls -A "$DIR" 2>/dev/null)" ] || die "$DIR is not empty"
        select_release "${4:-}"
        [ "$3-$RELEASE" != vm-sid ] || die "a guest with sid must be a container"
        build_exclusively
        mkdir -p "$DIR"
        echo "$3" >"$DIR/kind"
        echo "$RELEASE" >"$DIR/release"
    fi
    KIND=$(cat "$DIR/kind" 2>/dev/null) || die "$DIR holds no guest; create one first"
    select_release "$(cat "$DIR/release")"
    [ "${4:-}" != --user ] || command+=-user
    case $command-$# in
        create-3 | create-4 | start-2) start ;;
        engine-3) "exec_$KIND" "bash -s -- $3" <"$TOP/scripts/testbed/enable-engine.sh" ;;
        engine-user-4)
            "exec_$KIND" "bash -s -- $ROOTLESS_USER $3" <"$TOP/scripts/testbed/enable-rootless.sh"
            ;;
        install-3) install_bargee "$3" ;;
        install-user-4) install_as_user "$3" ;;
        copy-4) copy "$3" "$4" ;;
        exec-3) "exec_$KIND" "$3" ;;
        exec-user-4) exec_as_user "$3" ;;
        stop-2 | stop-3) stop "${3:-}" ;;
        remove-2) stop --now && rm -rf "$DIR" ;;
        *) usage ;;
    esac
}

# scripts/testbed/container.sh and vm.sh run this script again inside their namespaces.
case ${1:-} in
    enter_container | enter_vm) DIR=$2 && select_release "$(cat "$DIR/release")" && "$1" ;;
    *) main "$@" ;;
esac
