#!/usr/bin/env bash
# Manages private container engines for the tests and the quick start. Each engine has its own
# directory, socket and subnet. Engines that this script did not start are never stopped or removed.
#
#   scripts/engines.sh start KIND DIR        start an engine, load the test image, print the URL
#   scripts/engines.sh stop KIND DIR         stop the engine gracefully and keep its data
#   scripts/engines.sh stop KIND DIR --now   simulate a power cut: kill the engine, its shims and
#                                            its containers, and keep only the data on disk
#   scripts/engines.sh remove KIND DIR       stop --now, then delete DIR
#   scripts/engines.sh image KIND DIR        load the test image if it is missing
#   scripts/engines.sh image KIND SOCKET     load the test image into the engine on SOCKET
#   scripts/engines.sh packages KIND         install the packages that the engine needs
#   scripts/engines.sh busybox               print the path of a static busybox
#   scripts/engines.sh status                list all private engines on this host
#
# KIND is docker, podman or containerd. `start` also restarts a stopped or killed engine. The header
# of scripts/engines/KIND.sh lists the engine's socket, PID files and logs.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
# Each scripts/engines/KIND.sh defines the functions below. They use the globals DIR (persistent
# data), EXEC (runtime state) and NET (the N of the engine's subnet 10.N.0.0/16).
#   need_KIND_packages     installs missing packages
#   start_KIND             starts the daemons that are not running; exits on failure
#   stop_KIND [--now]      see `stop` above
#   image_KIND SOCKET      loads the test image if it is missing
#   answers_KIND SOCKET    succeeds if the engine responds
#   socket_of_KIND DIR     prints the path of the socket
#   pid_file_of_KIND DIR   prints the path of the PID file
# shellcheck source=scripts/engines/containerd.sh
. "$TOP/scripts/engines/containerd.sh"
# shellcheck source=scripts/engines/docker.sh
. "$TOP/scripts/engines/docker.sh"
# shellcheck source=scripts/engines/podman.sh
. "$TOP/scripts/engines/podman.sh"
# shellcheck source=scripts/engines/image.sh
. "$TOP/scripts/engines/image.sh"

# Holds one directory per private engine, named after NET. In it, `dir` is a symlink to DIR and
# `exec` is the runtime state, which is kept out of DIR because socket paths are limited to 107
# bytes.
RUN_DIR=/run/bargee-engines

usage() {
    sed -n '2,/^set /{/^set /d;s/^# \{0,1\}//;p}' "$0" >&2
    exit 2
}

# ---- networks ------------------------------------------------------------------------------------

# network_is_free N : succeeds if 10.N.0.0/16 is unused: the host has no route to it, no private
# engine is running on it, and no existing engine directory has claimed it.
network_is_free() {
    local owner
    if ip -4 route show | grep -q "^10\.$1\."; then return 1; fi
    if grep -qsF -e "$RUN_DIR/$1/exec/" /proc/[0-9]*/cmdline; then return 1; fi
    owner=$(readlink "$RUN_DIR/$1/dir" 2>/dev/null) || return 0
    [ "$(cat "$owner/network" 2>/dev/null)" != "$1" ]
}

# Reserves a subnet 10.N.0.0/16 for as long as DIR exists, so that concurrent engines never assign
# the same address.
claim_network() {
    local n
    mkdir -p "$RUN_DIR"
    exec 8>"$RUN_DIR/lock"
    flock 8
    NET=$(cat "$DIR/network" 2>/dev/null || true)
    if [ -z "$NET" ] \
        || [ "$(readlink "$RUN_DIR/$NET/dir" 2>/dev/null || echo "$DIR")" != "$DIR" ]; then
        n=$(printf %s "$DIR" | cksum | cut -d ' ' -f 1)
        NET=
        for ((n = n % 190, tries = 0; tries < 190; tries++, n = (n + 1) % 190)); do
            if network_is_free $((n + 65)); then
                NET=$((n + 65))
                break
            fi
        done
        [ -n "$NET" ] || die "no free 10.N.0.0/16 network left: see scripts/engines.sh status"
        rm -rf "${RUN_DIR:?}/$NET"
        echo "$NET" >"$DIR/network"
    fi
    use_network "$NET"
    mkdir -p "$EXEC"
    ln -sfn "$DIR" "$RUN_DIR/$NET/dir"
    ln -sfn "$EXEC" "$DIR/exec"
    exec 8>&-
}

