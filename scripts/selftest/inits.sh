# shellcheck shell=bash
# Installs a release build under real init systems, each as PID 1 of a guest in its own namespaces.
# Sourced by scripts/selftest.sh. BARGEE_BIN names the binary, which must be static.
# shellcheck disable=SC2016 # the guest's shell expands the commands

# shellcheck source=scripts/testbed/rootfs.sh
. "$TOP/scripts/testbed/rootfs.sh"
# shellcheck source=scripts/testbed/container.sh
. "$TOP/scripts/testbed/container.sh"

BARGEE_BIN=${BARGEE_BIN:-$TOP/target/dist/bargee-$(uname -m)}
# Caches one root file system for each init system other than systemd.
INIT_ROOTS=${CARGO_TARGET_DIR:-$TOP/target}/init-roots

# ---- guests without systemd ----------------------------------------------------------------------

# make_debian_root NAME PACKAGE... : builds Debian 13 with these packages, unless it is cached.
make_debian_root() {
    local BED=$INIT_ROOTS/$1
    [ "$(cat "$BED/packages" 2>/dev/null)" != "${*:2}" ] || return 0
    need_commands debootstrap=debootstrap
    rm -rf --one-file-system "$BED"
    mkdir -p "$BED"
    debootstrap --variant=minbase trixie "$BED/root" "$(debian_mirror)" \
        && in_root "apt-get install -y --no-install-recommends ${*:2}; apt-get clean" \
        && echo "${*:2}" >"$BED/packages"
}

# Builds a root file system with nothing but busybox, and boot scripts in Buildroot's layout.
make_busybox_root() {
    local root=$INIT_ROOTS/busybox/root
    rm -rf --one-file-system "$root"
    mkdir -p "$root"/{bin,sbin,usr/bin,usr/sbin,etc/init.d,dev,proc,sys,mnt,run,tmp,root,var/log}
    cp "$(scripts/engines.sh busybox)" "$root/bin/busybox"
    chroot "$root" /bin/busybox sh -c 'for name in $(/bin/busybox --list-full); do
        [ -e /$name ] || /bin/busybox ln -s /bin/busybox /$name; done'
    echo 'root:x:0:0::/root:/bin/sh' >"$root/etc/passwd"
    printf '%s\n' ::sysinit:/etc/init.d/rcS ::shutdown:/etc/init.d/rcK >"$root/etc/inittab"
    printf '#!/bin/sh\nfor file in /etc/init.d/S??*; do $file %s; done\n' start \
        | install /dev/stdin "$root/etc/init.d/rcS"
    printf '#!/bin/sh\nfor file in /etc/init.d/S??*; do $file %s; done\n' stop \
        | install /dev/stdin "$root/etc/init.d/rcK"
}

# enter_guest ROOT DIR : runs as PID 1 of new namespaces, and becomes the guest's init.
enter_guest() {
    local root=$2/root
    mount -t overlay overlay -o "lowerdir=$1,upperdir=$2/upper,workdir=$2/work" "$root"
    mount_kernel_file_systems "$root"
    umount "$root/sys/fs/cgroup"
    mount -t tmpfs -o mode=755 run "$root/run"
    ln -s /var/log/console "$root/dev/console"
    : >"$root/var/log/console"
    # Without the other capabilities, the guest's boot scripts cannot change the host's clock, swap
    # or mounts. In a PID namespace, a reboot only ends the namespace.
    exec setpriv --bounding-set \
        -all,+chown,+dac_override,+fowner,+kill,+setuid,+setgid,+sys_chroot,+sys_boot,+net_admin \
        env -i container=lxc "$(command -v chroot)" "$root" /sbin/init
}

# Boots the guest INIT, and waits for the end of its boot scripts.
boot() {
    local dir=$WORK/$INIT
    mkdir -p "$dir"/{upper,work,root}
    setsid unshare --mount --pid --net --uts --ipc --kill-child bash -ec \
        "$(declare -f enter_guest mount_kernel_file_systems); enter_guest \"\$@\"" \
        guest "$INIT_ROOTS/$INIT/root" "$dir" </dev/null >>"$dir/console.log" 2>&1 &
    echo $! >"$dir/pid"
    disown
    WAIT_S=60 eventually guest "$BOOTED"
}

