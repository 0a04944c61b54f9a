#!/bin/sh
# Installs or uninstalls bargee on this device. Requires only a POSIX shell and busybox.
#
#   install.sh [--binary FILE] [--init systemd|openrc|procd|sysv] [--root DIR] [--no-start]
#   install.sh --uninstall [--purge] [--root DIR]
#   install.sh --user [--binary FILE] [--no-start]
#   install.sh --user --uninstall [--purge]
#
# FILE defaults to bargee-ARCH next to this script, then to target/dist/bargee-ARCH. It is verified
# against FILE.sha256 if that exists. --root DIR installs under DIR and starts nothing, which is
# useful for OS images and tests. The init system is detected; `sysv` includes busybox init. Unless
# --no-start or --root is given, the script returns once the agent serves its API.
#
# --user installs a systemd user service in the home directory, for rootless Docker or Podman.
#
# Reinstalling replaces the binary and restarts the agent while the workloads keep running.
# --uninstall keeps the configuration, data and containers; --purge also deletes configuration and
# data.
set -eu
umask 022

HERE=$(cd "$(dirname "$0")" && pwd)
ROOT=
BINARY=
INIT=
ACTION=install
START=yes
PURGE=
FOR_USER=
SNAP_DOCKER=snap.docker.dockerd.service
DROP_INS=/etc/systemd/system/bargee.service.d
# The data directory on OpenWrt, where /var is in memory.
OPENWRT_DATA_DIR=/opt/bargee
# Long enough for the agent to recover a damaged database on a slow device.
START_SECONDS=300

die() {
    echo "error: $*" >&2
    exit 1
}

have() { command -v "$1" >/dev/null 2>&1; }

parse_arguments() {
    while [ $# -gt 0 ]; do
        case $1 in
            --binary | --init | --root)
                # An empty --root, as from an unset variable, would select the running system.
                [ -n "${2:-}" ] || die "$1 requires a value"
                case $1 in
                    --binary) BINARY=$2 ;;
                    --init) INIT=$2 ;;
                    --root) ROOT=$2 ;;
                esac
                shift
                ;;
            --user) FOR_USER=yes ;;
            --no-start) START= ;;
            --uninstall) ACTION=uninstall ;;
            --purge) PURGE=yes ;;
            *)
                sed -n '2,/^set /{/^set /d;s/^# \{0,1\}//;p;}' "$0" >&2
                exit 2
                ;;
        esac
        shift
    done
    case $INIT in
        '' | systemd | openrc | procd | sysv) ;;
        *) die "--init must be systemd, openrc, procd or sysv, not '$INIT'" ;;
    esac
    [ -z "$PURGE" ] || [ "$ACTION" = uninstall ] || die "--purge requires --uninstall"
    [ -z "$FOR_USER" ] || [ -z "$ROOT$INIT" ] || die "--user cannot be used with --root or --init"
    # A service installed under --root cannot be started.
    [ -z "$ROOT" ] || START=
}

