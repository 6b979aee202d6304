# Sets what the default values leave out, for scripts/check-packages.
mesh: { protocol: tcp }
networkPolicy:
  meshPeers: [{ podSelector: { matchLabels: { app: sensors } } }]
  httpClients: [{ ipBlock: { cidr: 10.0.0.0/8 } }]
  restrictMeshEgress: true
hosts:
  labels: [disk=ssd]
  storage: { className: fast }
  args: [--replicas=5]
  tuning: { groups: 3 }
  podSpec: { tolerations: [{ key: oprc, operator: Exists }] }
pools:
  acme: { replicas: 3, reservedFor: tenant=acme, storage: { size: 100Gi } }
  archive: { replicas: 1, labels: [disk=hdd] }
grids:
  acme: { selector: [tenant=acme], classes: ["Acme*", Billing] }
  archive: { selector: [disk=hdd], classes: ["*"], partitions: 4, replicas: 1 }
gridJob: { keySecret: oprc-admin, server: "https://oprc.example.com", caSecret: gateway-tls }
gateways:
  tlsSecret: gateway-tls
  service: { type: LoadBalancer, annotations: { example.com/internal: "true" } }
  args: [--trusted-proxy=10.0.0.0/8]
  tuning: { idle-timeout: 2m }
  podSpec: { nodeSelector: { kubernetes.io/arch: amd64 } }
