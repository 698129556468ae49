#!/bin/bash
# Starts the control plane and three nodes, runs a command, and exits with its status.
#
# This script is PID 1 of new PID, network, mount, UTS and IPC namespaces, so the whole cluster ends with it. Environment:
# STATE is an empty directory, CGROUPS lists the cluster's cgroup in each hierarchy, and IMAGES lists NAME=ARCHIVE pairs.
set -euo pipefail
here=$(dirname "$0")
readonly address=172.30.0.1
export KUBECONFIG=$STATE/admin.conf
unset http_proxy https_proxy HTTP_PROXY HTTPS_PROXY all_proxy ALL_PROXY
mkdir "$STATE/log"

for cgroup in $CGROUPS; do
    mkdir "$cgroup/plane"
    echo 0 >"$cgroup/plane/cgroup.procs"
done
mount --make-rprivate /
mount -t tmpfs tmpfs /run
printf 'nameserver %s\nsearch cluster.local\noptions ndots:4\n' $address >"$STATE/resolv.conf"
mount --bind "$STATE/resolv.conf" /etc/resolv.conf
ip link set lo up
ip link add br0 type bridge
ip address add $address/24 dev br0
ip link set br0 up
ip route add 10.96.0.0/16 dev br0
echo 1 >/proc/sys/net/ipv4/ip_forward

# Runs a program in the background with its output in a log.
start() {
    "${@:2}" >>"$STATE/log/$1" 2>&1 &
}

# Retries a command for up to three minutes.
await() {
    local deadline=$((SECONDS + 180))
    until "$@" >/dev/null 2>&1; do
        ((SECONDS < deadline)) || { echo "timed out waiting for: $*; see $STATE/log" >&2; exit 1; }
        sleep 0.5
    done
}

(
    cd "$STATE"
    openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.crt -subj /CN=ca
    openssl req -x509 -newkey rsa:2048 -nodes -keyout api.key -out api.crt -subj /CN=api -CA ca.crt -CAkey ca.key \
        -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:$address,IP:10.96.0.1,DNS:kubernetes.default.svc
    openssl genrsa -out accounts.key 2048
    token=$(openssl rand -hex 16)
    echo "$token,admin,admin,system:masters" >tokens.csv
    kubectl config set-cluster test --server https://$address:6443 --certificate-authority "$STATE/ca.crt"
    kubectl config set-credentials admin --token "$token"
    kubectl config set-context test --cluster test --user admin
    kubectl config use-context test
) >"$STATE/log/credentials" 2>&1

# Names are cached for 30 s, as in most clusters. No query is forwarded.
cat >"$STATE/Corefile" <<END
cluster.local:53 {
    bind $address
    errors
    kubernetes cluster.local {
        kubeconfig $KUBECONFIG test
        ttl 30
    }
    cache 30
}
.:53 {
    bind $address
    template ANY ANY {
        rcode NXDOMAIN
    }
}
END

# The zeros keep kube-proxy from changing the host's connection tracking.
cat >"$STATE/proxy.yaml" <<END
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: nftables
clientConnection: {kubeconfig: $KUBECONFIG}
clusterCIDR: 10.244.0.0/16
oomScoreAdj: 0
conntrack: {maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
END

read -ra pairs <<<"$IMAGES"
start registry python3 "$here/registry.py" $address "${pairs[@]}"
start etcd etcd --data-dir "$STATE/etcd" --unsafe-no-fsync --log-level warn
# The admission plugin is OpenShift's rule for owner references.
start api kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $address \
    --tls-cert-file "$STATE/api.crt" --tls-private-key-file "$STATE/api.key" --token-auth-file "$STATE/tokens.csv" \
    --authorization-mode Node,RBAC --enable-admission-plugins OwnerReferencesPermissionEnforcement \
    --service-cluster-ip-range 10.96.0.0/16 --kubelet-preferred-address-types InternalIP \
    --service-account-issuer https://kubernetes.default.svc --service-account-key-file "$STATE/accounts.key" \
    --service-account-signing-key-file "$STATE/accounts.key"
echo $! >"$STATE/apiserver.pid"
await kubectl get --raw /readyz
start controllers kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
    --service-account-private-key-file "$STATE/accounts.key" --root-ca-file "$STATE/ca.crt" \
    --flex-volume-plugin-dir "$STATE/flex"
start scheduler kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
start dns coredns -conf "$STATE/Corefile"
start volumes "$here/volumes.sh"
for number in 1 2 3; do
    "$here/node.sh" $number
done

# The command reaches Services through a kube-proxy of its own, which needs a Node object.
kubectl create -f - >/dev/null <<END
apiVersion: v1
kind: Node
metadata: {name: client}
spec: {unschedulable: true}
status: {addresses: [{type: InternalIP, address: $address}]}
END
hostname client
start proxy kube-proxy --config "$STATE/proxy.yaml"
await kubectl wait --for condition=Ready --timeout 5s node/node1 node/node2 node/node3

"$@"