# use_network N : sets NET and EXEC.
use_network() {
    NET=$1
    EXEC=$RUN_DIR/$NET/exec
}

# ---- processes -----------------------------------------------------------------------------------

# launch LOG COMMAND... : starts COMMAND in the background and sets LAUNCHED_PID to its PID.
launch() {
    local log=$1
    shift
    printf -- '---- %s: %s\n' "$(date -Is)" "$*" >>"$log"
    # setsid shields the engine from signals sent to the calling terminal or test. Descriptor 9 is
    # closed so that the engine does not inherit the lock on DIR.
    setsid "$@" </dev/null >>"$log" 2>&1 9>&- &
    LAUNCHED_PID=$!
}

# end_process PID [--now] [TENTHS] : sends SIGTERM, then SIGKILL after TENTHS tenths of a second.
# With --now, sends SIGKILL immediately.
end_process() {
    [ -n "$1" ] || return 0
    if [ "$2" != --now ]; then
        kill -TERM "$1" 2>/dev/null || true
        wait_gone "$1" "$3" && return 0
    fi
    kill -9 "$1" 2>/dev/null || true
    wait_gone "$1" 50 || die "process $1 of the engine in $DIR did not exit after SIGKILL"
}

# Unmounts everything under DIR and EXEC, deepest first. mountinfo escapes a space as \040.
unmount_leftovers() {
    local point
    awk '{print $5}' /proc/self/mountinfo | sort -r | while read -r point; do
        point=$(printf '%b' "${point//\\/\\0}")
        case $point in
            "$DIR"/* | "$EXEC"/*) umount "$point" 2>/dev/null || umount -l "$point" || true ;;
        esac
    done
}

# ---- commands ------------------------------------------------------------------------------------

start() {
    "need_${KIND}_packages"
    mkdir -p "$DIR"
    lock_dir
    echo "$KIND" >"$DIR/kind"
    claim_network
    "start_$KIND"
    image
    echo "unix://$("socket_of_$KIND" "$DIR")"
}

# stop [--now]
stop() {
    [ -d "$DIR" ] || return 0
    lock_dir
    [ -f "$DIR/network" ] || return 0 # never started
    use_network "$(cat "$DIR/network")"
    "stop_$KIND" "${1:-}"
}

remove() {
    stop --now
    rm -rf "$DIR"
    [ -z "${NET:-}" ] || rm -rf "${RUN_DIR:?}/$NET"
}

image() { "image_$KIND" "$("socket_of_$KIND" "$DIR")"; }

status() {
    local entry dir kind state
    need_commands curl=curl
    for entry in "$RUN_DIR"/*/dir; do
        [ -L "$entry" ] || continue
        dir=$(readlink "$entry")
        kind=$(cat "$dir/kind" 2>/dev/null || echo docker)
        state=down
        "answers_$kind" "$("socket_of_$kind" "$dir")" && state=up
        printf '%-10s  %-4s  pid %-7s  10.%s.0.0/16  %s\n' "$kind" "$state" \
            "$(cat "$("pid_file_of_$kind" "$dir")" 2>/dev/null || echo -)" \
            "$(basename "$(dirname "$entry")")" "$dir"
    done
}

# set_dir PATH : sets DIR to the absolute form of PATH, without resolving symlinks.
set_dir() {
    [ -n "${1:-}" ] || usage
    DIR=$(realpath -ms -- "$1")
    # Unix socket paths are limited to 107 bytes.
    [ $((${#DIR} + 16)) -le 107 ] || die "the path $DIR is too long for a Unix socket"
}

# Locks DIR, because several test processes may operate on the same engine concurrently.
lock_dir() {
    exec 9>"$DIR/lock"
    flock -w 300 9 || die "another $0 has held $DIR/lock for five minutes"
}

main() {
    local command=${1:-}
    KIND=${2:-}
    case $command in
        status | busybox)
            "$command"
            return
            ;;
        start | stop | remove | image | packages) ;;
        *) usage ;;
    esac
    case $KIND in
        docker | podman | containerd) ;;
        *) die "unknown engine '$KIND': expected docker, podman or containerd" ;;
    esac
    if [ "$command" = packages ]; then
        "need_${KIND}_packages"
        return
    fi
    if [ "$command" = image ] && [ -S "${3:-}" ]; then
        need_commands curl=curl
        "image_$KIND" "$3"
        return
    fi
    set_dir "${3:-}"
    "$command" "${4:-}"
}

main "$@"
