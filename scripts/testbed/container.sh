# shellcheck shell=bash
# A guest that runs systemd as PID 1 in its own namespaces, on an overlay over BED/root. Sourced by
# scripts/testbed.sh.

# Prints the guest's directory in the host's cgroup v2 hierarchy.
container_cgroup() {
    local root
    root=$(findmnt -n -f -t cgroup2 -o TARGET) || die "this host has not mounted cgroup v2"
    echo "$root/bargee-testbed-$(cksum <<<"$DIR" | cut -d ' ' -f 1)"
}

boot_container() {
    local cgroup
    cgroup=$(container_cgroup)
    mkdir -p "$cgroup"
    (
        echo $BASHPID >"$cgroup/cgroup.procs"
        exec setsid unshare --mount --pid --net --uts --ipc --cgroup --kill-child \
            "$0" enter_container "$DIR"
    ) </dev/null >>"$DIR/console.log" 2>&1 &
    echo $! >"$DIR/pid"
}

# mount_kernel_file_systems ROOT : /sys and /proc/sys are read-only, except for the guest's own
# network settings, so that the guest cannot reconfigure the host.
mount_kernel_file_systems() {
    local device
    mount -t proc proc "$1/proc"
    mount --bind "$1/proc/sys/net" "$1/proc/sys/net"
    mount --rbind "$1/proc/sys" "$1/proc/sys"
    mount -o remount,bind,ro "$1/proc/sys"
    mount -t sysfs -o ro sysfs "$1/sys"
    mount -t cgroup2 cgroup2 "$1/sys/fs/cgroup"
    mount -t tmpfs -o mode=755 dev "$1/dev"
    mkdir "$1"/dev/{pts,shm,net}
    for device in null zero full random urandom tty; do cp -a "/dev/$device" "$1/dev/"; done
    # Rootless engines need a tap device. They also mount /proc, which the kernel only allows if
    # there is already a mount of it in which nothing is covered.
    mknod -m 666 "$1/dev/net/tun" c 10 200
    mkdir -p "$1/dev/.unmasked/proc"
    chmod 700 "$1/dev/.unmasked"
    mount -t proc proc "$1/dev/.unmasked/proc"
    mount -t devpts -o newinstance,ptmxmode=666 devpts "$1/dev/pts"
    ln -s pts/ptmx "$1/dev/ptmx"
    # bargee and the engines detect a reboot by the boot ID.
    cat /proc/sys/kernel/random/uuid >"$1/dev/.boot_id"
    mount --bind "$1/dev/.boot_id" "$1/proc/sys/kernel/random/boot_id"
}

# Runs as PID 1 of the new namespaces: assembles the root file system and becomes systemd.
enter_container() {
    local root=$DIR/root path
    mkdir -p "$DIR"/{upper,work,root}
    mount -t overlay overlay -o "lowerdir=$BED/root,upperdir=$DIR/upper,workdir=$DIR/work" "$root"
    # The engines' own overlays cannot be stacked on an overlay.
    for path in /var/lib/{docker,containerd,containers,bargee} /home; do
        mkdir -p "$DIR/data/${path##*/}" "$root$path"
        mount --bind "$DIR/data/${path##*/}" "$root$path"
    done
    mount_kernel_file_systems "$root"
    : >"$root/etc/fstab"
    chroot "$root" systemctl --quiet --root=/ mask systemd-udevd systemd-udev-trigger \
        systemd-sysctl systemd-modules-load systemd-binfmt apparmor
    cd "$root" || exit
    pivot_root . mnt
    umount -l /mnt
    exec setpriv --bounding-set -sys_time,-sys_module,-sys_rawio \
        env -i container=testbed /lib/systemd/systemd
}

# exec_container COMMAND
exec_container() {
    local init cgroup
    init=$(pgrep --parent "$(cat "$DIR/pid")") || return
    # Until PID 1 is systemd, its root directory is still the host's.
    [ "$(cat "/proc/$init/comm")" = systemd ] || return
    cgroup=$(container_cgroup)/exec
    mkdir -p "$cgroup"
    (
        echo $BASHPID >"$cgroup/cgroup.procs"
        exec nsenter --target "$init" --all \
            env -i HOME=/root PATH=/usr/local/bin:/usr/sbin:/usr/bin bash -c "cd; $1"
    )
}

clean_up_container() {
    find "$(container_cgroup)" -depth -type d -delete 2>/dev/null || true
}
