#!/bin/bash
# Process 1 of the box. The box has no default route, and sees no file or socket of the host.
set -eu
RIG=$1
mount --bind "$RIG/root" "$RIG/root"
cd "$RIG/root"
mount --bind "$RIG/srv" srv
# With this link, a file below srv has the same path inside and outside.
mkdir -p old ".$RIG"
ln -sfn /srv ".$RIG/srv"

mount -t proc proc proc
mount -t sysfs sys sys
mount -t tmpfs run run
mount -t tmpfs -o mode=755 dev dev
for device in null zero full random urandom tty; do
    touch dev/$device
    mount --bind /dev/$device dev/$device
done
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=666 pts dev/pts
mount -t tmpfs shm dev/shm
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
ln -s fd/0 dev/stdin
ln -s fd/1 dev/stdout
ln -s fd/2 dev/stderr

pivot_root . old
cd /
hash -r
umount -l /old
cgroups.sh
mount --make-rshared /

hostname box
echo '127.0.0.1 localhost box' >/etc/hosts
echo 'nameserver 10.77.0.1' >/etc/resolv.conf
ip link set lo up
ip link add lan address 02:00:00:00:00:01 type bridge
ip addr add 10.77.0.1/24 dev lan
ip link set lan up
echo 1 >/proc/sys/net/ipv4/ip_forward
# The tests' files publish ports up to 49092, which no client may take meanwhile.
echo '50000 65000' >/proc/sys/net/ipv4/ip_local_port_range
mkdir -p /srv/log
python3 /srv/rig/name_server.py >/srv/log/dns 2>&1 &
touch /srv/booted
exec catatonit -P