# guest COMMAND : runs a shell command in the guest INIT.
guest() {
    local init
    if [ "$INIT" = systemd ]; then
        scripts/testbed.sh exec "$WORK/systemd" "$1"
        return
    fi
    init=$(pgrep --parent "$(cat "$WORK/$INIT/pid")") || return
    # Until PID 1 is init, its root directory is still the host's.
    [ "$(cat "/proc/$init/comm")" = init ] || return
    nsenter --target "$init" --mount --pid --net --uts --ipc --root --wd \
        env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin sh -c "$1"
}

power_off() { guest poweroff || true; wait_gone "$(cat "$WORK/$INIT/pid")" 600; }

# Ends the guests that a failed or interrupted run has left.
remove_guests() {
    local file
    for file in "$WORK"/{sysvinit,openrc,busybox}/pid; do
        [ -e "$file" ] || continue
        ! runs_with "$(cat "$file")" "${file%/pid}" || kill -9 "$(cat "$file")" || true
    done
    [ ! -e "$WORK/systemd/kind" ] || scripts/testbed.sh remove "$WORK/systemd"
}

# ---- tests for every init system -----------------------------------------------------------------

INSTALL='/root/scripts/install.sh --binary /root/bargee'
# Prints the PID of the agent. `pidof` would also match an init script named bargee.
PRINT_AGENT='for dir in /proc/[0-9]*; do
    [ "$(tr "\0" " " <$dir/cmdline)" != "/usr/local/bin/bargee agent " ] || echo ${dir#/proc/}
    done 2>/dev/null | grep .'

copy_installer() {
    tar -c scripts/install.sh scripts/service | guest 'tar -C /root -x' \
        && guest 'cat >/root/bargee' <"$BARGEE_BIN"
}

# No guest runs an engine at this point, so this also shows that the agent is ready without one.
installs() { guest "$INSTALL && bargee status" | grep -F "Installed bargee ($DETECTED)"; }

# runs_other_than PID : succeeds if exactly one agent runs, answers, and does not have this PID.
runs_other_than() {
    local pid
    pid=$(guest "$PRINT_AGENT") && [[ $pid =~ ^[0-9]+$ && $pid != "$1" ]] && guest 'bargee status'
}

restarts_after_sigkill() {
    local pid
    pid=$(guest "$PRINT_AGENT") && guest "kill -9 $pid" \
        && WAIT_S=30 eventually runs_other_than "$pid"
}

reinstall_restarts() {
    local pid
    pid=$(guest "$PRINT_AGENT") && installs && runs_other_than "$pid"
}

reads_defaults_and_reloads() {
    guest "mkdir -p /etc/default; echo BARGEE_LOG_FILE=/var/log/agent.log >/etc/default/bargee" \
        && installs && guest "$RELOAD" && eventually guest 'grep -i reload /var/log/agent.log'
}

stops_at_shutdown_and_starts_at_boot() {
    guest ': >/var/log/agent.log' || return
    if [ "$INIT" = systemd ]; then
        scripts/testbed.sh stop "$WORK/systemd" && scripts/testbed.sh start "$WORK/systemd"
    else
        power_off && boot
    fi && guest 'grep "received signal 15" /var/log/agent.log' \
        && WAIT_S=30 eventually runs_other_than 0
}

install_fails_with_bad_configuration() {
    local pid
    pid=$(guest "$PRINT_AGENT") && guest 'echo "api: {group: nonsense}" >/etc/bargee/config.yaml' \
        && exits_with 1 guest "timeout 60 $INSTALL" && [ "$(guest "$PRINT_AGENT")" = "$pid" ] \
        && guest 'rm /etc/bargee/config.yaml' && installs
}

# Prints the agent's effective engine restart command.
PRINT_RECOVERY='bargee config show | grep engineRecovery.command'

keeps_users_engine_restart_command() {
    guest "$PRINT_RECOVERY | grep docker" \
        && guest 'echo "engineRecovery: {command: [/bin/own]}" >/etc/bargee/config.yaml' \
        && installs && guest "$PRINT_RECOVERY | grep /bin/own && rm /etc/bargee/config.yaml" \
        && installs
}

uninstalls() {
    guest "$INSTALL --uninstall --purge" && exits_with 1 guest "$PRINT_AGENT" \
        && exits_with 1 guest 'find /etc /usr/local -name "*bargee*" | grep .'
}

# Tests the booted guest INIT. DETECTED is the installer's name for it, and RELOAD its command.
test_installed_service() {
    check "$INIT: copy the installer" copy_installer
    check "$INIT: the agent is ready when the installer returns" installs
    [ "$INIT" = systemd ] || check "$INIT: other users cannot read the log" \
        guest 'ls -l /var/log/bargee.log | grep "^-rw-r-----"'
    check "$INIT: a killed agent is restarted" restarts_after_sigkill
    check "$INIT: reinstalling restarts the agent" reinstall_restarts
    check "$INIT: /etc/default/bargee and reload" reads_defaults_and_reloads
    check "$INIT: reboot" stops_at_shutdown_and_starts_at_boot
    check "$INIT: the installer fails if the agent does" install_fails_with_bad_configuration
    check "$INIT: the user's engine restart command is kept" keeps_users_engine_restart_command
    check "$INIT: uninstall" uninstalls
}

# test_guest COMMAND... : builds the guest INIT with COMMAND and tests it. BOOTED is a command that
# succeeds in the guest once it has booted.
test_guest() {
    check "$INIT: build the root file system" "$@"
    check "$INIT: boot" boot
    test_installed_service
    check "$INIT: power off" power_off
}

test_sysvinit() {
    INIT=sysvinit DETECTED=sysv RELOAD='service bargee reload' \
        BOOTED='[ "$(runlevel)" = "N 2" ] && ! pgrep -x rc' \
        test_guest make_debian_root sysvinit sysvinit-core procps
}

test_openrc() {
    INIT=openrc DETECTED=openrc RELOAD='rc-service bargee reload' \
        BOOTED='grep -x default /run/openrc/softlevel && ! pgrep -x openrc' \
        test_guest make_debian_root openrc sysvinit-core openrc procps
}

test_busybox() {
    INIT=busybox DETECTED=sysv RELOAD='/etc/init.d/bargee reload' BOOTED='! pidof rcS' \
        test_guest make_busybox_root
}

# ---- systemd and its watchdog --------------------------------------------------------------------

# install_with_watchdog VARIABLE=VALUE... : installs the agent with a short watchdog timeout.
install_with_watchdog() {
    guest "mkdir -p /run/systemd/system/bargee.service.d
        printf '[Service]\nWatchdogSec=4\n' >/run/systemd/system/bargee.service.d/test.conf
        printf '%s\n' $* >/etc/default/bargee; $INSTALL"
}

# outlives_watchdog VARIABLE=VALUE... : expects no restart within twice the watchdog's timeout.
outlives_watchdog() {
    local pid
    install_with_watchdog "$@" && pid=$(guest "$PRINT_AGENT") && sleep 8 \
        && [ "$(guest "$PRINT_AGENT")" = "$pid" ]
}

deploy_with_drain_policy() {
    install_with_watchdog BARGEE_SHUTDOWN_POLICY=drain && guest 'bargee deploy --wait -f - <<END
apiVersion: bargee/v1
kind: Workload
metadata: {name: ignores-sigterm}
spec: {image: "localtest/busybox:1", command: [sleep, "1000"], stop: {grace: 8s}}
END'
}

# The first installation changes the policy and the socket, so the settings no longer describe the
# running agent. The second one restores them.
reinstall_does_not_drain() {
    local pid
    pid=$(guest 'pidof sleep') && install_with_watchdog BARGEE_API_SOCKET=/run/bargee/other.sock \
        && install_with_watchdog BARGEE_SHUTDOWN_POLICY=drain && guest "kill -0 $pid"
}

# A dependent unit delays the restart until the installer has been interrupted.
interrupted_reinstall_does_not_drain() {
    local agent pid
    agent=$(guest "$PRINT_AGENT") && pid=$(guest 'pidof sleep') \
        && guest "systemd-run -p After=bargee.service -p Requires=bargee.service -p Type=oneshot \
                -p RemainAfterExit=yes -p 'ExecStop=/bin/sh -c \"until [ -e /run/go ]; do :; done\"' true
            timeout 60 $INSTALL &
            until systemctl list-jobs | grep bargee || [ -z \"\$(jobs -r)\" ]; do :; done
            kill \$!; wait; touch /run/go" \
        && WAIT_S=60 eventually runs_other_than "$agent" && guest "kill -0 $pid"
}

drain_outlives_watchdog() {
    # An expired upgrade marker must not prevent the drain.
    guest 'touch -d "6 minutes ago" /run/bargee-upgrade' || return
    guest 'SECONDS=0; systemctl stop bargee && [ $SECONDS -ge 7 ] && [ -z "$(docker ps -q)" ] \
        && systemctl show -p Result bargee | grep -x Result=success'
}

# A signal would stop all of the agent's threads. A threaded cgroup can freeze just one.
restarts_when_monitor_is_stuck() {
    local pid
    install_with_watchdog && pid=$(guest "$PRINT_AGENT") \
        && guest "cd /sys/fs/cgroup/system.slice/bargee.service && mkdir stuck \
            && echo threaded >stuck/cgroup.type && echo 1 >stuck/cgroup.freeze \
            && grep -lx monitor /proc/$pid/task/*/comm | cut -d / -f 5 >stuck/cgroup.threads" \
        && WAIT_S=150 eventually runs_other_than "$pid" \
        && guest 'journalctl -b -u bargee | grep -F "the monitor thread has been stuck"'
}

installer_reads_variables_as_systemd_does() {
    guest 'cat >/etc/default/bargee' <<'END' || return
# T0=comment
; T0=comment
export T0=ignored
 T1 = a b $(touch /executed) "c" it's\ \$
T2="a$(touch /executed) `b` $c \$ \" \\ \n it's" # not a comment
T3=a,\
b
T4='a \ "b"
c' "d\
e"
T5=
END
    guest '. /root/scripts/service/functions.sh
        print="set | grep ^T[0-9]= | sort"
        systemd-run --wait -p EnvironmentFile=/etc/default/bargee bash -c "$print >/run/expected"
        with_settings bash -c "$print" | diff /run/expected - && grep T5 /run/expected \
            && rm /etc/default/bargee && test ! -e /executed'
}

# Without its iptables chains, Docker can publish no port until it is restarted.
restarts_broken_docker() {
    local pid
    pid=$(guest "$PRINT_AGENT") && guest 'iptables -t nat -F && iptables -t nat -X DOCKER' \
        && guest 'bargee deploy --wait -f - <<END
apiVersion: bargee/v1
kind: Workload
metadata: {name: published}
spec: {image: "localtest/busybox:1", command: [sleep, "2000"], ports: ["8080:80"]}
END' && guest 'journalctl -b -u bargee | grep -F "engineRecovery.command succeeded"' \
        && [ "$(guest "$PRINT_AGENT")" = "$pid" ]
}

test_systemd() {
    local INIT=systemd DETECTED=systemd RELOAD='systemctl reload bargee'
    check "systemd: boot" scripts/testbed.sh create "$WORK/systemd" container
    test_installed_service
    check "systemd: the installer reads variables as systemd does" \
        installer_reads_variables_as_systemd_does
    check "systemd: an unreachable engine does not trip the watchdog" outlives_watchdog
    check "systemd: a coordinator without its store does not trip the watchdog" outlives_watchdog \
        BARGEE_CLUSTER_ROLES=coordinator BARGEE_CLUSTER_STORE=etcd://127.0.0.1:1
    check "systemd: start Docker" scripts/testbed.sh engine "$WORK/systemd" docker
    check "systemd: deploy with shutdown.policy drain" deploy_with_drain_policy
    check "systemd: reinstalling does not drain" reinstall_does_not_drain
    check "systemd: an interrupted installer does not drain" interrupted_reinstall_does_not_drain
    check "systemd: a long drain does not trip the watchdog" drain_outlives_watchdog
    check "systemd: a stuck monitor thread trips the watchdog" restarts_when_monitor_is_stuck
    check "systemd: the agent restarts a broken Docker and outlives it" restarts_broken_docker
    check "systemd: power off" scripts/testbed.sh remove "$WORK/systemd"
}
