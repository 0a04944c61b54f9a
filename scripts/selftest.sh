#!/usr/bin/env bash
# Tests the scripts: shellcheck, the service files, the installer and the private engines.
#
#   scripts/selftest.sh [shell|service|install|engines]...     default: all of these
#   scripts/selftest.sh [systemd|sysvinit|openrc|busybox]...   boot that init; run build.sh first
#
# Cleans up after itself. The only lasting change to the host is installing missing packages.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
# shellcheck source=scripts/selftest/inits.sh
. "$TOP/scripts/selftest/inits.sh"
cd "$TOP"

PASSED=0
FAILED=0
WORK=$(mktemp -d "${TMPDIR:-/tmp}/bargee-selftest.XXXXXX")

cleanup() {
    local pid
    scripts/engines.sh remove docker "$WORK/a" || true
    scripts/engines.sh remove docker "$WORK/b" || true
    scripts/engines.sh remove podman "$WORK/c" || true
    scripts/engines.sh remove podman "$WORK/d" || true
    scripts/engines.sh remove podman "$WORK/e" || true
    remove_guests || true
    test_pids | while read -r pid; do kill -9 "$pid" || true; done
    rm -rf "$WORK"
}
trap cleanup EXIT

# test_pids [SUFFIX] : prints the PIDs whose arguments contain the work directory followed by
# SUFFIX. The brackets keep grep from matching itself.
test_pids() {
    { grep -ls "${WORK%.*}[.]${WORK##*.}${1:-}" /proc/[0-9]*/cmdline || true; } | cut -d / -f 3
}

# check NAME COMMAND... : runs one test, and prints its output only if it fails.
check() {
    local name=$1
    shift
    if "$@" >"$WORK/output" 2>&1; then
        PASSED=$((PASSED + 1))
        echo "ok: $name"
    else
        FAILED=$((FAILED + 1))
        echo "FAILED: $name"
        sed 's/^/    /' "$WORK/output"
    fi
}

# exits_with CODE COMMAND...
exits_with() {
    local expected=$1 code=0
    shift
    "$@" || code=$?
    [ "$code" = "$expected" ] || { echo "exited with $code, expected $expected: $*"; return 1; }
}

# eventually COMMAND... : retries COMMAND until it succeeds, for WAIT_S seconds or else five.
eventually() {
    local n
    for ((n = 0; n < ${WAIT_S:-5} * 10; n++)); do
        "$@" >/dev/null 2>&1 && return
        sleep 0.1
    done
    echo "timed out after ${WAIT_S:-5}s: $*"
    return 1
}

# ---- shellcheck ----------------------------------------------------------------------------------

test_shell() {
    need_commands shellcheck=shellcheck
    check "shellcheck" shellcheck -x scripts/*.sh scripts/*/*.sh scripts/bench/run \
        scripts/service/bargee.{init,openrc,procd} .ci/run
}

# ---- the service files ---------------------------------------------------------------------------

# make_fake_agent DIR : writes a fake bargee that runs until SIGTERM, and init script settings for
# it.
make_fake_agent() {
    mkdir -p "$1/run"
    cat >"$1/bargee" <<'AGENT'
#!/bin/sh
[ "$1" != status ] || exec test -e "$RUN_DIR/api"
# The init script identifies the agent by this argument in /proc.
[ "$1" = agent ] || exit 2
[ -n "$IGNORE_SIGTERM" ] && trap '' TERM || trap 'exit 0' TERM
sleep "${STARTUP_SECONDS:-0}"
[ -z "$FAIL_AT_STARTUP" ] || exit "$FAIL_AT_STARTUP"
: >"$RUN_DIR/api"
while :; do sleep 0.1; done
AGENT
    chmod 755 "$1/bargee"
    printf '%s\n' "PROGRAM=$1/bargee" "RUN_DIR=$1/run" "OUTPUT=$1/output" "RESPAWN_DELAY=0.2" \
        "STOP_SECONDS=5" >"$1/defaults"
}

