#!/bin/bash
# Starts the node with the given number, from within the namespaces of plane.sh. Its volumes survive a restart.
#
# The node has namespaces of its own. Killing its PID 1, whose ID is in $STATE/nodeNUMBER/pid, ends all of it.
set -euo pipefail
readonly number=$1 directory=$STATE/node$1

if (($$ != 1)); then
    mkdir -p "$directory"/{lib,log,cni,fake}
    for cgroup in $CGROUPS; do
        mkdir -p "$cgroup/node$number"
        echo 0 >"$cgroup/node$number/cgroup.procs"
    done
    ip link delete "node$number" 2>/dev/null || true
    unshare --net --mount --uts --ipc --cgroup --pid --fork --kill-child --mount-proc "$0" "$number" \
        >>"$STATE/log/node$number" 2>&1 &
    until pid=$(xargs <"/proc/$!/task/$!/children") && [[ $pid ]]; do sleep 0.1; done
    echo "$pid" >"$directory/pid"
    ip link add "node$number" type veth peer name eth0 netns "$pid"
    ip link set "node$number" master br0 up
    ip route replace "10.244.$number.0/24" via "172.30.0.1$number"
    ip neighbour flush dev br0
    exit
fi

hostname "node$number"
mount --make-rprivate /
mount -t tmpfs tmpfs /run
mount --bind "$directory/lib" /var/lib
mount --bind "$directory/log" /var/log
# Overlay mounts do not work on every file system that the state directory can be on.
mkdir -p /var/lib/containerd
mount -t tmpfs tmpfs /var/lib/containerd

# The node sees only its own part of each cgroup hierarchy.
mount -t sysfs sysfs /sys
mount -o remount,bind,ro /sys
mount -t tmpfs tmpfs /sys/fs/cgroup
for controller in cpu cpuacct cpuset memory devices freezer blkio pids none,name=systemd; do
    mkdir "/sys/fs/cgroup/${controller#*=}"
    mount -t cgroup -o $controller cgroup "/sys/fs/cgroup/${controller#*=}"
done

# Hides a file of the kernel behind a regular one with the text on standard input.
fake() {
    cat >"$directory/fake/${1//\//_}"
    mount --bind "$directory/fake/${1//\//_}" "$1"
}

# The kubelet finds the kernel parameters that it requires, and cannot change those of the host.
for group in vm kernel fs; do
    mount --bind -o ro /proc/sys/$group /proc/sys/$group
done
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    fake "/proc/sys/${setting%=*}" <<<"${setting#*=}"
done

# The node reports 32 CPUs and 256 GiB, so that manifests sized for production can be scheduled.
sed 's/^MemTotal:.*/MemTotal: 268435456 kB/' /proc/meminfo | fake /proc/meminfo
mount -t tmpfs tmpfs /sys/devices/system
for cpu in {0..31}; do
    mkdir -p "/sys/devices/system/cpu/cpu$cpu/topology"
    echo "$cpu" >"/sys/devices/system/cpu/cpu$cpu/topology/core_id"
    echo 0 >"/sys/devices/system/cpu/cpu$cpu/topology/physical_package_id"
done
echo 0-31 | tee /sys/devices/system/cpu/{online,possible,present} >/dev/null
mount --make-rshared /

until ip link set eth0 address "02:00:00:00:00:0$number" up 2>/dev/null; do sleep 0.1; done
ip link set lo up
ip address add "172.30.0.1$number/24" dev eth0
ip route add default via 172.30.0.1
for other in 1 2 3; do
    ((other == number)) || ip route add 10.244.$other.0/24 via 172.30.0.1$other
done
echo 1 >/proc/sys/net/ipv4/ip_forward

cat >"$directory/cni/pods.conflist" <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{
    "type": "bridge", "isDefaultGateway": true, "hairpinMode": true,
    "ipam": {"type": "host-local", "ranges": [[{"subnet": "10.244.$number.0/24"}]]}
}]}
END
# Without CAP_SYS_RESOURCE, a process can neither lower its OOM score nor raise its limit of open files.
cat >"$directory/containerd.toml" <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
disable_hugetlb_controller = true
cni = {bin_dir = "$CNI_PLUGINS", conf_dir = "$directory/cni"}
registry.mirrors."*".endpoint = ["http://172.30.0.1:5000"]
registry.mirrors."docker.io".endpoint = ["http://172.30.0.1:5000"]
END
cat >"$directory/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
cgroupDriver: cgroupfs
# The cgroup of all pods would get the reported CPUs as its cpuset. Containers still have their limits.
cgroupsPerQOS: false
enforceNodeAllocatable: []
failCgroupV1: false
failSwapOn: false
oomScoreAdj: 0
maxOpenFiles: $(ulimit -Hn)
protectKernelDefaults: true
makeIPTablesUtilChains: false
clusterDNS: [172.30.0.1]
clusterDomain: cluster.local
resolvConf: ""
volumePluginDir: /var/lib/kubelet/flex
evictionHard: {memory.available: 0%, nodefs.available: 0%, nodefs.inodesFree: 0%, imagefs.available: 0%, imagefs.inodesFree: 0%}
imageGCHighThresholdPercent: 100
imageGCLowThresholdPercent: 99
localStorageCapacityIsolation: false
END

containerd --config "$directory/containerd.toml" >>"$STATE/log/containerd$number" 2>&1 &
until ctr version >/dev/null 2>&1; do sleep 0.2; done
kubelet --config "$directory/kubelet.yaml" --kubeconfig "$KUBECONFIG" --node-ip "172.30.0.1$number" \
    --housekeeping-interval 30s >>"$STATE/log/kubelet$number" 2>&1 &
kube-proxy --config "$STATE/proxy.yaml" >>"$STATE/log/proxy$number" 2>&1 &
wait
