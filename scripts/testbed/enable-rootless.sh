#!/usr/bin/env bash
# Runs in a test bed guest: creates an unprivileged user, sets up a rootless engine for that user as
# the engine's documentation says, and loads the test image. Changes none of bargee's settings.
#
#   enable-rootless.sh USER docker|podman
set -euo pipefail

USER=$1
as_user() { runuser --login "$USER" --command "$1"; }

# The ID differs from 1000, so that tests can tell it from the usual user of an image.
useradd --create-home --uid 1500 --shell /bin/bash "$USER"
systemctl start systemd-logind
loginctl enable-linger "$USER"
systemctl start user@1500

case $2 in
    docker)
        # The setup tool expects the CLI in its own directory. Guests have no outside to NAT to.
        ln -s /usr/share/docker.io/contrib/dockerd-rootless*.sh /usr/bin/docker /usr/local/bin
        # shellcheck disable=SC2016 # expanded by the user's shell
        as_user 'PATH=$PATH:/usr/sbin dockerd-rootless-setuptool.sh install --skip-iptables'
        ;;
    podman)
        # A `container` guest has no cgroup controllers.
        ! systemd-detect-virt --quiet --container \
            || printf '[containers]\npids_limit = 0\n' >/etc/containers/containers.conf
        as_user 'systemctl --user enable --quiet --now podman.socket'
        ;;
    *)
        echo "error: unknown rootless engine '$2': expected docker or podman" >&2
        exit 2
        ;;
esac >/dev/null
as_user "$2 load --quiet" <busybox.tar >/dev/null
sync
