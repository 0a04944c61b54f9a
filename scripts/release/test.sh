#!/usr/bin/env bash
# Tests the x86_64 release: that it is reproducible, that lintian accepts it, and the life cycle of
# the Debian package in the systemd test bed. Run it as root. It compiles nothing.
#
#   scripts/release/test.sh DIR [docker|podman|containerd]...     default: all engines
#
# DIR holds the files to package, as for `scripts/release.sh --from`.
# shellcheck disable=SC2016 # the guest's shell expands the quoted commands
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/../lib.sh"

[ $# -gt 0 ] || die "usage: scripts/release/test.sh DIR [ENGINE]..."
FROM=$(realpath -e -- "$1")
shift
[ $# -gt 0 ] || set -- docker podman containerd
cd "$TOP"

PASSED=0
WORK=$(mktemp -d "${TMPDIR:-/tmp}/bargee-release.XXXXXX")
# scripts/test.sh removes the guests that have this prefix.
GUEST=${TMPDIR:-/tmp}/bargee-guest-release-$$
DROP_IN=/etc/systemd/system/bargee.service.d/podman.conf

remove_guest() { [ ! -e "$GUEST/kind" ] || scripts/testbed.sh remove "$GUEST"; }

# Each test builds on the previous one, so the first failure ends the run.
finish() {
    local failed=$(($? != 0))
    remove_guest
    rm -rf "$WORK"
    echo "$PASSED passed, $failed failed"
}
trap finish EXIT
trap 'exit 143' INT TERM HUP

# check FUNCTION : runs one test. Any failing command in it fails the test.
check() {
    say "$1 ${ENGINE:-}"
    "$1"
    PASSED=$((PASSED + 1))
}

guest() {
    scripts/testbed.sh exec "$GUEST" "set -eo pipefail; $1" || die "failed in the guest: $1"
}

apt_in_guest() { guest "DEBIAN_FRONTEND=noninteractive apt-get -qq -o Dpkg::Use-Pty=0 $*"; }

# assert_same WHAT EXPECTED ACTUAL
assert_same() { [ "$2" = "$3" ] || die "$1: expected '$2', but found '$3'"; }

agent_pid() { guest 'systemctl show --property MainPID --value bargee'; }
workload_pids() { guest 'pgrep -fx "sleep 4242[12]"'; }
container_ids() { guest 'bargee ps -o json' | jq -e '.. | .containerId? // empty'; }
containers() { container_ids && workload_pids; }

wait_until_running() {
    guest 'until [ "$(bargee ps 2>&1 | grep -cw Running)" = 2 ]; do
        [ $SECONDS -lt 120 ] || exit 1; sleep 0.2; done'
}

# ---- the files -----------------------------------------------------------------------------------

release_is_reproducible() {
    scripts/release.sh --from "$FROM" --to "$WORK/a" x86_64
    (umask 077 && cp -r "$FROM" "$WORK/copy" \
        && TZ=Asia/Tokyo scripts/release.sh --from "$WORK/copy" --to "$WORK/b" x86_64)
    cmp "$WORK"/{a,b}/SHA256SUMS
    (cd "$WORK/a" && sha256sum --quiet --check SHA256SUMS)
}

package_passes_linters() {
    shellcheck -x scripts/release/debian/{pre,post}{inst,rm}
    local options=(--allow-root --fail-on "error,warning")
    [ -d "$FROM/share/man" ] || options+=(--suppress-tags no-manual-page)
    lintian "${options[@]}" "$WORK"/a/*.deb
}

# Writes 1.deb, and the same package with a higher version as 2.deb.
prepare_guest_files() {
    mkdir "$WORK/files"
    cp "$WORK"/a/*.deb "$WORK/files/1.deb"
    dpkg-deb --raw-extract "$WORK/files/1.deb" "$WORK/next"
    sed -i '/^Version:/s/$/.1/' "$WORK/next/DEBIAN/control"
    dpkg-deb -Znone --build "$WORK/next" "$WORK/files/2.deb" >/dev/null
    tar -C "$WORK/files" --one-top-level=tarball --strip-components=1 -xf "$WORK"/a/*.tar.gz
    cat >"$WORK/files/compose.yaml" <<'END'
name: shop
services:
  db:
    image: localtest/busybox:1
    command: sh -c 'echo boot >>/data/boots; exec sleep 42421'
    volumes: ["data:/data"]
    stop_grace_period: 1s
    restart: always
  web:
    image: localtest/busybox:1
    command: sleep 42422
    depends_on: [db]
    stop_grace_period: 1s
    restart: always
volumes:
  data:
END
}

# ---- the life cycle ------------------------------------------------------------------------------

create_guest() {
    scripts/testbed.sh create "$GUEST" container
    scripts/testbed.sh engine "$GUEST" "$ENGINE"
    scripts/testbed.sh copy "$GUEST" "$WORK/files" /srv
    # This file keeps packages from starting services. A real device does not have it.
    guest 'rm /usr/sbin/policy-rc.d'
}

installer_keeps_old_binary_if_new_one_does_not_run() {
    guest '/srv/tarball/install.sh
        for size in 0 1M; do
            head -c $size /usr/local/bin/bargee >truncated
            if /srv/tarball/install.sh --binary truncated; then exit 1; fi
            cmp /srv/tarball/bargee-x86_64 /usr/local/bin/bargee
            test ! -e /usr/local/bin/bargee.new
        done'
}

package_refuses_to_install_over_tarball() {
    guest '/srv/tarball/install.sh; bargee status >/dev/null
        if dpkg -i /srv/1.deb 2>error; then exit 1; fi
        grep "install.sh --uninstall" error; /srv/tarball/install.sh --uninstall'
}

install_starts_agent() {
    apt_in_guest install /srv/1.deb
    guest 'bargee deploy -f /srv/compose.yaml --wait'
    guest 'bargee config show | grep "engineRecovery.command.*service.*docker"'
    if [ "$ENGINE" = podman ]; then guest "test -f $DROP_IN"; else guest "test ! -L $DROP_IN"; fi
}

workloads_start_after_reboot() {
    scripts/testbed.sh stop "$GUEST"
    scripts/testbed.sh start "$GUEST"
    wait_until_running
}

# restarts_only_agent APT_ARGS...
restarts_only_agent() {
    local agent before
    agent=$(agent_pid)
    before=$(containers)
    apt_in_guest "$@"
    [ "$(agent_pid)" != "$agent" ] || die "the agent was not restarted"
    # The deploy returns once the new agent has reconciled, and seen each container run.
    guest 'bargee deploy -f /srv/compose.yaml --wait'
    assert_same containers "$before" "$(containers)"
}

upgrade_restarts_no_container() {
    guest 'echo "# edited" >>/etc/init.d/bargee'
    restarts_only_agent install /srv/2.deb
    guest 'grep -qx "# edited" /etc/init.d/bargee'
}

upgrade_does_not_drain() {
    guest 'echo "shutdown: {policy: drain}" >/etc/bargee/config.yaml; systemctl restart bargee'
    wait_until_running
    # Only the file changes, so the agent that the upgrade stops still has the drain policy.
    guest ': >/etc/bargee/config.yaml'
    restarts_only_agent install --reinstall /srv/2.deb
}

failed_restart_fails_upgrade() {
    guest 'dir=/run/systemd/system/bargee.service.d; mkdir -p $dir
        printf "[Service]\nExecStartPre=false\n" >$dir/fail.conf
        if dpkg -i /srv/2.deb; then exit 1; fi
        rm -r $dir; dpkg --configure bargee; bargee status >/dev/null'
}

upgrade_reads_variables_as_systemd_does() {
    guest 'echo BARGEE_CONTROLLER_REBOOT_COMMAND=[\"echo\",\"reboot\"] >>/etc/default/bargee
        echo "NOTE=never touch /srv/executed" >>/etc/default/bargee
        dpkg -i /srv/2.deb; test ! -e /srv/executed'
}

upgrade_fails_if_agent_does_not_start() {
    guest 'echo "api: {group: nonsense}" >/etc/bargee/config.yaml
        if dpkg -i /srv/2.deb; then exit 1; fi
        systemctl is-active --quiet bargee || exit 1
        : >/etc/bargee/config.yaml; dpkg --configure bargee; bargee status >/dev/null'
}

reinstall_adopts_containers() {
    local before
    wait_until_running
    before=$(containers)
    apt_in_guest remove bargee
    guest '! pgrep -x bargee'
    apt_in_guest install /srv/2.deb
    guest 'bargee deploy -f /srv/compose.yaml --wait'
    assert_same containers "$before" "$(containers)"
}

upgrade_works_without_init_script() {
    guest 'mv /etc/init.d/bargee /srv/init-script'
    apt_in_guest install --reinstall /srv/2.deb
    guest 'mv /srv/init-script /etc/init.d/bargee'
}

upgrade_leaves_service_disabled() {
    guest 'systemctl disable --quiet --now bargee'
    apt_in_guest install --reinstall /srv/2.deb
    guest '! systemctl is-enabled --quiet bargee && ! systemctl is-active --quiet bargee'
    guest 'systemctl enable --quiet --now bargee'
}

upgrade_leaves_masked_service_running() {
    guest 'agent=$(pgrep -fx "/usr/bin/bargee agent"); systemctl mask --quiet bargee
        dpkg -i /srv/2.deb; kill -0 $agent
        systemctl unmask --quiet bargee; systemctl restart bargee'
}

purge_leaves_tarball_installation_alone() {
    apt_in_guest remove bargee
    guest /srv/tarball/install.sh
    apt_in_guest purge bargee
    guest 'ls /etc/bargee/config.yaml /var/lib/bargee/bargee.db; systemctl is-enabled bargee'
    guest '/srv/tarball/install.sh --uninstall'
    apt_in_guest install /srv/2.deb
    guest 'systemctl is-enabled bargee'
    wait_until_running
}

purge_keeps_only_user_data() {
    local before left expected=/etc/bargee/manifests.d/notes
    [ "$ENGINE" != containerd ] || expected+=$(printf '\n/var/lib/bargee/%s' logs volumes)
    guest 'mkdir -p /etc/bargee/manifests.d; touch /etc/bargee/manifests.d/notes'
    before=$(workload_pids)
    apt_in_guest purge bargee
    assert_same "the workloads' PIDs" "$before" "$(workload_pids)"
    # The volume has one line from before the reboot and one from after it.
    assert_same "the volume" $'boot\nboot' \
        "$(guest 'cat /proc/$(pgrep -fx "sleep 42421")/root/data/boots')"
    left=$(guest 'find /etc /usr /var/lib/{dpkg,systemd} /var/log -path /etc/containers -prune \
            -o -path "*bargee*" ! -type d -print
        find /var/lib/bargee -mindepth 1 -maxdepth 1 | sort')
    assert_same "kept files" "$expected" "$left"
}

need_commands lintian=lintian shellcheck=shellcheck jq=jq
check release_is_reproducible
check package_passes_linters
prepare_guest_files
for ENGINE in "$@"; do
    create_guest
    check installer_keeps_old_binary_if_new_one_does_not_run
    check package_refuses_to_install_over_tarball
    check install_starts_agent
    check workloads_start_after_reboot
    check upgrade_restarts_no_container
    check upgrade_does_not_drain
    check failed_restart_fails_upgrade
    check upgrade_reads_variables_as_systemd_does
    check upgrade_fails_if_agent_does_not_start
    check reinstall_adopts_containers
    check upgrade_works_without_init_script
    check upgrade_leaves_service_disabled
    check upgrade_leaves_masked_service_running
    check purge_leaves_tarball_installation_alone
    check purge_keeps_only_user_data
    remove_guest
done
