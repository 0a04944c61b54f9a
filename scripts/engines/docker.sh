# shellcheck shell=bash
# A private Docker engine: dockerd and a dedicated containerd. Sourced by scripts/engines.sh.
#
# Socket: DIR/docker.sock. PID files: DIR/docker.pid and DIR/exec/containerd/containerd.pid. Logs:
# DIR/dockerd.log and DIR/containerd.log. `stop` also stops the containers.

socket_of_docker() { echo "$1/docker.sock"; }
answers_docker() { engine_answers "$1"; }
pid_file_of_docker() { echo "$1/docker.pid"; }

# Prints the PID of this engine's dockerd, or nothing if it is not running.
dockerd_pid() {
    local pid
    pid=$(cat "$DIR/docker.pid" 2>/dev/null) || return 0
    if runs_with "$pid" "$DIR/docker.pid"; then echo "$pid"; fi
}

# containerd_pid EXEC : prints the PID of the containerd in EXEC, or nothing if it is not running.
containerd_pid() {
    local pid
    pid=$(cat "$1/containerd/containerd.pid" 2>/dev/null) || return 0
    if runs_with "$pid" "$1/containerd/containerd.toml"; then echo "$pid"; fi
}

# Prints the PIDs of this engine's shims. Shims outlive containerd, so they are identified by its
# socket path in their arguments.
shim_pids() {
    local pid
    { grep -lsF -e "$EXEC/containerd/containerd.sock" /proc/[0-9]*/cmdline || true; } \
        | while IFS=/ read -r _ _ pid _; do
            case $(readlink "/proc/$pid/exe" 2>/dev/null) in
                */containerd-shim*) echo "$pid" ;;
            esac
        done
}

# Kills each container and then its shim. Killing only the shim would leave the container running.
kill_shims() {
    local shim child
    for shim in $(shim_pids); do
        { grep -lsx "PPid:[[:space:]]*$shim" /proc/[0-9]*/status || true; } \
            | while IFS=/ read -r _ _ child _; do kill -9 "$child" 2>/dev/null || true; done
        kill -9 "$shim" 2>/dev/null || true
    done
}

# Creates a dedicated default bridge. Two engines cannot share docker0, and --bridge=none makes
# dockerd delete docker0 even if another engine owns it.
make_bridge() {
    BRIDGE=bargee-$NET
    ip link show "$BRIDGE" >/dev/null 2>&1 || ip link add "$BRIDGE" type bridge
    ip addr replace "10.$NET.255.1/24" dev "$BRIDGE"
    ip link set "$BRIDGE" up
}

# Deletes this engine's bridges. They outlive dockerd, so their IDs are read from its network
# database.
delete_bridges() {
    local name
    {
        echo "bargee-$NET"
        grep -aohE 'network/v1.0/network/[0-9a-f]{12}' "$DIR/docker/network/files/local-kv.db" \
            2>/dev/null | sed 's,.*/,br-,' | sort -u
    } | while read -r name; do ip link delete "$name" 2>/dev/null || true; done
}

# Lets containers on the same bridge reach each other when a firewall or another Docker engine has
# set the FORWARD policy to DROP. The rule is appended, so existing rules take precedence.
add_forward_rule() {
    iptables -w -S FORWARD 2>/dev/null | grep -qx -e '-P FORWARD DROP' || return 0
    define_forward_rule
    iptables -w -C FORWARD "${FORWARD_RULE[@]}" 2>/dev/null \
        || iptables -w -A FORWARD "${FORWARD_RULE[@]}"
}

delete_forward_rule() {
    define_forward_rule
    while iptables -w -D FORWARD "${FORWARD_RULE[@]}" 2>/dev/null; do :; done
}

define_forward_rule() {
    FORWARD_RULE=(-i br-+ -o br-+ -m physdev --physdev-is-bridged
        -m comment --comment "bargee-$NET" -j ACCEPT)
}

need_docker_packages() {
    # Docker's embedded DNS server needs iptables inside each container's network namespace.
    need_commands dockerd=docker.io containerd=containerd runc=runc iptables=iptables ip=iproute2 \
        curl=curl
    # Debian 13 has the CLI in a separate package.
    if have_package docker.io; then need_commands docker=docker-cli; fi
}

# Removes the PID files and sockets of a killed engine. dockerd refuses to start while the PID in
# its PID file exists, even as a zombie.
clear_stale_state() {
    [ -n "$(dockerd_pid)" ] || rm -f "$DIR/docker.pid" "$DIR/docker.sock"
    [ -n "$(containerd_pid "$EXEC")" ] \
        || rm -f "$EXEC/containerd/containerd.pid" "$EXEC/containerd/containerd.sock"
}

