# docs/operate/kubernetes.md explains the installation.

image:
  repository: oprc
  tag: "" # the version of the chart by default
  pullPolicy: IfNotPresent

# An existing Secret with the keys `mesh-secret` and `root-key`.
secret: oprc

# The domain of the Kubernetes cluster.
clusterDomain: cluster.local

mesh:
  # `quic` is mutual TLS over UDP, with certificates from the mesh secret. `tcp` is not encrypted.
  protocol: quic

# Closes the mesh port for pods of other releases and applications. Peers have the format of `from`
# in a NetworkPolicy.
networkPolicy:
  enabled: true
  # More peers of the mesh, such as Zenoh clients:
  # [{ podSelector: { matchLabels: { app: sensors } } }].
  meshPeers: []
  # Peers that may reach the HTTP ports of gateways and hosts. An empty list allows all.
  httpClients: []
  # Lets hosts and gateways connect to port 7447 only of members, and to all other ports anywhere.
  # Needs a network plugin with `endPort`.
  restrictMeshEgress: false

hosts:
  replicas: 3
  # Number of hosts that create the cluster. Do not change it later.
  bootstrapExpect: 3
  # Labels by which grids select these hosts, such as [disk=ssd].
  labels: []
  # A label such as tenant=acme: the hosts then take only the grids whose selectors name it.
  reservedFor: ""
  storage:
    size: 20Gi
    className: "" # the default class of the Kubernetes cluster
  # Threads for calls, which can keep as many processors busy.
  threads: 4
  # A host needs at least 1Gi. A limit on processor time would delay calls while a component is
  # compiled.
  resources:
    requests: { cpu: "1", memory: 8Gi }
    limits: { memory: 8Gi }
  # More flags of `oprc host`, such as --replicas=5.
  args: []
  # Keys of the table [tuning], such as `groups: 3`: see docs/reference/settings.md.
  tuning: {}
  # More fields of the pods, such as nodeSelector, tolerations or imagePullSecrets.
  podSpec: {}

# More hosts, in one StatefulSet for each pool. A pool has its own `replicas`, `labels` and
# `reservedFor`. It inherits the other keys of `hosts`, and can override them.
#   acme: { replicas: 3, reservedFor: tenant=acme, storage: { size: 100Gi } }
pools: {}

# Grids that a Job creates or updates after each installation and upgrade. It removes none.
#   acme: { selector: [tenant=acme], classes: ["Acme*"], partitions: 16, replicas: 3 }
grids: {}

# How this Job reaches the gateways.
gridJob:
  # An existing Secret whose key `token` has an API key with the scope admin. By default, the Job
  # uses the root key.
  keySecret: ""
  # With gateways.tlsSecret: a URL of the gateways with a name that their certificate has.
  server: ""
  # An existing Secret with `ca.crt`, if a private authority has signed this certificate.
  caSecret: ""

gateways:
  replicas: 2
  # Set it after you have created a key with the scope admin: the root key cannot be revoked.
  disableRootKey: false
  # An existing Secret with `tls.crt` and `tls.key`: enables HTTPS.
  tlsSecret: ""
  service:
    type: ClusterIP
    port: 8080
    annotations: {}
  resources:
    requests: { cpu: 500m, memory: 512Mi }
    limits: { memory: 6Gi }
  # More flags of `oprc gateway`, such as --trusted-proxy=10.0.0.0/8 or --site=Shop=shop.example.
  args: []
  # Keys of the table [tuning]. Clients can fill these two limits, so change them together with the
  # memory limit: see docs/operate/kubernetes.md.
  tuning:
    max-connections: 1024
    max-streams: 768
  podSpec: {}

# Lets the Prometheus Operator read the metrics of all pods.
podMonitor:
  enabled: false
  # An existing Secret whose key `token` has an API key with the scope `metrics`.
  keySecret: oprc-prometheus