# Fails if a directory that this script changes is outside of --root. An absolute symlink in an OS
# image would otherwise lead to the files of this machine.
check_root() {
    mkdir -p "$ROOT"
    real_root=$(readlink -f "$ROOT")
    [ "$real_root" != / ] || die "--root is the running system: leave the option out"
    for dir in /etc/bargee /etc/default /etc/init.d /etc/rc.d /etc/runlevels/default "$DROP_INS" \
        /etc/systemd/system/multi-user.target.wants /usr/local/bin /var/lib/bargee \
        "$OPENWRT_DATA_DIR" ${PURGE:+/var/log}; do
        until [ -e "$ROOT$dir" ] || [ -L "$ROOT$dir" ]; do dir=${dir%/*}; done
        case $(readlink -f "$ROOT$dir")/ in
            "$real_root"/*) ;;
            *) die "$ROOT$dir does not resolve to a path in $ROOT: use a relative symlink" ;;
        esac
    done
}

find_binary() {
    [ -z "$BINARY" ] || return 0
    name=bargee-$(uname -m | sed 's/^armv[78]l$/armv7/')
    for file in "$HERE/$name" "$HERE/../target/dist/$name"; do
        if [ -f "$file" ]; then
            BINARY=$file
            return 0
        fi
    done
    die "no $name found: run scripts/build.sh first, or pass --binary FILE"
}

verify_checksum() {
    [ -f "$BINARY.sha256" ] || return 0
    expected=$(cut -d ' ' -f 1 "$BINARY.sha256")
    actual=$(sha256sum "$BINARY" | cut -d ' ' -f 1)
    [ "$expected" = "$actual" ] || die "$BINARY does not match $BINARY.sha256"
}

# check_config FILE : checks the configuration with the binary FILE.
check_config() {
    if [ -n "$FOR_USER" ]; then
        with_settings env HOME="$HOME" XDG_CONFIG_HOME="$CONFIG_HOME" XDG_DATA_HOME="$DATA_HOME" \
            "$1" config check
    else
        with_settings "$1" config check
    fi
}

# check_binary FILE : fails if the agent could not start from FILE. A damaged file may run as a
# script and succeed, so the test is for output.
check_binary() {
    [ -z "$START" ] || [ -n "$(check_config "$1")" ] || {
        echo "error: $BINARY does not run on this device, or rejects the configuration" >&2
        return 1
    }
}

# install_file SOURCE DESTINATION MODE [CHECK] : replaces DESTINATION atomically, so it is safe
# against power cuts and works while the old binary is running. The function CHECK can reject the
# copy before it replaces anything. A SOURCE of - is stdin.
install_file() {
    mkdir -p "$(dirname "$ROOT$2")"
    new=$ROOT$2.new
    if ! { cat "$1" >"$new" && chmod "$3" "$new" && "${4:-true}" "$new"; }; then
        rm -f "$new"
        die "failed to install $ROOT$2"
    fi
    sync
    mv -f "$new" "$ROOT$2"
}

# Prints the init system that is running or, with --root, the one that is installed there.
detect_init() {
    if [ -n "$ROOT" ]; then
        systemd=$ROOT/lib/systemd/systemd openrc=$ROOT/sbin/openrc-run
    else
        systemd=/run/systemd/system openrc=/run/openrc/softlevel
    fi
    if [ -e "$systemd" ]; then
        echo systemd
    elif [ -e "$openrc" ]; then
        echo openrc
    elif [ -e "$ROOT/sbin/procd" ]; then
        echo procd
    else
        echo sysv
    fi
}

# setting KEY VARIABLE : prints a top-level setting of the agent, or nothing if it is not set. The
# binary cannot be asked, because with --root it may be for another architecture.
setting() {
    {
        sed -n "s/^$1: *//p" "$ROOT/etc/bargee/config.yaml" || true
        sed -n "s/^ *\\(export \\)\\{0,1\\}$2=//p" "$ROOT/etc/default/bargee" || true
    } 2>/dev/null | tail -n 1 | tr -d "\"'\\r" | cut -d ' ' -f 1
}

is_installed() {
    for dir in /usr/bin /usr/sbin /usr/local/bin /usr/local/sbin /snap/bin; do
        [ ! -x "$ROOT$dir/$1" ] || return 0
    done
    return 1
}

# Succeeds if the agent will use Podman. With `engine: auto`, the agent keeps the engine that it
# already uses, and otherwise prefers Docker.
uses_podman() {
    for hint in "$(setting engine BARGEE_ENGINE)" "$([ -n "$ROOT" ] || running_engine)" \
        "$(setting engineUrl BARGEE_ENGINE_URL)"; do
        case $hint in
            *podman*) return 0 ;;
            *docker* | *containerd*) return 1 ;;
        esac
    done
    is_installed podman && ! is_installed dockerd
}

# Moves the data directory out of /var, which OpenWrt loses at every reboot.
configure_openwrt_data_dir() {
    [ -z "$(setting dataDir BARGEE_DATA_DIR)" ] || return 0
    config=$ROOT/etc/bargee/config.yaml
    [ ! -s "$config" ] \
        || die "OpenWrt loses /var at every reboot: add 'dataDir: $OPENWRT_DATA_DIR' to $config"
    mkdir -p "$ROOT/etc/bargee"
    echo "dataDir: $OPENWRT_DATA_DIR" >"$config"
}