# init ACTION : runs the init script with INIT_SHELL, the settings in AGENT_DIR, and TOOLS as the
# PATH.
init() {
    env -i PATH="$TOOLS" DEFAULTS="$AGENT_DIR/defaults" TMPDIR="${TMPDIR:-/tmp}" \
        "$INIT_SHELL" sh "$TOP/scripts/service/bargee.init" "$@"
}

agent_pid() { cat "$AGENT_DIR/run/agent.pid"; }
process_count() { test_pids "${AGENT_DIR#"$WORK"}/bargee" | wc -l; }

# Expects exactly two processes: the supervisor and the agent.
one_agent() { alive "$(agent_pid)" && [ "$(process_count)" = 2 ]; }
no_agent() { [ "$(process_count)" = 0 ]; }
agent_replaced() { [ "$(agent_pid)" != "$1" ] && one_agent; }

restarts_killed_agent() {
    local before
    before=$(agent_pid)
    kill -9 "$before"
    eventually agent_replaced "$before"
}

replaces_killed_supervisor() {
    local pid
    pid=$(cat "$AGENT_DIR/run/supervise.pid")
    kill -9 "$pid"
    # SIGKILL is asynchronous, so wait for the process to exit.
    for _ in $(seq 100); do
        kill -0 "$pid" 2>/dev/null || break
        sleep 0.05
    done
    init start && one_agent
}

# After a power cut, a PID file may name an unrelated process. This shell plays that role.
ignores_stale_pid_files() {
    init stop
    echo $$ >"$AGENT_DIR/run/agent.pid"
    echo $$ >"$AGENT_DIR/run/supervise.pid"
    exits_with 1 init status && init start && one_agent && init stop && no_agent
}

# start_slow_agent SETTING... : starts an agent that takes a while to serve its API.
start_slow_agent() {
    local code=0
    rm -f "$AGENT_DIR/run/api"
    cp "$AGENT_DIR/defaults" "$AGENT_DIR/defaults.saved"
    printf '%s\n' STARTUP_SECONDS=0.3 RESPAWN_DELAY=5 "$@" >>"$AGENT_DIR/defaults"
    init start || code=$?
    mv "$AGENT_DIR/defaults.saved" "$AGENT_DIR/defaults"
    return "$code"
}

start_waits_for_api() {
    start_slow_agent FAIL_AT_STARTUP= && [ -e "$AGENT_DIR/run/api" ] && init stop
}

start_reports_failure() { exits_with 1 start_slow_agent FAIL_AT_STARTUP=1 && init stop; }

gives_up_after_exit_78() {
    exits_with 1 start_slow_agent FAIL_AT_STARTUP=78 && eventually no_agent
}

kills_agent_that_ignores_sigterm() {
    printf '%s\n' IGNORE_SIGTERM=yes STOP_SECONDS=1 >>"$AGENT_DIR/defaults"
    init start && one_agent && init stop && no_agent
}

rotates_output() {
    printf '%s\n' OUTPUT_MAX=10 >>"$AGENT_DIR/defaults"
    echo "more than ten bytes" >"$AGENT_DIR/output"
    init restart && [ -s "$AGENT_DIR/output.1" ] && init stop
}

output_is_private() {
    chmod 644 "$AGENT_DIR/output.1" && rm "$AGENT_DIR/output" \
        && (umask 022 && init start) && init stop \
        && [ "$(stat -c %a "$AGENT_DIR/output" "$AGENT_DIR/output.1" | sort -u)" = 640 ]
}

concurrent_starts_run_one_agent() {
    init start &
    init start && wait $! && one_agent && init stop && no_agent
}

inherits_nothing_from_caller() {
    env -i -C "$AGENT_DIR" PATH="$TOOLS" DEFAULTS="$AGENT_DIR/defaults" TMPDIR="${TMPDIR:-/tmp}" \
        BARGEE_HOST=other "$INIT_SHELL" sh "$TOP/scripts/service/bargee.init" start 7</dev/null \
        || return
    local process
    process=/proc/$(agent_pid)
    [ "$(readlink "$process/cwd")" = / ] && [ ! -e "$process/fd/7" ] \
        && ! grep -q BARGEE_HOST "$process/environ" && init stop
}

