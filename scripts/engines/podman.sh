# shellcheck shell=bash
# A private Podman: the API service and its conmon processes. Sourced by scripts/engines.sh.
#
# Socket: DIR/podman.sock. PID file: DIR/podman.pid. Log: DIR/podman.log. DIR/containers.conf is
# written on the first start and may be edited afterward. `stop` stops only the service and leaves
# the containers running; `stop --now` kills them too.

socket_of_podman() { echo "$1/podman.sock"; }
answers_podman() { engine_answers "$1"; }
pid_file_of_podman() { echo "$1/podman.pid"; }

need_podman_packages() {
    # netavark and aardvark-dns are not in the PATH, so check for their packages instead, and only
    # if Podman itself comes from Debian.
    need_commands podman=podman conmon=conmon runc=runc iptables=iptables ip=iproute2 curl=curl \
        catatonit=catatonit nsenter=util-linux
    if have_package podman; then need_packages netavark aardvark-dns; fi
}

# Prints the PID of this engine's API service, or nothing if it is not running.
podman_pid() {
    local pid
    pid=$(cat "$DIR/podman.pid" 2>/dev/null) || return 0
    if runs_with "$pid" "unix://$DIR/podman.sock"; then echo "$pid"; fi
}

# ---- mount namespace -----------------------------------------------------------------------------

# Regardless of configuration, Podman keeps network state in /run/containers and network namespaces
# in /run/netns, and runc keeps container state in /run/runc. Two engines would mix their state
# there, and a killed engine would leave it behind. Each engine therefore runs in a mount namespace
# with private copies of these directories. Like the containers, the namespace outlives the service.
# Destroying it releases all its mounts.
make_mount_namespace() {
    local dir
    mkdir -p "$EXEC"/{view,containers,netns,runc} /run/{containers,netns,runc}
    if nsenter --mount="$EXEC/view/mnt" true 2>/dev/null; then return; fi
    # Persist the namespace at EXEC/view/mnt, which requires a mount with private propagation.
    mountpoint -q "$EXEC/view" || mount --bind "$EXEC/view" "$EXEC/view"
    mount --make-private "$EXEC/view"
    touch "$EXEC/view/mnt"
    # Slave propagation makes later host mounts visible inside the namespace.
    unshare --mount="$EXEC/view/mnt" --propagation slave true
    for dir in containers netns runc; do
        nsenter --mount="$EXEC/view/mnt" mount --bind "$EXEC/$dir" "/run/$dir"
    done
}

# Prints the PIDs in the engine's mount namespace: the service, conmon and aardvark-dns. Containers
# have their own namespaces and are not included.
mount_namespace_pids() {
    local namespace process
    namespace=$(nsenter --mount="$EXEC/view/mnt" readlink /proc/self/ns/mnt 2>/dev/null) || return 0
    for process in /proc/[0-9]*; do
        [ "$(readlink "$process/ns/mnt" 2>/dev/null)" != "$namespace" ] || echo "${process#/proc/}"
    done
}

# ---- settings ------------------------------------------------------------------------------------

# Where Podman looks for netavark and aardvark-dns by default.
PODMAN_HELPER_DIRS=(/usr/local/libexec/podman /usr/local/lib/podman
    /usr/libexec/podman /usr/lib/podman)

# Podman names a network's bridge podmanN, with the lowest N that is free when the network is
# created, but the bridge exists only while a container runs on it. Two engines can therefore pick
# the same name. The second one then joins a bridge without its gateway address, and its DNS and
# published ports time out. The prefix is not configurable, so this wrapper renames the bridge to
# bargee-NET-N in the request that Podman passes to netavark.
write_netavark_wrapper() {
    local netavark
    netavark=$(IFS=:; PATH="${PODMAN_HELPER_DIRS[*]}" command -v netavark) \
        || die "netavark not found in ${PODMAN_HELPER_DIRS[*]}"
    mkdir -p "$DIR/helpers"
    cat >"$DIR/helpers/netavark" <<WRAPPER
#!/bin/sh
sed 's/"network_interface":"podman/"network_interface":"bargee-$NET-/g' | "$netavark" "\$@"
WRAPPER
    chmod +x "$DIR/helpers/netavark"
}