# Prints the command that restarts Docker, with commas between the words. Docker may be installed
# later, so the name of its service defaults to the usual one.
docker_restart_command() {
    # Without systemd, the new daemon descends from the agent, whose variables may hold secrets.
    clean='env, -i, "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"'
    case $INIT in
        systemd)
            unit=docker.service
            [ ! -e "$ROOT/etc/systemd/system/$SNAP_DOCKER" ] || unit=$SNAP_DOCKER
            echo "systemctl, restart, $unit"
            ;;
        openrc) echo "$clean, rc-service, docker, restart" ;;
        procd) echo "$clean, /etc/init.d/dockerd, restart" ;;
        sysv)
            # Buildroot's script is S60dockerd, and Yocto's is docker.init.
            name=docker
            for file in "$ROOT"/etc/init.d/S??docker* "$ROOT"/etc/init.d/docker.init \
                "$ROOT"/etc/init.d/dockerd "$ROOT"/etc/init.d/docker; do
                [ ! -x "$file" ] || name=${file##*/}
            done
            echo "$clean, /etc/init.d/$name, restart"
            ;;
    esac
}

install_files() {
    if [ "$INIT" = procd ]; then
        configure_openwrt_data_dir
    else
        mkdir -p "$ROOT/var/lib/bargee"
        chmod 700 "$ROOT/var/lib/bargee"
    fi
    install_file "$BINARY" /usr/local/bin/bargee 755 check_binary
    mkdir -p "$ROOT/etc/bargee"
    # The configuration may contain secrets.
    chmod 750 "$ROOT/etc/bargee"
    print_defaults "$(docker_restart_command)" | install_file - /etc/bargee/defaults.yaml 644
    case $INIT in
        systemd)
            install_file "$HERE/service/bargee.service" /etc/systemd/system/bargee.service 644
            if uses_podman; then
                install_file "$HERE/service/podman.conf" "$DROP_INS/podman.conf" 644
            else
                rm -f "$ROOT$DROP_INS/podman.conf"
            fi
            ;;
        sysv) install_file "$HERE/service/bargee.init" /etc/init.d/bargee 755 ;;
        *) install_file "$HERE/service/bargee.$INIT" /etc/init.d/bargee 755 ;;
    esac
}

# link TARGET PATH...
link() {
    target=$1
    shift
    for path in "$@"; do
        mkdir -p "$(dirname "$ROOT$path")"
        ln -sf "$target" "$ROOT$path"
    done
}

# Enables the service at boot. Unlike the init systems' own commands, links also work with --root.
enable_service() {
    case $INIT in
        systemd)
            link ../bargee.service /etc/systemd/system/multi-user.target.wants/bargee.service
            [ -n "$ROOT" ] || ! have systemctl || systemctl daemon-reload || true
            ;;
        openrc) link /etc/init.d/bargee /etc/runlevels/default/bargee ;;
        procd) link ../init.d/bargee /etc/rc.d/S99bargee /etc/rc.d/K01bargee ;;
        sysv) enable_sysv_service ;;
    esac
}

enable_sysv_service() {
    if [ -z "$ROOT" ] && have update-rc.d; then
        update-rc.d bargee defaults >/dev/null
    elif [ -e "$ROOT/etc/init.d/rcS" ] && [ ! -d "$ROOT/etc/rc2.d" ]; then
        # busybox init, as Buildroot sets it up, has no runlevels and runs all S?? files in order.
        link bargee /etc/init.d/S95bargee
    else
        echo "To start bargee at boot, add /etc/init.d/bargee to this device's boot scripts." >&2
    fi
}

# wait_until_ready PID_FILE : waits for the API. Fails once the process in PID_FILE has exited.
wait_until_ready() {
    seconds=0
    pid=
    # `bargee status` succeeds even if the engine is unreachable.
    until cli status >/dev/null; do
        [ -n "$pid" ] || pid=$(cat "$1" 2>/dev/null) || true
        [ -z "$pid" ] || [ -d "/proc/$pid" ] || return 1
        [ "$seconds" -lt "$START_SECONDS" ] || return 1
        sleep 1
        seconds=$((seconds + 1))
    done
}

