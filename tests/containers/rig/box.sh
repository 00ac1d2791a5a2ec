#!/bin/bash
# A machine in namespaces, whose root is user 1000000 outside.
# Usage, as root: RIG=FOLDER box.sh up | is-up | run [NAME=VALUE...] COMMAND... | down
set -eu
SRV=$RIG/srv
CLEAN=(env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin:/srv/k8s/bin:/srv/helm/bin:/srv/java/bin:/srv/rig HOME=/root LANG=C.UTF-8
    KUBECONFIG=/srv/kube/config DOCKER_HOST=unix:///run/own-podman.sock DOCKER_BUILDKIT=0
    PODMAN_IGNORE_CGROUPSV1_WARNING=1 PYTHONPATH=/srv/py TESTCONTAINERS_RYUK_DISABLED=true
    TESTCONTAINERS_HOST_OVERRIDE=127.0.0.1 TESTCONTAINERS_CONNECTION_MODE=docker_host)

# One new group below the caller's own in each hierarchy, so the caller's limits stay in force.
make_cgroups() {
    local name kind path group
    name=kraft-rig-$(cksum <<<"$RIG" | cut -d' ' -f1)
    while IFS=: read -r _ kind path; do
        [[ $kind ]] || continue
        group=/sys/fs/cgroup/${kind#name=}${path%/}/$name
        mkdir -p "$group"
        if [[ $kind == cpuset ]]; then
            for file in cpus mems; do cat "$group/../cpuset.$file" >"$group/cpuset.$file"; done
            echo 1 >"$group/cgroup.clone_children"
        fi
        chown -R 1000000:1000000 "$group"
        echo "$group"
    done </proc/self/cgroup >"$RIG/cgroups"
}

join_cgroups() { while read -r group; do echo $$ >"$group/cgroup.procs"; done <"$RIG/cgroups"; }

# After a reboot, another process may have the stored id.
is_up() { [[ -e $RIG/pid && /proc/$(<"$RIG/pid")/root -ef $RIG/root ]]; }

case $1 in
up)
    make_cgroups
    join_cgroups
    unshare -U sleep 30 &
    holder=$!
    while [[ $(readlink /proc/$holder/ns/user) == "$(readlink /proc/self/ns/user)" ]]; do sleep .1; done
    for map in uid_map gid_map; do echo "0 1000000 2000000000" >/proc/$holder/$map; done
    rm -f "$SRV/booted"
    setsid nsenter -t $holder -U "${CLEAN[@]}" unshare -mnpuiCf --kill-child bash "$SRV/rig/boot.sh" "$RIG" \
        </dev/null >"$RIG/boot.log" 2>&1 &
    until [[ -e $SRV/booted ]]; do
        kill -0 $! || { cat "$RIG/boot.log" >&2 && exit 1; }
        sleep .2
    done
    pgrep -P $! >"$RIG/pid"
    kill $holder
    ;;
is-up) is_up ;;
run)
    shift
    is_up || { echo "the rig in $RIG is not up" >&2 && exit 1; }
    find "$SRV/shared" -ignore_readdir_race -uid 0 -exec chown -h 1000000:1000000 {} +
    join_cgroups
    exec nsenter -t "$(<"$RIG/pid")" -U -m -n -p -u -i -C "${CLEAN[@]}" "$@"
    ;;
down)
    is_up || exit 0
    pid=$(<"$RIG/pid")
    kill -9 "$pid"
    while [[ -e /proc/$pid ]]; do sleep .2; done
    sleep 1
    rm "$RIG/pid"
    while read -r group; do find "$group" -depth -type d -exec rmdir {} +; done <"$RIG/cgroups"
    ;;
esac