starts_without_writable_output() {
    echo OUTPUT=/proc/output >>"$AGENT_DIR/defaults"
    init start && restarts_killed_agent && init stop
}

# test_init NAME : tests the init script. The caller sets the variables that `init` uses.
test_init() {
    make_fake_agent "$AGENT_DIR"
    check "init, $1: status before start" exits_with 3 init status
    check "init, $1: start" init start
    check "init, $1: one agent runs" one_agent
    check "init, $1: status" exits_with 0 init status
    check "init, $1: a second start changes nothing" init start
    check "init, $1: still one agent" one_agent
    check "init, $1: a killed agent is restarted" restarts_killed_agent
    check "init, $1: a killed supervisor is replaced" replaces_killed_supervisor
    check "init, $1: restart" init restart
    check "init, $1: one agent after restart" one_agent
    check "init, $1: stop" init stop
    check "init, $1: nothing runs" no_agent
    check "init, $1: a second stop succeeds" init stop
    check "init, $1: stale pid files" ignores_stale_pid_files
    check "init, $1: start waits for the API" start_waits_for_api
    check "init, $1: start fails if the agent exits" start_reports_failure
    check "init, $1: no restart after exit code 78" gives_up_after_exit_78
    check "init, $1: output is rotated" rotates_output
    check "init, $1: other users cannot read the output" output_is_private
    check "init, $1: concurrent starts" concurrent_starts_run_one_agent
    check "init, $1: nothing is inherited from the caller" inherits_nothing_from_caller
    check "init, $1: output is not writable" starts_without_writable_output
    check "init, $1: an agent that ignores SIGTERM is killed" kills_agent_that_ignores_sigterm
    check "init, $1: usage" exits_with 2 init nonsense
}

test_service() {
    local busybox applet
    busybox=$(scripts/engines.sh busybox)
    # Simulate a device with busybox and nothing else.
    mkdir -p "$WORK/tools"
    for applet in $("$busybox" --list); do ln -s "$busybox" "$WORK/tools/$applet"; done
    AGENT_DIR=$WORK/busybox INIT_SHELL=$busybox TOOLS=$WORK/tools test_init "busybox"
    AGENT_DIR=$WORK/plain INIT_SHELL=env TOOLS=$PATH test_init "plain sh"
    check "unit: start waits for the API" grep -qx Type=notify scripts/service/bargee.service
    check "unit: the API may use port 80" \
        grep -q '^CapabilityBoundingSet=.*CAP_NET_BIND_SERVICE' scripts/service/bargee.service
    if have systemd-analyze; then
        # systemd-analyze requires the ExecStart binary to exist.
        sed "s,/usr/local/bin/bargee,$(command -v true)," scripts/service/bargee.service \
            >"$WORK/bargee.service"
        mkdir -p "$WORK/bargee.service.d"
        cp scripts/service/podman.conf "$WORK/bargee.service.d/"
        check "systemd unit" systemd-analyze verify "$WORK/bargee.service"
    fi
}

# ---- the installer -------------------------------------------------------------------------------

install_into() (umask 077 && sh scripts/install.sh --root "$WORK/root" --binary "$WORK/bin" "$@")

# has_mode OCTAL FILE
has_mode() { [ "$(stat -c %a "$WORK/root$2")" = "$1" ]; }

# installs_drop_in CODE : installs, and expects the Podman drop-in to exist (0) or not (1).
installs_drop_in() {
    install_into --init systemd && exits_with "$1" test -e "$WORK/root$drop_in"
}

# restarts_docker_with WORDS : expects that the engine restart command ends with WORDS.
restarts_docker_with() { grep -F "$1]" "$WORK/root/etc/bargee/defaults.yaml"; }

