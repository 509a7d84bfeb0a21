#!/bin/bash
# The namespaces and cgroups of container-host.ts. It runs in the host's folder, whose name the cgroups take.
set -eu
name=$(basename "$PWD")

# Prints the controllers, the mount point and the host's cgroup for each hierarchy.
hierarchies() {
  # In cgroup v2, a cgroup with processes, such as the test's, cannot pass controllers on.
  if [ -e /sys/fs/cgroup/cgroup.controllers ]; then echo "v2 /sys/fs/cgroup /sys/fs/cgroup/$name"; return; fi
  grep -v '^0:' /proc/self/cgroup | while IFS=: read -r _ controllers own; do
    point=/sys/fs/cgroup/${controllers#name=}
    echo "$controllers $point $point$own/$name"
  done
}

start() {
  hierarchies >cgroups
  while read -r controllers _ cgroup; do
    mkdir "$cgroup"
    if [ "$controllers" = cpuset ]; then
      for file in cpuset.cpus cpuset.mems; do cat "$cgroup/../$file" >"$cgroup/$file"; done
      echo 1 >"$cgroup/cgroup.clone_children"
    fi
    mkdir "$cgroup/daemons"
    echo $$ >"$cgroup/cgroup.procs"
  done <cgroups
  exec unshare --cgroup --mount --net --uts --ipc "$0" mount_cgroups "$@"
}

mount_cgroups() {
  umount --recursive /sys/fs/cgroup
  mount -t sysfs -o ro sysfs /sys
  mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
  while read -r controllers point _; do
    if [ "$controllers" = v2 ]; then mount -t cgroup2 cgroup "$point"; else mount --mkdir -t cgroup -o "$controllers" cgroup "$point"; fi
    echo $$ >"$point/daemons/cgroup.procs"
  done <cgroups
  exec setpriv --pdeathsig KILL unshare --pid --mount-proc --kill-child "$0" init "$@"
}

init() {
  for folder in /etc /opt /var/lib /var/log; do
    mkdir -p "upper$folder" "work$folder"
    mount -t overlay -o "lowerdir=$folder,upperdir=$PWD/upper$folder,workdir=$PWD/work$folder" overlay "$folder"
  done
  mount -t tmpfs -o mode=755 tmpfs /run
  # The daemons would change these settings for the whole machine. A user namespace can mount /proc only if one mount of it is uncovered.
  for folder in /proc/sys/{kernel,vm,fs}; do mount --bind -o ro "$folder" "$folder"; done
  mount --mkdir -t proc proc /run/proc
  mount --make-rshared /
  hostname node
  rm -f /etc/resolv.conf
  echo "nameserver $1" >/etc/resolv.conf
  ip link set lo up
  ip address add "$1" dev lo
  echo ready
  exec catatonit -P
}

enter() {
  while read -r _ _ cgroup; do echo $$ >"$cgroup/daemons/cgroup.procs"; done <cgroups
  exec nsenter --target "$1" --cgroup --mount --net --uts --ipc --pid="/proc/$1/ns/pid_for_children" env -C "$PWD" bash -ec "$SCRIPT"
}

remove() {
  while read -r _ _ cgroup; do [ ! -e "$cgroup" ] || find "$cgroup" -depth -type d -delete; done <cgroups
}

"$@"
