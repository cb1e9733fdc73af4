#!/bin/bash
# Test hosts on one Linux machine. Each has its own network, processes, name, home, /tmp and /dev/shm, and no route out.
# Needs root, iproute2 and util-linux; `ssh` also needs sshd. Host N is hostN, at 10.213.0.N.
#
#   hosts.sh up COUNT [FOLDER...]   start the hosts; they see each FOLDER at its usual path, read-only
#   hosts.sh on N COMMAND           run a shell command on host N
#   hosts.sh ssh                    start an sshd on each host; all accept the throw-away key ~/.ssh/id_ed25519
#   hosts.sh cut N                  take the link of host N down; `join N` brings it up again
#   hosts.sh freeze N               stop all processes of host N; `thaw N` continues them
#   hosts.sh crash N                kill the processes of host N, as a power cut would; its files stay
#   hosts.sh down                   end the hosts with all their processes, and delete their files
#
# HOSTS_DIR keeps their files: N/home and N/tmp. If it is in /tmp, no host sees those of another.
# HOSTS_PATH is their PATH.
set -euo pipefail
dir=$(realpath -m "${HOSTS_DIR:-.hosts}")
name=hosts$(cksum <<<"$dir" | cut -d' ' -f1)
path=${HOSTS_PATH:-/usr/sbin:/usr/bin}

up() {
    local count=$1 n
    shift
    mkdir "$dir"
    ip netns add "$name-switch"
    ip -n "$name-switch" link add bridge0 up type bridge
    { echo "127.0.0.1 localhost"; for n in $(seq "$count"); do echo "10.213.0.$n host$n"; done; } >"$dir/hosts"
    printf '%s\n' 'root:*:0:0::/home:/bin/bash' 'sshd:*:999:65534::/run/sshd:/bin/false' >"$dir/passwd"
    for n in $(seq "$count"); do
        mkdir -p "$dir/$n"/{home,tmp}
        echo "export PATH=$path RAY_USAGE_STATS_ENABLED=0" >"$dir/$n/home/.profile"
        # Without this file, a Ray head asks the metadata services of clouds, even with usage statistics off.
        echo "{}" >"$dir/$n/home/ray_bootstrap_config.yaml"
        ip netns add "$name-$n"
        ip -n "$name-switch" link add "port$n" type veth peer name eth0 netns "$name-$n"
        ip -n "$name-switch" link set "port$n" master bridge0 up
        ip -n "$name-$n" address add "10.213.0.$n/24" dev eth0
        ip -n "$name-$n" link set eth0 up
        ip -n "$name-$n" link set lo up
        setsid nsenter --net="/run/netns/$name-$n" unshare --mount --uts --ipc --pid --fork --kill-child --mount-proc \
            bash "$0" boot "$n" "$@" </dev/null >"$dir/$n/log" 2>&1 &
        until [ -e "$dir/$n/tmp/.ready" ]; do kill -0 $! || { cat "$dir/$n/log"; exit 1; }; sleep 0.1; done
        pgrep -P $! >"$dir/$n/pid"
    done
}

# Process 1 of a host.
boot() {
    local n=$1 folder
    shift
    [ $$ = 1 ]
    hostname "host$n"
    mount -t tmpfs none /run
    mount -t tmpfs none /dev/shm
    mkdir /run/sshd /run/host
    mount --bind "$dir/$n" /run/host
    for folder; do mount --mkdir --bind -o ro "$folder" "/run/keep$folder"; done
    mount --bind "$dir/hosts" /etc/hosts
    mount --bind "$dir/passwd" /etc/passwd
    mount --bind /run/host/home /home
    mount --bind /run/host/tmp /tmp
    for folder; do mount --mkdir --bind -o ro "/run/keep$folder" "$folder"; done
    touch /tmp/.ready
    while :; do sleep infinity & wait; done
}

on() {
    local n=$1
    shift
    nsenter --target "$(cat "$dir/$n/pid")" --mount --uts --ipc --pid --net \
        env -i HOME=/home USER=root LANG=C.UTF-8 bash -c "cd; . .profile; $*"
}

start_ssh() {
    local home
    ssh-keygen -q -t ed25519 -N '' -f "$dir/id_ed25519"
    for home in "$dir"/*/home; do
        install -D -m 600 "$dir/id_ed25519" "$home/.ssh/id_ed25519"
        cp "$dir/id_ed25519.pub" "$home/.ssh/authorized_keys"
        ssh-keygen -q -t ed25519 -N '' -f "$home/.ssh/host_key"
        on "$(basename "${home%/home}")" '$(command -v sshd) -f /dev/null -h ~/.ssh/host_key -E /tmp/sshd.log' \
            '-o PasswordAuthentication=no -o "SetEnv PATH=$PATH"'
    done
}

# A process may end between the listing and the signal.
signal() {
    ip netns pids "$name-$2" | xargs kill "-$1" 2>/dev/null || true
}

# Process 1 and its parent hold the namespaces of the host.
crash() {
    local init parent
    init=$(cat "$dir/$1/pid")
    parent=$(ps -o ppid= -p "$init" | tr -d ' ')
    ip netns pids "$name-$1" | grep -vx -e "$init" -e "$parent" | xargs kill -KILL 2>/dev/null || true
}

down() {
    local space
    [ -e "$dir/passwd" ]
    for space in $(ip netns list | grep -o "^$name-[a-z0-9]*"); do
        ip netns pids "$space" | xargs -r kill -KILL 2>/dev/null || true
        while [ -n "$(ip netns pids "$space")" ]; do sleep 0.1; done
        ip netns delete "$space"
    done
    rm -rf --one-file-system "$dir"
}

case ${1:-} in
    up | boot | on | crash | down) "$@" ;;
    cut) ip -n "$name-switch" link set "port$2" down ;;
    join) ip -n "$name-switch" link set "port$2" up ;;
    freeze) signal STOP "$2" ;;
    thaw) signal CONT "$2" ;;
    ssh) start_ssh ;;
    *) sed -n '2,14s/^# \?//p' "$0"; exit 2 ;;
esac