refuses_symlink_out_of_root() {
    mkdir -p "$WORK"/{host/bargee,image/var} && ln -s "$WORK/host" "$WORK/image/var/lib" \
        && exits_with 1 install_into --root "$WORK/image" --uninstall --purge \
        && test -d "$WORK/host/bargee"
}

test_install() {
    local wants=/etc/systemd/system/multi-user.target.wants/bargee.service
    local drop_in=/etc/systemd/system/bargee.service.d/podman.conf
    echo one >"$WORK/bin"
    (cd "$WORK" && sha256sum bin >bin.sha256)
    # If the empty value is accepted, --help ends the script before it changes the host.
    check "install: an empty --root is refused" exits_with 1 install_into --root '' --help
    check "install: --purge alone is refused" exits_with 1 install_into --purge
    check "install: an empty binary is refused" exits_with 1 install_into --binary /dev/null
    check "install: a symlink out of --root is refused" refuses_symlink_out_of_root
    check "install, sysv" install_into --init sysv
    check "install: the binary" has_mode 755 /usr/local/bin/bargee
    check "install: directories ignore the umask" has_mode 755 /usr/local/bin
    check "install: the init script" has_mode 755 /etc/init.d/bargee
    check "install: the data directory is private" has_mode 700 /var/lib/bargee
    check "install: the init script restarts Docker" restarts_docker_with "init.d/docker, restart"
    install -m 755 /dev/null "$WORK/root/etc/init.d/S60dockerd"
    check "install on Buildroot" install_into --init sysv
    check "install: Buildroot's script restarts Docker" restarts_docker_with "S60dockerd, restart"
    rm "$WORK/root/etc/init.d/S60dockerd"
    check "install, systemd" install_into --init systemd
    check "install: systemd restarts Docker" restarts_docker_with "restart, docker.service"
    check "install: the unit starts at boot" test -f "$WORK/root$wants"
    check "install: no Podman, no drop-in" exits_with 1 test -e "$WORK/root$drop_in"
    mkdir -p "$WORK/root/usr/bin"
    install -m 755 /dev/null "$WORK/root/usr/bin/podman"
    check "install with Podman present" install_into --init systemd
    check "install: the Podman drop-in" has_mode 644 "$drop_in"
    install -m 755 /dev/null "$WORK/root/usr/bin/dockerd"
    check "install: Docker is preferred, so the drop-in is removed" installs_drop_in 1
    echo 'engine: "podman" # not docker' >"$WORK/root/etc/bargee/config.yaml"
    check "install: config.yaml selects Podman" installs_drop_in 0
    rm "$WORK/root/usr/bin/dockerd"
    mkdir -p "$WORK/root/etc/default"
    echo BARGEE_ENGINE=containerd >"$WORK/root/etc/default/bargee"
    check "install: BARGEE_ENGINE overrides config.yaml" installs_drop_in 1
    rm "$WORK/root/usr/bin/podman"
    echo two >"$WORK/bin"
    check "install: a wrong checksum is refused" exits_with 1 install_into --init sysv
    check "install: the old binary is still there" grep -q one "$WORK/root/usr/local/bin/bargee"
    rm "$WORK/bin.sha256"
    check "install again" install_into --init sysv
    check "install: the new binary is there" grep -q two "$WORK/root/usr/local/bin/bargee"
    check "install, openrc" install_into --init openrc
    check "install: OpenRC starts it at boot" test -L "$WORK/root/etc/runlevels/default/bargee"
    check "install: OpenRC restarts Docker" restarts_docker_with "rc-service, docker, restart"
    mkdir "$WORK/root/sbin"
    touch "$WORK/root/sbin/procd"
    check "install, procd: a configuration without dataDir is refused" exits_with 1 install_into
    rm "$WORK/root/etc/bargee/config.yaml"
    check "install, procd" install_into
    check "install: procd starts it at boot" grep -q USE_PROCD "$WORK/root/etc/rc.d/S99bargee"
    check "install: procd restarts Docker" restarts_docker_with "/etc/init.d/dockerd, restart"
    check "install: the data directory is not in OpenWrt's volatile /var" \
        grep -qx 'dataDir: /opt/bargee' "$WORK/root/etc/bargee/config.yaml"
    rm "$WORK/root/sbin/procd"
    # Stands for the agent's data, which --purge must delete.
    install -D /dev/null "$WORK/root/opt/bargee/lock"
    check "uninstall" install_into --uninstall
    check "uninstall: no binary" exits_with 1 test -e "$WORK/root/usr/local/bin/bargee"
    check "uninstall: data is kept" test -d "$WORK/root/var/lib/bargee"
    check "uninstall twice, and purge" install_into --uninstall --purge
    check "purge: nothing is left" no_files_in "$WORK/root"
    install -D /dev/null "$WORK/root/srv/data/lock"
    install -D /dev/stdin "$WORK/root/etc/bargee/config.yaml" <<<"dataDir: /srv/data"
    check "purge: names a custom data directory that it keeps" \
        grep -q "Kept the data in .*/srv/data" <(install_into --uninstall --purge)
    install -D /dev/stdin "$WORK/root/var/lib/dpkg/info/bargee.list" <<</usr/bin/bargee
    check "install: refused next to the Debian package" exits_with 1 install_into
    check "install: usage" exits_with 2 install_into --nonsense
}

