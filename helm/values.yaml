# Members of the cluster, one on each Kubernetes node: an odd number, 9 at most.
replicas: 3
# Ids of members that vote and serve nobody: the pod NAME-0 is member 1.
witnesses: []
# Kubernetes nodes that are gone for good, their disks with them: their members begin anew on others. Take a name
# out before a node of that name is back.
lostNodes: []

# Holdfast's configuration: sections and keys are those of the manual's page "Configuration". The chart adds [cluster] and the [[member]]s.
config:
  # What LACs dial, and the routers that the nodes speak BGP with. Without addresses there is no BIRD, and each node is dialled at its own.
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

# Name of a Secret of yours. Each of its keys is a file beside the configuration: "secret_file: carrier" is its key "carrier".
secrets: ""

# How members know each other. "job" makes a CA and certificates once; "cert-manager" asks an issuer of yours; "secret" takes a Secret that
# exists, with ca.pem, and node-1.pem and node-1.key for each member.
certificates:
  source: job
  # Name of the Secret [default: the release's, with "-certificates"]
  secret: ""
  # For cert-manager: the issuer, a CA that is used for nothing else.
  issuer:
    name: ""
    kind: Issuer
  # The name that stands in the certificates, and in [cluster] id [default: namespace and release]. Never change it.
  clusterId: ""

image:
  repository: holdfast
  # [default: the chart's appVersion]
  tag: ""
  # Wins over the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The session table: a volume for each member that outlives its pod, and honours fdatasync.
storage:
  # [default: the cluster's own]
  class: ""
  size: 10Gi

# "host": the pods are in the network of their Kubernetes nodes. "pod": in networks of their own; name those of Multus, by which LACs, core and
# routers are reached, in podAnnotations, and have the kubelets allow the sysctl net.ipv4.ip_forward.
network: host
podAnnotations: {}
podLabels: {}

nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
# Members are spread over these.
topologyKey: topology.kubernetes.io/zone

resources:
  requests:
    cpu: "1"
    memory: 1Gi
# Of each small container beside a member: BIRD, its watch, the keeper.
birdResources:
  requests:
    cpu: 50m
    memory: 64Mi

# Has Helm check the configuration in a Job before it changes anything. Switch it off where the Secret `secrets` comes with the same application, as by
# an ExternalSecret under Argo CD.
check: true

# A new release goes to the members with this number in their pod's name and higher ones alone: with 2 of three members to lns-2.
partition: 0

# How long a member that is to stop may wait until the others can do without it, and 30 s for the rest.
terminationGracePeriodSeconds: 150

# For the Prometheus Operator, and Grafana's sidecar.
monitoring:
  serviceMonitor: false
  alerts: false
  dashboard: false
  labels: {}

# `helm test` dials in as this subscriber, from within the cluster. That needs a LAC profile that fits:
#   - name: test
#     host_name: holdfast-call
#     secret_file: test
test:
  user: ""
  # Keys of the Secret `secrets`: his password, and the secret of that profile.
  passwordKey: ""
  lacSecretKey: ""
  # Addresses in the core that have to answer him; otherwise the gateway alone.
  ping: []
