#!/bin/bash
# The parts of a Kubernetes cluster for tests. The directory of this file holds all its state.
#
#   cluster.sh pause          builds the image that every pod needs
#   cluster.sh control        runs the control plane; the caller provides the namespaces
#   cluster.sh node NUMBER    runs a node, likewise
#   cluster.sh load ARCHIVE   imports an image on all nodes
#   cluster.sh destroy NODE   kills all processes of a node
#   cluster.sh clean          removes the cgroups of nodes that have ended
set -euo pipefail
dir=$(dirname "$0")
cd "$dir"
control=172.30.0.1
cgroup=$(basename "$dir")
admin=--kubeconfig=$dir/kubeconfig

# Gives this machine its own copy of the directories whose paths are built into the programs.
isolate() {
    mkdir -p "$1"/{lib,log}
    mount --make-rshared /
    mount --bind "$1/lib" /var/lib
    mount --bind "$1/log" /var/log
    mount -t tmpfs run /run
    hostname "$1"
    sysctl -qw net.ipv4.ip_forward=1
}

start() { "$@" >"/var/log/$1.log" 2>&1 & }
await() { until "$@" >/dev/null 2>&1; do sleep 0.2; done; }
hierarchies() { awk '$3 ~ /^cgroup2?$/ { print $2 }' /proc/mounts; }

control() {
    isolate control
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=ca -keyout ca.key -out ca.crt
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=kubernetes -keyout server.key -out server.crt -CA ca.crt -CAkey ca.key \
        -addext basicConstraints=CA:FALSE -addext "subjectAltName=IP:$control,IP:10.96.0.1,DNS:kubernetes.default.svc"
    token=$(openssl rand -hex 16)
    (umask 077 && echo "$token,admin,admin,system:masters" >tokens.csv && cat >kubeconfig) <<YAML
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://$control:6443", certificate-authority: $dir/ca.crt}}]
users: [{name: test, user: {token: "$token"}}]
contexts: [{name: test, context: {cluster: test, user: test}}]
current-context: test
YAML
    # In memory, so that a busy disk does not stall the API server. The feature gate needs a newer etcd.
    start etcd --data-dir=/run/etcd
    start kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=$control \
        --tls-cert-file=server.crt --tls-private-key-file=server.key --token-auth-file=tokens.csv \
        --authorization-mode=RBAC --allow-privileged --service-cluster-ip-range=10.96.0.0/16 \
        --service-account-issuer=https://kubernetes.default.svc --service-account-key-file=server.key \
        --service-account-signing-key-file=server.key --kubelet-preferred-address-types=InternalIP \
        --feature-gates=SizeBasedListCostEstimate=false
    await kubectl "$admin" get --raw /readyz
    start kube-controller-manager "$admin" --leader-elect=false --root-ca-file=ca.crt \
        --service-account-private-key-file=server.key --flex-volume-plugin-dir=/var/lib/plugins
    start kube-scheduler "$admin" --leader-elect=false
    cat >Corefile <<COREDNS
cluster.local {
    kubernetes {
        kubeconfig $dir/kubeconfig test
    }
}
COREDNS
    start coredns
    # Every node sees these volumes, as with network storage.
    for number in {1..10}; do
        install -d -o 1701 -g 1701 "disk-$number"
        cat <<YAML
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk-$number}
spec: {capacity: {storage: 10Gi}, accessModes: [ReadWriteOnce], storageClassName: disks, hostPath: {path: $dir/disk-$number}}
YAML
    done | kubectl "$admin" apply -f -
    wait
}

node() {
    local name=node$1
    isolate "$name"
    sysctl -qw net.bridge.bridge-nf-call-iptables=1
    # The mode that udev sets on a real host.
    mknod -m 666 /run/tun c 10 200
    mount --bind /run/tun /dev/net/tun
    # The kubelet insists on these values, which would apply to the whole machine. It gets files that only show them.
    for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
        kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
        file=$(mktemp -p /run)
        echo "${setting#*=}" >"$file"
        mount --bind "$file" "/proc/sys/${setting%=*}"
    done
    # A kubelet kills the pods in its cgroup that it does not know, so each needs its own.
    for root in $(hierarchies); do
        for group in "$root/$cgroup" "$root/$cgroup/$name"; do
            mkdir -p "$group"
            if [ -e "$group/cgroup.controllers" ]; then
                sed -E 's/\w+/+&/g' "$group/../cgroup.controllers" >"$group/../cgroup.subtree_control"
            elif [ -e "$group/cpuset.cpus" ]; then
                cp "$root"/cpuset.{cpus,mems} "$group"
            fi
        done
    done
    cd "$name"
    cat >containerd.toml <<TOML
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
grpc.address = "$PWD/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
cni = { bin_dir = "$CNI_PLUGINS", conf_dir = "$PWD" }
TOML
    cat >pods.conflist <<JSON
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "isGateway": true,
 "ipam": {"type": "host-local", "subnet": "10.244.$1.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
JSON
    echo "nameserver $control" >resolv.conf
    # No image can be pulled again, so a full disk must not remove any.
    cat >kubelet.yaml <<YAML
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix://$PWD/containerd.sock
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupRoot: /$cgroup/$name
clusterDNS: [$control]
clusterDomain: cluster.local
resolvConf: $PWD/resolv.conf
volumePluginDir: /var/lib/plugins
failSwapOn: false
oomScoreAdj: 0
protectKernelDefaults: true
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 50Mi}
YAML
    start containerd --config containerd.toml
    await import "$name" "$dir/pause.tar"
    await kubectl "$admin" get --raw /readyz
    start kubelet "$admin" --config=kubelet.yaml --node-ip="$control$1" --node-labels=holdfast.test/destroy=yes
    start kube-proxy "$admin" --oom-score-adj=0 --conntrack-max-per-core=0 --conntrack-min=0
    wait
}

import() { ctr --address "$dir/$1/containerd.sock" --namespace k8s.io images import "$2"; }
load() { for name in node?; do import "$name" "$1"; done; }
destroy() { kill -KILL "$(cat "$1.pid")"; }
clean() { for root in $(hierarchies); do [ ! -e "$root/$cgroup" ] || find "$root/$cgroup" -depth -type d -delete; done; }

# An image whose only program holds a pod's namespaces.
pause() {
    tar -cf layer.tar -C "$(dirname "$(command -v catatonit)")" catatonit
    cat >image.json <<JSON
{"architecture": "$(dpkg --print-architecture)", "os": "linux", "config": {"Entrypoint": ["/catatonit", "-P"]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum <layer.tar | cut -c-64)"]}}
JSON
    echo '[{"Config": "image.json", "RepoTags": ["localhost/pause:1"], "Layers": ["layer.tar"]}]' >manifest.json
    tar -cf pause.tar manifest.json image.json layer.tar
}

"$@"