no_files_in() { [ -z "$(find "$1" ! -type d)" ] && [ ! -d "$1/var/lib/bargee" ]; }

# ---- private engines -----------------------------------------------------------------------------

# kind ENGINE : a and b are Docker, the others are Podman.
kind() { if [[ $1 = [ab] ]]; then echo docker; else echo podman; fi; }

# docker_on ENGINE ARGS... : runs the Docker CLI against ENGINE. This also works for Podman.
docker_on() {
    local engine=$1
    shift
    DOCKER_HOST=unix://$WORK/$engine/$(kind "$engine").sock docker "$@"
}

# serve ENGINE PORT : creates a network and runs a web server that returns the engine's name.
serve() { docker_on "$1" network create app && run_server "$1" "$2"; }

# run_server ENGINE PORT : runs the web server on the existing network.
run_server() {
    docker_on "$1" run -d --name web --network app \
        -p "127.0.0.1:$2:8080" localtest/busybox:1 sh -c "echo engine-$1 >/tmp/index.html
            httpd -p 8080 -h /tmp
            trap 'exit 0' TERM
            sleep 1000 & wait"
}

answers() { [ "$(curl -s "http://127.0.0.1:$2/index.html")" = "engine-$1" ]; }
resolves_container_name() {
    [ "$(docker_on "$1" run --rm --network app localtest/busybox:1 \
        wget -qO- http://web:8080/index.html)" = "engine-$1" ]
}

restarts_after_kill() {
    kill -9 "$(cat "$WORK/a/docker.pid")" "$(cat "$WORK/a/exec/containerd/containerd.pid")"
    # Restart immediately, while both processes are still zombies.
    scripts/engines.sh start docker "$WORK/a" && docker_on a start web && eventually answers a 18981
}

# restarts_after_power_cut ENGINE PORT
restarts_after_power_cut() {
    scripts/engines.sh stop "$(kind "$1")" "$WORK/$1" --now \
        && scripts/engines.sh start "$(kind "$1")" "$WORK/$1" && ! answers "$1" "$2" \
        && docker_on "$1" start web && eventually answers "$1" "$2"
}

containers_survive_podman_stop() {
    local pid
    pid=$(cat "$WORK/c/podman.pid")
    scripts/engines.sh stop podman "$WORK/c" && ! alive "$pid" && answers c 18983 \
        && scripts/engines.sh start podman "$WORK/c" && resolves_container_name c \
        && [ "$(docker_on c inspect -f '{{.State.Status}}' web)" = running ]
}

# A Go program exits after SIGABRT as it does after a panic.
podman_restarts_after_panic() {
    local pid
    pid=$(cat "$WORK/c/podman.pid")
    kill -ABRT "$pid" && wait_gone "$pid" 50 \
        && WAIT_S=30 eventually engine_answers "$WORK/c/podman.sock"
}

# Both engines create their first network while no bridge exists, so both call its bridge podman1.
podman_engines_use_separate_bridges() {
    scripts/engines.sh start podman "$WORK/d" && scripts/engines.sh start podman "$WORK/e" \
        && docker_on d network create app && docker_on e network create app \
        && run_server d 18984 && run_server e 18985 \
        && eventually answers d 18984 && eventually answers e 18985
}

# Prints strings that identify the resources of engines a, b and c: directories, bridges and
# container IDs.
engine_resources() {
    local engine
    for engine in a b c; do
        echo "$WORK/$engine/"
        echo "/run/bargee-engines/$(cat "$WORK/$engine/network")/"
        echo "bargee-$(cat "$WORK/$engine/network")"
        [ "$engine" = c ] || docker_on "$engine" network ls -q | sed 's/^/br-/'
        docker_on "$engine" ps -aq
    done
}

# Prints the host state that an engine could leak into: network links, mounts, cgroups, iptables
# rules and processes.
host_state() {
    ip -o link
    cat /proc/self/mountinfo
    find /sys/fs/cgroup -type d -path '*/docker/*' -o -type d -path '*/libpod_parent/*'
    iptables-save
    cat /proc/[0-9]*/cmdline 2>/dev/null | tr '\0' '\n'
}

leaves_no_trace() {
    scripts/engines.sh start docker "$WORK/a"
    engine_resources >"$WORK/engine_resources"
    host_state >"$WORK/host_state"
    # The search must match before the removal, or the check below proves nothing.
    grep -qF -f "$WORK/engine_resources" "$WORK/host_state" || return 1
    scripts/engines.sh remove docker "$WORK/a"
    scripts/engines.sh remove docker "$WORK/b"
    scripts/engines.sh remove podman "$WORK/c"
    # Use files rather than a pipe, or the process list would include the grep itself.
    host_state >"$WORK/host_state"
    ! grep -F -f "$WORK/engine_resources" "$WORK/host_state" && [ ! -e "$WORK/a" ] \
        && [ ! -e "$WORK/b" ] && [ ! -e "$WORK/c" ]
}

test_engines() {
    need_commands docker=docker.io curl=curl ip=iproute2
    check "engine a starts" scripts/engines.sh start docker "$WORK/a"
    check "engine b starts alongside a" scripts/engines.sh start docker "$WORK/b"
    check "engine c, Podman, starts alongside a and b" scripts/engines.sh start podman "$WORK/c"
    check "starting a running engine" scripts/engines.sh start docker "$WORK/a"
    check "a container on a" serve a 18981
    check "a container on b" serve b 18982
    check "a container on c" serve c 18983
    check "a answers on its published port" eventually answers a 18981
    check "b answers on its published port" eventually answers b 18982
    check "c answers on its published port" eventually answers c 18983
    check "names resolve on a" resolves_container_name a
    check "names resolve on b" resolves_container_name b
    check "names resolve on c" resolves_container_name c
    check "a restarts after SIGKILL" restarts_after_kill
    check "b is unaffected by killing a" answers b 18982
    check "a restarts after a power cut" restarts_after_power_cut a 18981
    check "c restarts after a panic" podman_restarts_after_panic
    check "the containers of c outlive its service" containers_survive_podman_stop
    check "c restarts after a power cut" restarts_after_power_cut c 18983
    check "a stops" scripts/engines.sh stop docker "$WORK/a"
    check "stopping a stopped engine" scripts/engines.sh stop docker "$WORK/a"
    check "b is unaffected by stopping a" answers b 18982
    check "nothing is left" leaves_no_trace
    check "two Podman engines use separate bridges" podman_engines_use_separate_bridges
}

[ $# -gt 0 ] || set -- shell service install engines
for part in "$@"; do "test_$part"; done
echo "$PASSED passed, $FAILED failed"
[ "$FAILED" = 0 ]
