# shellcheck shell=bash
# The cluster part of scripts/quickstart.sh: etcd, two coordinators and three nodes on loopback.
# The nodes share one private Docker engine and tell their containers apart by label.

CLUSTER_DIR=$TOP/target/quickstart-cluster
ETCD_ADDRESS=127.0.0.1:18379
CLUSTER_AGENTS=(coordinator-1 coordinator-2 node-1 node-2 node-3)
FIRST_API_PORT=18371

# Prints etcd's PID, or nothing if it is not running.
etcd_pid() {
    local pid
    pid=$(cat "$CLUSTER_DIR/etcd.pid" 2>/dev/null) || return 0
    if runs_with "$pid" "$CLUSTER_DIR/etcd"; then echo "$pid"; fi
}

# Starts etcd without waiting until it is ready, because the coordinators retry until it is.
start_etcd() {
    local peer=http://127.0.0.1:18380
    [ -z "$(etcd_pid)" ] || return 0
    say "starting etcd on $ETCD_ADDRESS"
    setsid etcd --data-dir "$CLUSTER_DIR/etcd" --auto-compaction-retention 1 \
        --listen-client-urls "http://$ETCD_ADDRESS" --advertise-client-urls "http://$ETCD_ADDRESS" \
        --listen-peer-urls $peer --initial-advertise-peer-urls $peer \
        --initial-cluster default=$peer </dev/null >>"$CLUSTER_DIR/etcd.log" 2>&1 &
    echo $! >"$CLUSTER_DIR/etcd.pid"
}

start_cluster() {
    local name port=$FIRST_API_PORT
    need_commands curl=curl etcd=etcd-server
    build
    mkdir -p "$CLUSTER_DIR/bin"
    ln -sfn "$BARGEE" "$CLUSTER_DIR/bin/bargee"
    start_etcd
    say "starting a private Docker engine in target/quickstart-cluster/engine"
    scripts/engines.sh start docker "$CLUSTER_DIR/engine" >/dev/null
    for name in "${CLUSTER_AGENTS[@]}"; do
        mkdir -p "$CLUSTER_DIR/$name"
        select_agent "$CLUSTER_DIR/$name"
        BARGEE_NODE=$name BARGEE_CLUSTER_ROLES=${name%-*} BARGEE_CLUSTER_STORE=etcd://$ETCD_ADDRESS \
            BARGEE_API_LISTEN=127.0.0.1:$((port++)) \
            BARGEE_ENGINE_URL=unix://$CLUSTER_DIR/engine/docker.sock start_agent
    done
    select_agent "$CLUSTER_DIR/coordinator-1"
    for name in node-2 node-3; do "$BARGEE" node label $name role=kiosk; done
    say "bargee deploy --cluster -f examples/cluster/"
    "$BARGEE" deploy --cluster -f examples/cluster/ --wait=120s
    echo
    "$BARGEE" node ls
    echo
    "$BARGEE" ps --cluster
    cat <<TEXT

To use the first coordinator from this shell, run:

  export PATH="\$PATH:$CLUSTER_DIR/bin"
  export BARGEE_API_SOCKET=$BARGEE_API_SOCKET

Then try:

  bargee cluster info                              # show the leader and the conditions
  bargee logs --cluster --node node-2 kiosk        # read the log of one instance
  bargee node label node-1 role=kiosk              # node-1 gets an instance too
  ${SUDO}kill -9 \$(cat $CLUSTER_DIR/node-3/agent.pid)
  bargee events --cluster -f                       # node-3 is AgentDisconnected after 30 seconds

To start a killed agent again: ${SUDO}scripts/quickstart.sh cluster
To stop and remove everything: ${SUDO}scripts/quickstart.sh stop
TEXT
}

stop_cluster() {
    local name pid
    [ -d "$CLUSTER_DIR" ] || return 0
    for name in "${CLUSTER_AGENTS[@]}"; do
        select_agent "$CLUSTER_DIR/$name"
        stop_agent
    done
    pid=$(etcd_pid)
    if [ -n "$pid" ]; then kill -9 "$pid" && wait_gone "$pid" 100; fi
    scripts/engines.sh remove docker "$CLUSTER_DIR/engine"
    rm -rf "$CLUSTER_DIR"
    echo "The cluster is stopped and removed."
}