write_podman_settings() {
    mkdir -p "$DIR/networks" "$DIR/pulls"
    write_netavark_wrapper
    # default_ulimits: soft and hard limits are equal because Debian's Podman swaps them.
    # runtime: crun does not support hosts that mount both cgroup v1 and v2.
    # lock_type: the default shared-memory locks are shared by all Podman instances.
    # firewall_driver: Podman 5 defaults to nftables, but `stop --now` deletes only iptables rules.
    # default_network: by default, all instances would use the bridge podman0.
    cat >"$DIR/containers.conf" <<SETTINGS
[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
init_path = "$(command -v catatonit)"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
lock_type = "file"
tmp_dir = "$EXEC/tmp"
static_dir = "$DIR/podman/libpod"
volume_path = "$DIR/podman/volumes"
image_copy_tmp_dir = "$DIR/pulls"
helper_binaries_dir = ["$DIR/helpers"$(printf ', "%s"' "${PODMAN_HELPER_DIRS[@]}")]
[network]
network_backend = "netavark"
firewall_driver = "iptables"
network_config_dir = "$DIR/networks"
default_network = "bargee-$NET"
default_subnet = "10.$NET.255.0/24"
default_subnet_pools = [{"base" = "10.$NET.0.0/17", "size" = 24}]
SETTINGS
    printf '{"name":"%s","id":"%064d","driver":"bridge","network_interface":"%s",%s,%s}' \
        "bargee-$NET" "$NET" "bargee-$NET" '"created":"2026-01-01T00:00:00Z","dns_enabled":false' \
        "\"subnets\":[{\"subnet\":\"10.$NET.255.0/24\",\"gateway\":\"10.$NET.255.1\"}]" \
        >"$DIR/networks/bargee-$NET.json"
    printf '[storage]\ndriver = "overlay"\ngraphroot = "%s"\nrunroot = "%s"\n' \
        "$DIR/podman" "$EXEC/root" >"$DIR/storage.conf"
    # Test registries on 127.0.0.1 use plain HTTP. `localhost` is not listed, so it requires TLS.
    printf '%s\n' 'unqualified-search-registries = []' '[[registry]]' 'location = "127.0.0.1"' \
        'insecure = true' >"$DIR/registries.conf"
}

# ---- start ---------------------------------------------------------------------------------------

# run_restarting_after_panic PID_FILE COMMAND... : runs COMMAND, and runs it again if it exits with
# 2, the status of a Go panic, unless PID_FILE was deleted. Podman 5.4 panics when it reads an event
# that is only partly written.
run_restarting_after_panic() {
    while :; do
        "${@:2}" &
        echo $! >"$1"
        wait $!
        [ $? = 2 ] && [ -e "$1" ] || return 0
    done
}

start_podman() {
    local pid n
    [ -e "$DIR/containers.conf" ] || write_podman_settings
    make_mount_namespace
    pid=$(podman_pid)
    if [ -z "$pid" ]; then
        rm -f "$DIR/podman.sock"
        CONTAINERS_CONF=$DIR/containers.conf CONTAINERS_STORAGE_CONF=$DIR/storage.conf \
            CONTAINERS_REGISTRIES_CONF=$DIR/registries.conf \
            launch "$DIR/podman.log" bash -c \
            "$(declare -f run_restarting_after_panic); run_restarting_after_panic \"\$@\"" \
            podman-service "$DIR/podman.pid" nsenter --mount="$EXEC/view/mnt" \
            podman --runroot "$EXEC/root" system service -t 0 "unix://$DIR/podman.sock"
        pid=$LAUNCHED_PID
    fi
    for ((n = 0; n < 600; n++)); do
        engine_answers "$DIR/podman.sock" && return
        alive "$pid" || break
        sleep 0.05
    done
    tail -n 20 "$DIR/podman.log" >&2
    die "failed to start Podman: see $DIR/podman.log"
}

image_podman() { load_image "$1"; }

# ---- stop ----------------------------------------------------------------------------------------

# stop_podman [--now]
stop_podman() {
    local pid
    pid=$(podman_pid)
    rm -f "$DIR/podman.pid"
    end_process "$pid" "${1:-}" 100
    rm -f "$DIR/podman.sock"
    [ "${1:-}" = --now ] || return 0
    # Kill conmon before the containers, or it would record their exits, unlike in a power cut.
    for pid in $(mount_namespace_pids); do
        kill -9 "$pid" 2>/dev/null || true
        wait_gone "$pid" 50 || die "process $pid of the engine in $DIR did not exit after SIGKILL"
    done
    kill_podman_containers
    unmount_leftovers
    delete_podman_rules
    delete_podman_bridges
    # A power cut would clear this runtime state.
    rm -rf "$EXEC"
    mkdir -p "$EXEC"
}

# Kills the containers and removes their cgroups. Once conmon is dead, a container's processes can
# only be found through its cgroup, which is named after the container ID.
kill_podman_containers() {
    local dir cgroup pid
    for dir in "$DIR"/podman/overlay-containers/*/; do
        for cgroup in /sys/fs/cgroup/{,*/}libpod_parent/libpod-"$(basename "$dir")"; do
            while read -r pid; do
                kill -9 "$pid" 2>/dev/null || true
                wait_gone "$pid" 50 || true
            done < <(find "$cgroup" -name cgroup.procs -exec cat {} + 2>/dev/null)
            # Remove child cgroups first. Tests check that no cgroup is left behind.
            find "$cgroup" -depth -type d -exec rmdir {} + 2>/dev/null || true
        done
    done
}

# list_rules TABLE PATTERN : prints the matching rules in `iptables -S` format.
list_rules() { iptables -w -t "$1" -S 2>/dev/null | sed -n '/^-A /p' | grep -e "$2" || true; }

# delete_rules TABLE PATTERN
delete_rules() {
    list_rules "$1" "$2" | while read -r rule; do
        # xargs removes the shell quoting.
        printf '%s\n' "${rule/#-A/-D}" | xargs iptables -w -t "$1" || true
    done
}

# Deletes netavark's iptables rules for this engine's subnet, the chains of its networks, and the
# jumps to those chains. Chain names depend only on the network name, so a chain that another engine
# still uses is kept.
delete_podman_rules() {
    local chain
    delete_rules filter " 10\.$NET\.[0-9]"
    for chain in $(list_rules nat " 10\.$NET\.[0-9]" \
        | sed -n 's/^-A \(NETAVARK-[^ ]*\) .*/\1/p' | sort -u); do
        delete_rules nat "^-A .* 10\.$NET\.[0-9].* -j $chain\$"
        delete_rules nat "^-A $chain .* 10\.$NET\.[0-9]"
        if [ -n "$(list_rules nat "^-A $chain .* 10\.[0-9]*\.")" ]; then continue; fi
        delete_rules nat "^-A .* -j $chain\$"
        iptables -w -t nat -F "$chain"
        iptables -w -t nat -X "$chain"
    done
}

# Deletes the bridge of the default network and those named by write_netavark_wrapper.
delete_podman_bridges() {
    local link name
    for link in /sys/class/net/bargee-"$NET"{,-*}; do
        [ -d "$link/bridge" ] || continue
        name=${link##*/}
        delete_rules filter " -[io] $name "
        ip link delete "$name"
    done
}
