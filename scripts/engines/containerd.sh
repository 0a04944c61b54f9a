# shellcheck shell=bash
# A private containerd with the CRI plugin enabled. Sourced by scripts/engines.sh.
#
# Socket: DIR/containerd.sock (a symlink). PID file: DIR/exec/containerd/containerd.pid. Log:
# DIR/containerd.log. Pods use a dedicated bridge. `stop` stops only containerd and leaves the
# containers running; `stop --now` kills them too.

PAUSE_IMAGE=docker.io/localtest/pause:1

socket_of_containerd() { echo "$1/containerd.sock"; }
pid_file_of_containerd() { echo "$1/exec/containerd/containerd.pid"; }

need_containerd_packages() {
    # The CNI plugin `portmap` needs iptables to publish ports.
    need_commands containerd=containerd ctr=containerd runc=runc iptables=iptables ip=iproute2 \
        tini-static=tini
    need_packages containernetworking-plugins
}

# Configures the pod network. As with any CRI runtime, it has no DNS for container names.
write_cni_config() {
    mkdir -p "$DIR/cni"
    cat >"$DIR/cni/10-bargee.conflist" <<END
{
  "cniVersion": "1.0.0",
  "name": "bargee-$NET",
  "plugins": [
    {
      "type": "bridge", "bridge": "bargee-$NET", "isGateway": true,
      "ipam": {
        "type": "host-local", "dataDir": "$EXEC/cni",
        "ranges": [[{"subnet": "10.$NET.0.0/16"}]],
        "routes": [{"dst": "0.0.0.0/0"}]
      }
    },
    {"type": "portmap", "capabilities": {"portMappings": true}}
  ]
}
END
}

# restrict_oom_score_adj is set because the host may not permit lowering OOM scores. The native
# snapshotter is used because overlayfs does not work on every file system that DIR may be on.
write_containerd_config() {
    local cri='[plugins."io.containerd.grpc.v1.cri"' dir=$EXEC/containerd
    mkdir -p "$dir"
    cat >"$dir/containerd.toml" <<END
version = 2
root = "$DIR/containerd"
state = "$dir/daemon"
[grpc]
address = "$dir/containerd.sock"
$cri]
sandbox_image = "$PAUSE_IMAGE"
restrict_oom_score_adj = true
netns_mounts_under_state_dir = true
$cri.containerd]
snapshotter = "native"
$cri.cni]
bin_dir = "/usr/lib/cni"
conf_dir = "$DIR/cni"
$cri.registry]
config_path = "$DIR/certs.d"
END
}

answers_containerd() {
    ctr -a "$1" --connect-timeout 5s plugins ls 2>/dev/null \
        | grep -q '^io.containerd.grpc.v1 *cri .* ok *$'
}

bring_up_containerd() {
    local n pid
    pid=$(containerd_pid "$EXEC")
    if [ -z "$pid" ]; then
        rm -f "$EXEC/containerd/containerd.sock"
        launch "$DIR/containerd.log" containerd --config "$EXEC/containerd/containerd.toml"
        pid=$LAUNCHED_PID
        echo "$pid" >"$EXEC/containerd/containerd.pid"
    fi
    for ((n = 0; n < 600; n++)); do
        answers_containerd "$EXEC/containerd/containerd.sock" && return 0
        alive "$pid" || return 1
        sleep 0.05
    done
    return 1
}

start_containerd() {
    write_cni_config
    write_containerd_config
    ln -sfn "$EXEC/containerd/containerd.sock" "$DIR/containerd.sock"
    bring_up_containerd || {
        tail -n 20 "$DIR/containerd.log" >&2
        die "failed to start containerd in $DIR: see $DIR/containerd.log"
    }
}

# Removes the cgroups that killed containers and sandboxes leave behind.
remove_pod_cgroups() {
    local dir
    for dir in "$DIR"/containerd/io.containerd.grpc.v1.cri/*/*; do
        rmdir "/sys/fs/cgroup/k8s.io/${dir##*/}" /sys/fs/cgroup/*/k8s.io/"${dir##*/}" \
            2>/dev/null || true
    done
}

# Removes the iptables rules for published ports that killed pods leave behind.
remove_port_rules() {
    local line chain
    iptables -w -t nat -S CNI-HOSTPORT-DNAT 2>/dev/null | grep -F "\"bargee-$NET\\\"" \
        | while read -r line; do
            chain=${line##* }
            # `iptables -S` prints rules with shell quoting, hence the eval.
            eval "iptables -w -t nat -D ${line#-A }"
            iptables -w -t nat -F "$chain" && iptables -w -t nat -X "$chain"
        done || true
}

# stop_containerd [--now]
stop_containerd() {
    end_process "$(containerd_pid "$EXEC")" "${1:-}" 100
    rm -f "$EXEC/containerd/containerd.pid"
    [ "${1:-}" = --now ] || return 0
    kill_shims
    remove_port_rules
    unmount_leftovers
    remove_pod_cgroups
    # A reboot would clear this runtime state.
    rm -rf "$EXEC/containerd/daemon" "$EXEC/cni"
    ip link delete "bargee-$NET" 2>/dev/null || true
}

# image_containerd SOCKET : imports the test image and a pause image for pod sandboxes.
image_containerd() {
    local dir name
    local -A commands=([$IMAGE]='["/bin/sh"]' [$PAUSE_IMAGE]='["/bin/sleep","2147483647"]')
    for name in "$IMAGE" "$PAUSE_IMAGE"; do
        if ctr -a "$1" -n k8s.io images ls -q | grep -qxF -e "$name"; then continue; fi
        dir=$(mktemp -d)
        make_image "$dir" "$name" "${commands[$name]}"
        ctr -a "$1" -n k8s.io images import --snapshotter native "$dir/image.tar" >/dev/null \
            || die "failed to import image $name into containerd"
        rm -rf "$dir"
    done
}
