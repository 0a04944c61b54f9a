#!/usr/bin/env bash
# Goes from a fresh Debian to running workloads in one command.
#
#   scripts/quickstart.sh          build bargee, start the agent and deploy examples/
#   scripts/quickstart.sh cluster  start a coordinator and three nodes, and deploy examples/cluster/
#   scripts/quickstart.sh stop     stop and remove everything that the quick start created
#
# Uses the host's Docker engine if it is running, and otherwise starts a private one. All state is
# kept in target/quickstart or target/quickstart-cluster. The script is safe to run repeatedly.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$TOP"

STATE_DIR=$TOP/target/quickstart
BARGEE=$TOP/target/quick/bargee
HOST_SOCKET=/var/run/docker.sock
EXAMPLE_VOLUME=bargee-demo.pages
# The prefix for printed commands that need root.
SUDO=${SUDO_UID:+sudo }

# shellcheck source=scripts/quickstart/cluster.sh
. scripts/quickstart/cluster.sh

build() {
    need_cargo
    say "building bargee without optimization; for a device, use scripts/release.sh"
    "$CARGO" build --locked --profile quick --bin bargee --target-dir "$TOP/target"
}

# select_agent DIR : makes the functions below and the CLI use the agent whose state is in DIR.
select_agent() {
    AGENT_DIR=$1
    export BARGEE_DATA_DIR=$1/data BARGEE_API_SOCKET=$1/bargee.sock
}

# Sets SOCKET. Later runs reuse the first run's engine, because the workloads are on it.
choose_engine() {
    select_agent "$STATE_DIR"
    if [ -f "$STATE_DIR/socket" ]; then
        SOCKET=$(cat "$STATE_DIR/socket")
    elif engine_answers "$HOST_SOCKET"; then
        SOCKET=$HOST_SOCKET
    else
        SOCKET=$STATE_DIR/engine/docker.sock
    fi
    echo "$SOCKET" >"$STATE_DIR/socket"
    export BARGEE_ENGINE_URL=unix://$SOCKET
}

engine_is_private() { [ "$SOCKET" != "$HOST_SOCKET" ]; }

start_engine() {
    if engine_is_private; then
        say "starting a private Docker engine in target/quickstart/engine"
        scripts/engines.sh start docker "$STATE_DIR/engine" >/dev/null
        return
    fi
    say "using the Docker engine on $SOCKET"
    # Record that this script loaded the image, so that `stop` removes it.
    if ! curl -sf -o /dev/null --unix-socket "$SOCKET" \
        http://engine/images/localtest/busybox:1/json; then
        touch "$STATE_DIR/image-is-ours"
    fi
    scripts/engines.sh image docker "$SOCKET"
}

# Prints the agent's PID, or nothing if it is not running.
agent_pid() {
    local pid
    pid=$(cat "$AGENT_DIR/agent.pid" 2>/dev/null) || return 0
    if runs_with "$pid" "$BARGEE"; then echo "$pid"; fi
}

agent_is_ready() {
    curl -sf -o /dev/null --max-time 5 --unix-socket "$BARGEE_API_SOCKET" http://bargee/health/ready
}

stop_agent() {
    local pid
    pid=$(agent_pid)
    [ -n "$pid" ] || return 0
    kill -TERM "$pid"
    wait_gone "$pid" 200 || kill -9 "$pid"
}

start_agent() {
    local pid n
    pid=$(agent_pid)
    # Restart the agent if its binary was rebuilt. The workloads keep running.
    case $(readlink "/proc/${pid:-none}/exe") in *' (deleted)') stop_agent && pid= ;; esac
    if [ -z "$pid" ]; then
        say "starting the agent in ${AGENT_DIR#"$TOP/"}"
        (umask 027 && : >>"$AGENT_DIR/agent.log")
        setsid "$BARGEE" agent </dev/null >>"$AGENT_DIR/agent.log" 2>&1 &
        pid=$!
        echo "$pid" >"$AGENT_DIR/agent.pid"
    fi
    for ((n = 0; n < 600; n++)); do
        if agent_is_ready; then
            # Let the user who ran this script with sudo run the CLI without it.
            [ -z "${SUDO_UID:-}" ] || chown "$SUDO_UID" "$BARGEE_API_SOCKET"
            return
        fi
        alive "$pid" || break
        sleep 0.1
    done
    tail -n 20 "$AGENT_DIR/agent.log" >&2
    die "the agent did not become ready: see ${AGENT_DIR#"$TOP/"}/agent.log"
}

