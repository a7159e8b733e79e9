# Number of cluster members, each on its own Kubernetes node. Use an odd number, at most 9.
# Two members work too, but need an operator when one fails: see docs/two-nodes.md.
replicas: 3
# IDs of the members that are witnesses: they vote but serve no subscribers. Pod NAME-0 is member 1.
witnesses: []
# Kubernetes nodes that are permanently lost, including their disks. Their members restart on other nodes with empty
# volumes. Remove a name from this list before a node with that name rejoins Kubernetes.
lostNodes: []

# Holdfast's configuration. See docs/configuration.md for the sections and keys. The chart adds the [cluster] and
# [[member]] sections.
config:
  # The anycast addresses that the LACs connect to, and the routers that the members peer with over BGP. Without
  # addresses, the chart does not run BIRD, and the LACs must connect to each member's own address.
  anycast: {}
  #   addresses: ["192.0.2.1"]
  #   neighbours: ["10.1.1.1", "10.2.1.1"]
  pool: []
  #   - name: homes
  #     prefixes: ["100.64.0.0/16"]
  lac: []
  #   - name: carrier
  #     addresses: ["198.51.100.0/24"]
  #     secret_file: carrier
  radius: []
  #   - address: "10.0.0.6"
  #     secret_file: radius

# Name of an existing Secret. Each key is mounted as a file next to the configuration file, so "secret_file: carrier"
# refers to the key "carrier".
secrets: ""

# Certificates with which the members authenticate each other. Values of `source`:
# "job": a Job creates a CA and the certificates once.
# "cert-manager": your cert-manager issuer signs the certificates.
# "secret": an existing Secret contains ca.pem, and node-N.pem and node-N.key for each member N.
certificates:
  source: job
  # Name of the Secret with the certificates [default: RELEASE-certificates]
  secret: ""
  # The cert-manager issuer. Use a CA that signs nothing else.
  issuer:
    name: ""
    kind: Issuer
  # Cluster ID, used in the certificates and as [cluster] id. Never change it after the installation.
  # [default: NAMESPACE.RELEASE]
  clusterId: ""

image:
  repository: holdfast
  # [default: the chart's appVersion]
  tag: ""
  # If set, the digest takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Each member stores its session table on a persistent volume. The storage must honour fdatasync.
storage:
  # [default: the default storage class of the Kubernetes cluster]
  class: ""
  size: 10Gi

# "host": the pods use the host network of their Kubernetes nodes.
# "pod": each pod has its own network namespace. List the Multus networks that lead to the LACs, the core and the
# routers in podAnnotations, and allow the sysctls net.ipv4.ip_forward and net.ipv6.conf.all.forwarding in the
# kubelets.
network: host
# Interfaces between which the XDP fast path forwards: the NICs towards the LACs and the core. If the list is empty,
# the fast path stays off wherever the node has firewall rules for forwarded packets, as it does with kube-proxy.
# Subscriber traffic between the listed interfaces bypasses those rules. See docs/kubernetes.md.
fastPathInterfaces: []
podAnnotations: {}
podLabels: {}

nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
# Node label for the topology spread constraint of the members.
topologyKey: topology.kubernetes.io/zone

# Resources of the daemon's container. If config.node.shards or limits.cpu sets the number of packet threads, the
# default requests follow it, with memory for about 25,000 sessions. Otherwise the daemon starts one thread per CPU, and
# the requests are 1 CPU and 1Gi: about 25,000 sessions with 8 CPUs, or 15,000 with 64. See docs/kubernetes.md.
resources: {}
# Resources of each sidecar container: bird, watch and keeper.
birdResources:
  requests:
    cpu: 50m
    memory: 64Mi

# Validate the configuration in a Job before Helm changes anything. Disable this if the Secret named in `secrets` is
# deployed by the same application, for example by an ExternalSecret under Argo CD.
check: true

# Canary upgrades: only pods with this ordinal or a higher one are updated. With three members, 2 updates only lns-2.
partition: 0

# Time for a member to stop. The member waits until the other members can run without it, but at most this time minus
# 30 seconds. The last 30 seconds are reserved for the shutdown.
terminationGracePeriodSeconds: 150

# The web console and the HTTP API, behind the Service NAME-web. They are off without tlsSecret. Add the accounts to
# config.account; "holdfast account" prints their hashes.
# Behind an ingress controller, set config.web.trusted_proxies. For single sign-on, also set config.web.sso_secret_file
# to a key of the Secret in `secrets`, and list the groups of each role, such as config.web.sso_support_groups.
web:
  # Name of an existing Secret with tls.crt and tls.key, such as one that cert-manager renews.
  tlsSecret: ""
  serviceType: ClusterIP

# Create a ServiceMonitor and alert rules for the Prometheus Operator, and a dashboard for the Grafana sidecar.
monitoring:
  serviceMonitor: false
  alerts: false
  dashboard: false
  labels: {}

# `helm test` places a call as this subscriber from inside the Kubernetes cluster. The call needs a matching profile
# in config.lac:
#   - name: test
#     host_name: holdfast-call
#     secret_file: test
test:
  user: ""
  # Keys in the Secret named in `secrets`: the subscriber's password, and the tunnel secret of the LAC profile.
  passwordKey: ""
  lacSecretKey: ""
  # Addresses in the core that must answer the subscriber's pings. If empty, only the gateway is pinged.
  ping: []
