# shellcheck shell=bash
# The cluster part of scripts/quickstart.sh: a coordinator and three nodes on loopback. The nodes
# share one private Docker engine and tell their containers apart by label.

CLUSTER_DIR=$TOP/target/quickstart-cluster
CLUSTER_ADDRESS=127.0.0.1:18443
CLUSTER_AGENTS=(coordinator node-1 node-2 node-3)

# start_cluster_agent NAME : starts the agent NAME unless it is running, and selects it.
start_cluster_agent() {
    mkdir -p "$CLUSTER_DIR/$1"
    select_agent "$CLUSTER_DIR/$1"
    BARGEE_NODE=$1 BARGEE_ENGINE_URL=unix://$CLUSTER_DIR/engine/docker.sock start_agent
}

# join_node NAME [OPTION]... : starts a node, and joins it with a token that has these options.
join_node() {
    local name=$1 token
    shift
    start_cluster_agent "$name"
    [ ! -e "$AGENT_DIR/joined" ] || return 0
    say "bargee node token create $*"
    token=$(select_agent "$CLUSTER_DIR/coordinator" && "$BARGEE" node token create "$@")
    say "bargee join TOKEN"
    "$BARGEE" join - <<<"$token"
    touch "$AGENT_DIR/joined"
}

start_cluster() {
    need_commands curl=curl
    build
    mkdir -p "$CLUSTER_DIR/bin"
    ln -sfn "$BARGEE" "$CLUSTER_DIR/bin/bargee"
    say "starting a private Docker engine in target/quickstart-cluster/engine"
    scripts/engines.sh start docker "$CLUSTER_DIR/engine" >/dev/null
    BARGEE_CLUSTER_ROLES=coordinator BARGEE_CLUSTER_LISTEN=$CLUSTER_ADDRESS \
        start_cluster_agent coordinator
    if [ ! -e "$AGENT_DIR/initialized" ]; then
        say "bargee cluster init --address $CLUSTER_ADDRESS"
        "$BARGEE" cluster init --address $CLUSTER_ADDRESS
        touch "$AGENT_DIR/initialized"
    fi
    join_node node-1 --label role=server
    join_node node-2 --label role=kiosk
    join_node node-3 --label role=kiosk
    select_agent "$CLUSTER_DIR/coordinator"
    say "bargee deploy --cluster -f examples/cluster/"
    "$BARGEE" deploy --cluster -f examples/cluster/ --wait=120s
    echo
    "$BARGEE" node ls
    echo
    "$BARGEE" ps --cluster
    cat <<TEXT

To use the coordinator from this shell, run:

  export PATH="\$PATH:$CLUSTER_DIR/bin"
  export BARGEE_API_SOCKET=$BARGEE_API_SOCKET

Then try:

  bargee cluster info                              # show the addresses and the conditions
  bargee logs --cluster --node node-2 kiosk        # read the log of one instance
  bargee node label node-1 role=kiosk              # node-1 gets an instance too
  ${SUDO}kill -9 \$(cat $CLUSTER_DIR/node-3/agent.pid)
  bargee events --cluster -f                       # node-3 is AgentDisconnected within 90 seconds

To start a killed agent again: ${SUDO}scripts/quickstart.sh cluster
To stop and remove everything: ${SUDO}scripts/quickstart.sh stop
TEXT
}

stop_cluster() {
    local name
    [ -d "$CLUSTER_DIR" ] || return 0
    for name in "${CLUSTER_AGENTS[@]}"; do
        select_agent "$CLUSTER_DIR/$name"
        stop_agent
    done
    scripts/engines.sh remove docker "$CLUSTER_DIR/engine"
    rm -rf "$CLUSTER_DIR"
    echo "The cluster is stopped and removed."
}