# Prints the application/name of each example.
example_workloads() {
    awk '/^  name:/ {name = $2} /^  application:/ {app = $2}
        /^spec:/ {print app "/" name}' examples/*.yaml
}

start() {
    local failed=
    need_commands curl=curl
    build
    mkdir -p "$STATE_DIR"
    choose_engine
    start_engine
    start_agent
    say "bargee deploy -f examples/"
    # If one example fails, for example because its port is in use, still print the next steps.
    "$BARGEE" deploy -f examples/ --wait=120s || failed=yes
    echo
    "$BARGEE" ps
    echo
    echo "Last log line of demo/visitor:"
    "$BARGEE" logs --tail 1 demo/visitor || failed=yes
    print_next_steps
    [ -z "$failed" ] || die "some examples are not running: see the errors above"
}

print_next_steps() {
    cat <<TEXT

To use the agent from this shell, run:

  export PATH="\$PATH:$STATE_DIR/bin"
  export BARGEE_API_SOCKET=$BARGEE_API_SOCKET

Then try:

  bargee ps                          # list the workloads
  bargee inspect web                 # show the details of one workload
  bargee logs -f visitor             # follow a workload's output
  curl http://127.0.0.1:18080        # fetch the page from the web server
  bargee kill visitor; bargee ps     # kill a container; bargee restarts it
  bargee events -f                   # follow state changes

TEXT
    if engine_is_private; then
        echo "The containers run on a private Docker engine. To reach it with the Docker CLI:"
    else
        echo "The containers run on this host's Docker engine:"
    fi
    cat <<TEXT

  ${SUDO}docker -H $(printf %q "unix://$SOCKET") ps --filter label=bargee.uid

To stop and remove everything: ${SUDO}scripts/quickstart.sh stop
TEXT
    mkdir -p "$STATE_DIR/bin"
    ln -sfn "$BARGEE" "$STATE_DIR/bin/bargee"
}

# Removes the examples' volume, which bargee keeps when workloads are removed, and the test image if
# this script loaded it.
clean_host_engine() {
    curl -s -o /dev/null --unix-socket "$SOCKET" -X DELETE "http://engine/volumes/$EXAMPLE_VOLUME"
    [ ! -e "$STATE_DIR/image-is-ours" ] || curl -s -o /dev/null --unix-socket "$SOCKET" -X DELETE \
        http://engine/images/localtest/busybox:1
}

stop() {
    local workload
    [ -d "$CLUSTER_DIR" ] || [ -f "$STATE_DIR/socket" ] || echo "Nothing to stop."
    stop_cluster
    [ -f "$STATE_DIR/socket" ] || return 0
    choose_engine
    # The host's engine is not removed, so the agent must be running to remove its containers.
    if engine_is_private || ! engine_answers "$SOCKET"; then
        agent_is_ready || say "the agent is not responding; skipping workload removal"
    else
        start_agent
    fi
    if agent_is_ready; then
        for workload in $(example_workloads); do
            "$BARGEE" rm "$workload" || say "failed to remove $workload"
        done
    fi
    stop_agent
    if engine_is_private; then
        scripts/engines.sh remove docker "$STATE_DIR/engine"
    else
        clean_host_engine
    fi
    rm -rf "$STATE_DIR"
    echo "Everything is stopped and removed. The build is still in target/."
}

case ${1:-start} in
    start) start ;;
    cluster) start_cluster ;;
    stop) stop ;;
    *) die "usage: scripts/quickstart.sh [cluster|stop]" ;;
esac
