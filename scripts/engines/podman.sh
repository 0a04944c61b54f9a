# shellcheck shell=bash
# A private Podman: its service, which answers on a socket, and what supervises its containers.
# Sourced by scripts/engines.sh.
#
# DIR/podman.sock, DIR/podman.pid and DIR/podman.log are those of the service. Its settings,
# DIR/containers.conf, are written at the first start and may be changed after that. Podman's
# containers outlive its service: `stop` ends the service only, `stop --now` all.

socket_of_podman() { echo "$1/podman.sock"; }
answers_podman() { engine_answers "$1"; }
pid_file_of_podman() { echo "$1/podman.pid"; }

need_podman_packages() {
    # netavark and aardvark-dns are no commands in the PATH, so they are asked for as packages,
    # and only beside Debian's Podman.
    need_commands podman=podman conmon=conmon runc=runc iptables=iptables ip=iproute2 curl=curl \
        catatonit=catatonit nsenter=util-linux
    if have_package podman; then need_packages netavark aardvark-dns; fi
}

# The live service of DIR, if any.
podman_pid() {
    local pid
    pid=$(cat "$DIR/podman.pid" 2>/dev/null) || return 0
    if runs_with "$pid" "unix://$DIR/podman.sock"; then echo "$pid"; fi
}

# ---- a view of its own ---------------------------------------------------------------------------

# Whatever its settings say, Podman keeps addresses and names of its networks in /run/containers,
# their namespaces in /run/netns, and runc what runs in /run/runc: two engines would mix theirs, and
# a killed one would leave its there. So each gets a view of the machine's files in which these are
# its own. The view outlives the service, as containers do, and when it ends, all that was mounted
# in it is gone.
make_view() {
    local folder
    mkdir -p "$EXEC"/{view,containers,netns,runc} /run/{containers,netns,runc}
    if nsenter --mount="$EXEC/view/mnt" true 2>/dev/null; then return; fi
    # A view can be kept only where mounts are not shared.
    mountpoint -q "$EXEC/view" || mount --bind "$EXEC/view" "$EXEC/view"
    mount --make-private "$EXEC/view"
    touch "$EXEC/view/mnt"
    # What is mounted on the machine later is seen in the view as well.
    unshare --mount="$EXEC/view/mnt" --propagation slave true
    for folder in containers netns runc; do
        nsenter --mount="$EXEC/view/mnt" mount --bind "$EXEC/$folder" "/run/$folder"
    done
}

# All processes that see it: the service, the monitors of containers, the name server. The
# containers have views of their own.
view_pids() {
    local view process
    view=$(nsenter --mount="$EXEC/view/mnt" readlink /proc/self/ns/mnt 2>/dev/null) || return 0
    for process in /proc/[0-9]*; do
        [ "$(readlink "$process/ns/mnt" 2>/dev/null)" != "$view" ] || echo "${process#/proc/}"
    done
}

# ---- settings ------------------------------------------------------------------------------------

# Where Podman looks for netavark and aardvark-dns by default.
PODMAN_HELPER_DIRS=(/usr/local/libexec/podman /usr/local/lib/podman /usr/libexec/podman /usr/lib/podman)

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
    # nofile, nproc: this Podman takes soft for hard and hard for soft. runc: crun refuses machines
    # that have both versions of control groups. lock_type: the other kind is shared by all.
    # network: the default would be everybody's podman0.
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
    # Registries of tests speak plain HTTP. What is not listed here, `localhost`, needs another way.
    printf '%s\n' 'unqualified-search-registries = []' '[[registry]]' 'location = "127.0.0.1"' \
        'insecure = true' >"$DIR/registries.conf"
}

# ---- start ---------------------------------------------------------------------------------------

start_podman() {
    local pid n
    [ -e "$DIR/containers.conf" ] || write_podman_settings
    make_view
    pid=$(podman_pid)
    if [ -z "$pid" ]; then
        rm -f "$DIR/podman.sock"
        CONTAINERS_CONF=$DIR/containers.conf CONTAINERS_STORAGE_CONF=$DIR/storage.conf \
            CONTAINERS_REGISTRIES_CONF=$DIR/registries.conf \
            launch "$DIR/podman.log" nsenter --mount="$EXEC/view/mnt" \
            podman --runroot "$EXEC/root" system service -t 0 "unix://$DIR/podman.sock"
        pid=$LAUNCHED
        echo "$pid" >"$DIR/podman.pid"
    fi
    for ((n = 0; n < 600; n++)); do
        engine_answers "$DIR/podman.sock" && return
        alive "$pid" || break
        sleep 0.05
    done
    tail -n 20 "$DIR/podman.log" >&2
    die "the engine does not start: see $DIR/podman.log"
}

image_podman() { load_image "$1"; }

# ---- stop ----------------------------------------------------------------------------------------

# stop_podman [--now]
stop_podman() {
    local pid
    end_process "$(podman_pid)" "${1:-}" 100
    rm -f "$DIR/podman.pid" "$DIR/podman.sock"
    [ "${1:-}" = --now ] || return 0
    # Containers go last: a monitor that saw its container end would write that down.
    for pid in $(view_pids); do
        kill -9 "$pid" 2>/dev/null || true
        wait_gone "$pid" 50 || die "process $pid of the engine in $DIR does not end"
    done
    kill_podman_containers
    unmount_leftovers
    forget_podman_rules
    delete_podman_bridges
    # This is in memory only, and would be gone after a power cut.
    rm -rf "$EXEC"
    mkdir -p "$EXEC"
}

# A container whose monitor was killed has no parent of ours, but its control group has its id.
kill_podman_containers() {
    local folder group pid
    for folder in "$DIR"/podman/overlay-containers/*/; do
        for group in /sys/fs/cgroup/{,*/}libpod_parent/libpod-"$(basename "$folder")"; do
            while read -r pid; do
                kill -9 "$pid" 2>/dev/null || true
                wait_gone "$pid" 50 || true
            done < <(find "$group" -name cgroup.procs -exec cat {} + 2>/dev/null)
            # From the inside out; a group that is not empty yet would be found by a test.
            find "$group" -depth -type d -exec rmdir {} + 2>/dev/null || true
        done
    done
}

# rules TABLE PATTERN : those that match, as `iptables -S` prints them.
rules() { iptables -w -t "$1" -S 2>/dev/null | sed -n '/^-A /p' | grep -e "$2" || true; }

# delete_rules TABLE PATTERN
delete_rules() {
    rules "$1" "$2" | while read -r rule; do
        # xargs takes the quotes off, as a shell would.
        printf '%s\n' "${rule/#-A/-D}" | xargs iptables -w -t "$1" || true
    done
}

# netavark's rules for this engine's addresses, the chains of its networks, and what leads there.
# Chains that another engine uses stay: they are named after the network's name alone.
forget_podman_rules() {
    local chain
    delete_rules filter " 10\.$NET\.[0-9]"
    for chain in $(rules nat " 10\.$NET\.[0-9]" | sed -n 's/^-A \(NETAVARK-[^ ]*\) .*/\1/p' | sort -u); do
        delete_rules nat "^-A .* 10\.$NET\.[0-9].* -j $chain\$"
        delete_rules nat "^-A $chain .* 10\.$NET\.[0-9]"
        if [ -n "$(rules nat "^-A $chain .* 10\.[0-9]*\.")" ]; then continue; fi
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
