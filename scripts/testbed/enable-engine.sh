#!/usr/bin/env bash
# Runs in a test bed guest: enables Debian's units for an engine, loads the test image, and selects
# that engine in bargee's settings.
#
#   enable-engine.sh docker|podman|containerd
set -euo pipefail

# A `container` guest has no cgroup controllers and no AppArmor.
IN_CONTAINER=$(systemd-detect-virt --quiet --container && echo true || echo false)
IS_SID=$(grep -q sid /etc/debian_version && echo true || echo false)

configure_containerd() {
    local cri='[plugins."io.containerd.grpc.v1.cri"'
    mkdir -p /etc/cni/net.d
    cat >/etc/cni/net.d/10-pods.conflist <<'END'
{
  "cniVersion": "1.0.0",
  "name": "pods",
  "plugins": [
    {
      "type": "bridge", "bridge": "cni0", "isGateway": true, "ipMasq": true,
      "ipam": {
        "type": "host-local",
        "ranges": [[{"subnet": "10.88.0.0/16"}]],
        "routes": [{"dst": "0.0.0.0/0"}]
      }
    },
    {"type": "portmap", "capabilities": {"portMappings": true}}
  ]
}
END
    # Kubernetes recommends the systemd cgroup driver. scripts/engines.sh covers cgroupfs.
    cat >/etc/containerd/config.toml <<END
version = 2
$cri]
sandbox_image = "docker.io/localtest/pause:1"
restrict_oom_score_adj = $IN_CONTAINER
disable_apparmor = $IN_CONTAINER
disable_cgroup = $IN_CONTAINER
$cri.cni]
bin_dir = "/usr/lib/cni"
$cri.containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = {SystemdCgroup = true}
END
    # containerd 2 has no `disable_cgroup`, and gives each sandbox CPU shares, which need a cgroup
    # controller. Its shim runs runc in the directory with the container's configuration.
    if $IN_CONTAINER && $IS_SID; then
        install /dev/stdin /usr/local/sbin/runc <<'END'
#!/bin/sh
case " $* " in *' create '*) sed -i 's/"cpu":{"shares":2}/"cpu":{}/' config.json ;; esac
PATH=/usr/sbin:/usr/bin exec runc "$@"
END
    fi
}

case $1 in
    docker)
        # Cover the containerd image store, which is the default from Docker 29 on.
        if $IS_SID; then
            echo '{"features": {"containerd-snapshotter": true}}' >/etc/docker/daemon.json
        fi
        systemctl enable --quiet --now containerd docker.socket docker
        docker load --quiet --input busybox.tar
        ;;
    podman)
        ! $IN_CONTAINER || printf '[containers]\npids_limit = 0\n' >/etc/containers/containers.conf
        systemctl enable --quiet --now podman.socket
        podman load --quiet --input busybox.tar
        ;;
    containerd)
        configure_containerd
        systemctl enable --quiet --now containerd
        ctr -n k8s.io images import busybox.tar
        ctr -n k8s.io images import pause.tar
        ;;
    *)
        echo "error: unknown engine '$1': expected docker, podman or containerd" >&2
        exit 2
        ;;
esac >/dev/null
echo "BARGEE_ENGINE=$1" >>/etc/default/bargee
sync