# Starts a dedicated containerd. Otherwise dockerd would use the host's containerd if one is
# running, and mix its containers with those of the host's engine.
launch_containerd() {
    local n dir=$EXEC/containerd
    mkdir -p "$dir"
    printf '%s\n' 'version = 2' "root = \"$DIR/containerd\"" "state = \"$dir/daemon\"" \
        'disabled_plugins = ["io.containerd.grpc.v1.cri"]' \
        '[grpc]' "address = \"$dir/containerd.sock\"" >"$dir/containerd.toml"
    launch "$DIR/containerd.log" containerd --config "$dir/containerd.toml"
    echo "$LAUNCHED_PID" >"$dir/containerd.pid"
    for ((n = 0; n < 600; n++)); do
        if [ -S "$dir/containerd.sock" ]; then return; fi
        alive "$LAUNCHED_PID" || return 1
        sleep 0.05
    done
    return 1
}

# Prints the address pool option, unless docker0 exists: with a custom pool, dockerd deletes docker0
# on its second start even if another engine owns it. The default pools are safe in that case,
# because dockerd skips subnets that the host already routes.
address_pool() {
    ip link show docker0 >/dev/null 2>&1 \
        || echo "--default-address-pool=base=10.$NET.0.0/17,size=24"
}

# Starts dockerd without affecting the host: it does not touch docker0, iptables chains (which would
# flush another engine's rules) or IP forwarding, and it ignores /etc/docker/daemon.json.
# User-defined networks, DNS and published ports work. Containers can reach each other and the host,
# but no external address.
launch_dockerd() {
    echo '{}' >"$DIR/daemon.json"
    # shellcheck disable=SC2046 # expands to zero or one argument
    launch "$DIR/dockerd.log" dockerd --config-file "$DIR/daemon.json" \
        --data-root "$DIR/docker" --exec-root "$EXEC" \
        --containerd "$EXEC/containerd/containerd.sock" \
        -H "unix://$DIR/docker.sock" --pidfile "$DIR/docker.pid" \
        --bridge="$BRIDGE" --iptables=false --ip-masq=false --ip-forward=false \
        $(address_pool)
}

# wait_for_dockerd PID : waits until the engine responds, and fails if PID exits. The timeout is
# long because after a kill, dockerd first stops the surviving containers, each with its grace
# period.
wait_for_dockerd() {
    local n
    for ((n = 0; n < 1800; n++)); do
        engine_answers "$DIR/docker.sock" && return 0
        alive "$1" || return 1
        sleep 0.05
    done
    return 1
}

# Starts containerd and dockerd unless they are running, and waits until the engine responds.
bring_up_docker() {
    local pid
    clear_stale_state
    [ -n "$(containerd_pid "$EXEC")" ] || launch_containerd || return 1
    pid=$(dockerd_pid)
    if [ -z "$pid" ]; then
        launch_dockerd
        pid=$LAUNCHED_PID
    fi
    wait_for_dockerd "$pid"
}

start_docker() {
    make_bridge
    add_forward_rule
    if ! bring_up_docker; then
        # After a SIGKILL, containerd or dockerd occasionally fails to start in time. A retry works.
        say "the engine in $DIR failed to start; retrying"
        end_process "$(dockerd_pid)" --now
        end_process "$(containerd_pid "$EXEC")" --now
        bring_up_docker || {
            tail -n 20 "$DIR/containerd.log" "$DIR/dockerd.log" >&2
            die "failed to start Docker: see the logs in $DIR"
        }
    fi
}

# Removes the cgroups that killed containers leave behind.
remove_cgroups() {
    local dir
    for dir in "$DIR"/docker/containers/*; do
        [ -d "$dir" ] || continue
        rmdir /sys/fs/cgroup/docker/"${dir##*/}" /sys/fs/cgroup/*/docker/"${dir##*/}" \
            2>/dev/null || true
    done
}

# stop_docker [--now]
stop_docker() {
    local mode=${1:-}
    # Without --now dockerd stops its containers, each with its own grace period.
    end_process "$(dockerd_pid)" "$mode" 300
    end_process "$(containerd_pid "$EXEC")" "$mode" 50
    kill_shims
    unmount_leftovers
    delete_bridges
    delete_forward_rule
    remove_cgroups
    rm -f "$DIR/docker.pid" "$DIR/docker.sock" "$EXEC/containerd/containerd.pid"
}

image_docker() { load_image "$1"; }
