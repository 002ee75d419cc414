# shellcheck shell=bash disable=SC2154
# Starts a real Kubernetes inside the sandbox. Its machines are kubelets with a containerd each, and their pods share one bridge.
# It lacks what add-ons bring: nothing enforces network policies, follows an Ingress or measures load. Containers have no limits either.

MACHINES=(1 2 3 4)
# The address of the bridge. Pods find Kubernetes, its DNS and the stores there, and the test finds the ports of services.
HOST=10.244.0.1
SERVICES=10.96.0.0/24
# The address of the service from which machines pull the images of registry.test.
REGISTRY=10.96.0.10

# Kubernetes has fixed directories, and sets switches of the kernel that hold for the whole machine. It gets copies of both.
protect_machine() {
  local directory switch
  for directory in /var/lib /var/log; do mount -t tmpfs -o mode=0755 tmpfs $directory; done
  for switch in vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops,keys/root_maxkeys,keys/root_maxbytes}; do
    cat "/proc/sys/$switch" >"/run/${switch##*/}"
    mount --bind "/run/${switch##*/}" "/proc/sys/$switch"
  done
  mount --make-rshared /
}

start_network() {
  ip link add pods type bridge
  # A bridge would change its address whenever a pod comes or goes.
  ip link set pods address 02:00:00:00:00:01 up
  ip address add $HOST/16 dev pods
  ip route add $SERVICES dev pods
  echo 1 >/proc/sys/net/ipv4/ip_forward
}

start_control_plane() {
  export KUBECONFIG="$work/kubeconfig"
  openssl genrsa -out accounts.key 2>>tools.log
  echo 'test,admin,admin,system:masters' >tokens.csv
  {
    kubectl config set-cluster test --server https://$HOST:6443 --insecure-skip-tls-verify
    kubectl config set-credentials admin --token test
    kubectl config set-context test --cluster test --user admin
    kubectl config use-context test
  } >>tools.log
  serve etcd etcd --data-dir etcd
  serve apiserver kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $HOST --cert-dir apiserver --token-auth-file tokens.csv \
    --service-cluster-ip-range $SERVICES --kubelet-preferred-address-types InternalIP --service-account-issuer https://kubernetes.default.svc \
    --service-account-key-file accounts.key --service-account-signing-key-file accounts.key --authorization-mode RBAC
  until_it_works kubectl get --raw /readyz
  serve controllers kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 --flex-volume-plugin-dir plugins \
    --service-account-private-key-file accounts.key --root-ca-file apiserver/apiserver.crt
  serve scheduler kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
  serve proxy kube-proxy --kubeconfig "$KUBECONFIG" --hostname-override machine1 --cluster-cidr $HOST/16 --oom-score-adj 0 \
    --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
  # As in clusters of kubeadm, answers may be kept for 30 seconds.
  printf '%s\n' '. {' "bind $HOST" 'kubernetes cluster.local {' "kubeconfig $KUBECONFIG test" 'ttl 30' '}' 'cache 30' '}' >Corefile
  serve dns coredns -conf Corefile
}

# Makes images.tar: the image of the release, and two copies. One holds the namespaces of a pod, and one has the wget of `helm test`.
make_images() {
  skopeo copy --quiet "oci-archive:$release/zot-$version-image.tar" "oci:images:$version"
  umoci config --image "images:$version" --tag pause --config.entrypoint sh \
    --config.cmd -c --config.cmd 'trap exit TERM; sleep infinity & wait'
  mkdir wget && ln -s /bin/busybox wget/wget
  umoci insert --image "images:$version" --tag wget wget /usr/local/sbin
  umoci config --image images:wget --config.env PATH=/usr/local/sbin:/bin
  tar -C images -cf images.tar .
}

# $1: the number of the machine.
start_machine() {
  local home="$work/machine$1"
  mkdir -p "$home/network"
  jq -n --arg host $HOST --arg pods "10.244.$1" '{cniVersion: "0.4.0", name: "pods", type: "bridge", bridge: "pods", hairpinMode: true, ipam: {
    type: "host-local", subnet: "10.244.0.0/16", rangeStart: ($pods + ".1"), rangeEnd: ($pods + ".254"), gateway: $host, routes: [{dst: "0.0.0.0/0"}]
  }}' >"$home/network/pods.conf"
  cat >"$home/containerd.toml" <<END
version = 2
root = "$home/containerd"
state = "/run/containerd$1"
disabled_plugins = ["io.containerd.internal.v1.opt"]
grpc.address = "/run/containerd$1.sock"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/zot:pause"
disable_apparmor = true
disable_cgroup = true
restrict_oom_score_adj = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "$home/network"}
[plugins."io.containerd.grpc.v1.cri".registry.mirrors."registry.test"]
endpoint = ["http://$REGISTRY:5000"]
END
  cat >"$home/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd$1.sock
port: 1030$1
healthzPort: 0
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$HOST]
clusterDomain: cluster.local
resolvConf: ""
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
localStorageCapacityIsolation: false
evictionHard: {memory.available: "0%"}
imageGCHighThresholdPercent: 100
oomScoreAdj: 0
podLogsDir: $home/logs
volumePluginDir: $home/plugins
END
  serve "containerd$1" containerd --config "$home/containerd.toml"
  until_it_works ctr --address "/run/containerd$1.sock" --namespace k8s.io images import --base-name localhost/zot images.tar
  serve "kubelet$1" kubelet --config "$home/kubelet.yaml" --kubeconfig "$KUBECONFIG" --root-dir "$home/kubelet" --cert-dir "$home" \
    --hostname-override "machine$1" --node-ip $HOST
}

# Adds an empty disk to each machine. As with a new file system, only root may write to it.
add_volumes() {
  local machine directory
  for machine in "${MACHINES[@]}"; do
    directory=$(mktemp -d "$work/machine$machine/volume-XXXXXX")
    chmod 0755 "$directory"
    kubectl create --filename - >>tools.log <<END
apiVersion: v1
kind: PersistentVolume
metadata: {generateName: machine$machine-}
spec:
  storageClassName: local
  capacity: {storage: 20Gi}
  accessModes: [ReadWriteOnce]
  local: {path: $directory}
  nodeAffinity:
    required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [machine$machine]}]}]}
END
  done
}

# The cgroups of containers would outlive the sandbox.
remove_containers() {
  local runc=(runc --root /run/containerd/runc/k8s.io)
  kill -KILL "${servers[@]}" || true
  "${runc[@]}" list --quiet | xargs --no-run-if-empty --max-args 1 "${runc[@]}" delete --force
} >>tools.log 2>&1

start_kubernetes() {
  local machine
  trap '[ $? = 0 ] || show_logs >&2; remove_containers' EXIT
  protect_machine
  start_network
  start_control_plane
  make_images
  for machine in "${MACHINES[@]}"; do start_machine "$machine"; done
  kubectl create --filename - >>tools.log <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
END
  until_it_works kubectl wait --for condition=Ready "${MACHINES[@]/#/node/machine}"
}