# Restarts the agent, and returns once it serves its API. OpenRC and procd do not wait for that.
restart_service() {
    case $INIT in
        systemd)
            systemctl restart bargee.service \
                || die "bargee did not start: see 'journalctl -u bargee'"
            ;;
        openrc)
            rc-service bargee restart
            wait_until_ready /run/openrc/options/bargee/child_pid \
                || die "bargee did not start: see /var/log/bargee.log"
            ;;
        procd)
            # Stopping prints an error if procd does not know the service yet.
            /etc/init.d/bargee stop 2>/dev/null || true
            /etc/init.d/bargee start
            wait_until_ready /var/run/bargee.pid \
                || die "bargee did not start: see 'logread -e bargee'"
            ;;
        sysv) /etc/init.d/bargee restart ;;
    esac
}

# Starts the new agent while the workloads keep running.
start_service() {
    [ -n "$START" ] || return 0
    mark_upgrade
    restart_service
}

stop_service() {
    [ -z "$ROOT" ] || return 0
    if [ -d /run/systemd/system ] && [ -e /etc/systemd/system/bargee.service ]; then
        systemctl disable --now bargee.service || true
    fi
    [ ! -x /etc/init.d/bargee ] || /etc/init.d/bargee stop || true
}

# delete_data_dir DIR : deletes DIR, or only its contents if it is a mount point.
delete_data_dir() {
    rm -rf "$ROOT$1" 2>/dev/null || [ -z "$(ls -A "$ROOT$1")" ] || die "failed to delete $ROOT$1"
}

uninstall() {
    stop_service
    rm -f "$ROOT/etc/systemd/system/multi-user.target.wants/bargee.service" \
        "$ROOT/etc/systemd/system/bargee.service" "$ROOT/etc/bargee/defaults.yaml" \
        "$ROOT$DROP_INS/podman.conf" "$ROOT/etc/runlevels/default/bargee" \
        "$ROOT/etc/rc.d/S99bargee" "$ROOT/etc/rc.d/K01bargee" \
        "$ROOT/etc/init.d/bargee" "$ROOT/etc/init.d/S95bargee" "$ROOT/usr/local/bin/bargee"
    rmdir "$ROOT$DROP_INS" 2>/dev/null || true
    if [ -z "$ROOT" ]; then
        ! have update-rc.d || update-rc.d bargee remove >/dev/null 2>&1 || true
        ! have systemctl || systemctl daemon-reload 2>/dev/null || true
    fi
    if [ -n "$PURGE" ]; then
        data_dir=$(setting dataDir BARGEE_DATA_DIR)
        real_dir=$(readlink -f "$ROOT${data_dir:-/var/lib/bargee}") || true
        if [ "$data_dir" = "$OPENWRT_DATA_DIR" ]; then
            delete_data_dir "$OPENWRT_DATA_DIR"
        fi
        delete_data_dir /var/lib/bargee
        rm -rf "$ROOT/etc/bargee" "$ROOT/etc/default/bargee" \
            "$ROOT/var/log/bargee.log" "$ROOT/var/log/bargee.log.1"
        # A directory that the user chose may hold other files too.
        if [ -n "$(ls -A "$real_dir" 2>/dev/null)" ]; then
            echo "Uninstalled bargee and deleted its configuration. Kept the data in $real_dir."
        else
            echo "Uninstalled bargee and deleted its configuration and data."
        fi
    else
        echo "Uninstalled bargee. Kept /etc/bargee and the data directory."
        echo "If you reinstall bargee, it adopts its existing containers."
    fi
    echo "Its containers were not removed. List them with: docker ps --filter label=bargee.uid"
}

