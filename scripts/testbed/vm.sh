# shellcheck shell=bash
# A guest that runs in qemu, on a copy-on-write disk over BED/disk.img. Sourced by
# scripts/testbed.sh.
#
# Killing qemu loses the guest's page cache, as a power cut does. It does not tear or reorder the
# writes that have reached the disk, which an SD card may do.

# qemu has its own network namespace, so all guests can forward the same SSH port.
boot_vm() {
    setsid unshare --mount --net --kill-child "$0" enter_vm "$DIR" \
        </dev/null >>"$DIR/console.log" 2>&1 &
    echo $! >"$DIR/pid"
}

# Runs in the new namespaces, and becomes the qemu that is installed in BED/root.
enter_vm() {
    local root=$BED/root
    ip link set lo up
    mount --rbind /dev "$root/dev"
    mount --bind "$BED" "$root/srv"
    mount --bind "$DIR" "$root/mnt"
    [ -e "$DIR/disk.qcow2" ] \
        || chroot "$root" qemu-img create -q -f qcow2 -b /srv/disk.img -F raw /mnt/disk.qcow2
    exec chroot "$root" qemu-system-x86_64 -accel tcg,tb-size=512 -m 1536 \
        -machine q35 -nodefaults -display none -serial stdio -no-reboot \
        -kernel /vmlinuz -initrd /initrd.img \
        -append 'root=/dev/vda ro console=ttyS0 quiet net.ifnames=0 mitigations=off' \
        -drive file=/mnt/disk.qcow2,if=virtio \
        -device virtio-rng-pci -device virtio-net-pci,netdev=net,romfile= \
        -netdev user,id=net,restrict=on,hostfwd=tcp:127.0.0.1:22-:22
}

# exec_vm COMMAND : all commands share one SSH connection, because a handshake is slow under
# emulation.
exec_vm() {
    local pid
    pid=$(cat "$DIR/pid")
    # Until `unshare` has forked, it may still be in the host's network namespace.
    pgrep --parent "$pid" >/dev/null || return
    nsenter --target "$pid" --net ssh -q -F /dev/null -i "$BED/key" -o BatchMode=yes \
        -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o ConnectTimeout=5 \
        -o ControlMaster=auto -o ControlPath="$DIR/ssh" -o ControlPersist=600 root@127.0.0.1 "$1"
}

clean_up_vm() { rm -f "$DIR/ssh"; }