# Sets the paths of `--user`. They must match those in src/config/paths.rs.
select_user_paths() {
    [ "$(id -u)" != 0 ] || die "--user installs for an unprivileged user: run it without sudo"
    CONFIG_HOME=$HOME/.config DATA_HOME=$HOME/.local/share
    case ${XDG_CONFIG_HOME:-} in /*) CONFIG_HOME=$XDG_CONFIG_HOME ;; esac
    case ${XDG_DATA_HOME:-} in /*) DATA_HOME=$XDG_DATA_HOME ;; esac
    export XDG_RUNTIME_DIR="${XDG_RUNTIME_DIR:-/run/user/$(id -u)}"
    RUN_DIR=$XDG_RUNTIME_DIR
    ENVIRONMENT_FILE=$CONFIG_HOME/bargee/environment
    USER_BINARY=$HOME/.local/bin/bargee
    USER_UNIT=$CONFIG_HOME/systemd/user/bargee.service
    systemctl --user show-environment >/dev/null 2>&1 || die "systemd is not running for this" \
        "user: log in directly instead of with su, or run 'sudo loginctl enable-linger $(id -un)'"
}

# The service gets this shell's directories, which systemd may not know, so that the CLI finds it.
print_user_unit() {
    cat "$HERE/service/bargee-user.service"
    sed 's/%/%%/g' <<END
Environment="XDG_CONFIG_HOME=$CONFIG_HOME" "XDG_DATA_HOME=$DATA_HOME"
EnvironmentFile=-$ENVIRONMENT_FILE
WorkingDirectory=-$DATA_HOME/bargee
END
}

install_for_user() {
    mkdir -p "$CONFIG_HOME/bargee" "$DATA_HOME/bargee"
    chmod 700 "$CONFIG_HOME/bargee" "$DATA_HOME/bargee"
    install_file "$BINARY" "$USER_BINARY" 755 check_binary
    print_defaults 'systemctl, --user, restart, docker.service' \
        | install_file - "$CONFIG_HOME/bargee/defaults.yaml" 644
    print_user_unit | install_file - "$USER_UNIT" 644
    systemctl --user --quiet enable "$USER_UNIT"
    if [ -n "$START" ]; then
        mark_upgrade
        systemctl --user restart bargee.service \
            || die "bargee did not start: see 'journalctl --user-unit bargee'"
    fi
    echo "Installed $USER_BINARY as a user service. Check the setup with 'bargee doctor'."
    have bargee || echo "Log in again, or add ${USER_BINARY%/*} to your PATH."
    [ -e "/var/lib/systemd/linger/$(id -un)" ] \
        || echo "To run it without a login, run 'sudo loginctl enable-linger $(id -un)'."
}

uninstall_for_user() {
    [ ! -e "$USER_UNIT" ] || systemctl --user --quiet disable --now bargee.service
    rm -f "$USER_UNIT" "$USER_BINARY" "$CONFIG_HOME/bargee/defaults.yaml"
    systemctl --user daemon-reload
    if [ -n "$PURGE" ]; then
        # The directory also holds the CLI's logins to other devices.
        rm -rf "$CONFIG_HOME/bargee/config.yaml" "$CONFIG_HOME/bargee/manifests.d" \
            "$ENVIRONMENT_FILE"
        rmdir "$CONFIG_HOME/bargee" 2>/dev/null || true
        # Only root can delete a directory that belongs to one of a container's users.
        rm -rf "$DATA_HOME/bargee" || die "failed to delete $DATA_HOME/bargee: use sudo"
        echo "Uninstalled bargee and deleted its configuration and $DATA_HOME/bargee."
    else
        echo "Uninstalled bargee. Kept $CONFIG_HOME/bargee and the data directory."
    fi
    echo "Its containers were not removed. List them with: docker ps --filter label=bargee.uid"
}

parse_arguments "$@"
if [ "$ACTION" = install ]; then
    # shellcheck source=scripts/service/functions.sh
    . "$HERE/service/functions.sh"
fi
if [ -n "$FOR_USER" ]; then
    select_user_paths
else
    [ -n "$ROOT" ] || [ "$(id -u)" = 0 ] || die "run as root, or pass --user or --root DIR"
    [ -z "$ROOT" ] || check_root
    if grep -qsx /usr/bin/bargee "$ROOT/var/lib/dpkg/info/bargee.list"; then
        die "bargee is installed as a Debian package: use apt to upgrade or remove it"
    fi
fi
if [ "$ACTION" = uninstall ]; then
    if [ -n "$FOR_USER" ]; then uninstall_for_user; else uninstall; fi
    exit 0
fi
find_binary
[ -s "$BINARY" ] || die "$BINARY is missing or empty"
verify_checksum
if [ -n "$FOR_USER" ]; then
    install_for_user
    exit 0
fi
[ -n "$INIT" ] || INIT=$(detect_init)
install_files
enable_service
start_service
echo "Installed bargee ($INIT). Deploy with 'bargee deploy -f FILE'; check with 'bargee ps'."
