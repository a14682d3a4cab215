# Everything has a default: `helm install headrace ./headrace` makes three nodes with three copies of
# each partition. docs/operate/kubernetes.md says more.

# Nodes: 1, or 3 and more.
replicas: 3

# Processors that each node asks for. A node keeps its data in as many parts, for as long as it lives.
cpu: 2

# Memory that each node asks for, and the most that it gets.
memory: 2Gi

storage:
  # May grow later on, where the storage class allows it.
  size: 50Gi
  # Empty: the cluster's default. It must be a block volume with XFS or ext4, never a network file system.
  className: ""

image:
  repository: headrace
  # Empty: the chart's version.
  tag: ""
  # sha256:… counts more than the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # [{name: my-registry}]
  pullSecrets: []

# Properties of the nodes, as in headrace.yaml: docs/operate/configuration.md. Wrong ones are refused here.
config: {}

# For clients outside this Kubernetes cluster.
external:
  enabled: false
  # LoadBalancer: one for each node. NodePort: one port on each host, with one node a host at most.
  type: LoadBalancer
  # How clients outside reach the balancer of one node. With NodePort they use its host's own address.
  host: "{pod}.kafka.example.com"
  port: 9094
  # Of the Services: {external-dns.alpha.kubernetes.io/hostname: "{pod}.kafka.example.com"}
  annotations: {}

# With a certificate, port 9093 and all HTTP ports have TLS and logins.
tls:
  # A Secret with tls.crt, tls.key and ca.crt.
  secretName: ""
  # Or: cert-manager makes it. {name: my-issuer, kind: Issuer}
  # Anyone who can request certificates from this issuer can request a node's.
  issuerRef: {}
  # Request the URI that marks a node certificate. Disable it for an issuer that rejects URIs.
  markNodes: true
  # A running cluster gets there in three upgrades: accepted, preferred, required.
  betweenNodes: required
  # Whether port 9092 stays open, without a login. Its clients are User:ANONYMOUS, and need ACLs.
  openPort: true

networkPolicy:
  enabled: true
  # Who may reach ports 9092 to 9094, 8081 and 8082: peers as in a NetworkPolicy. Empty: everybody.
  clients: []
  # Who may read the metrics, besides the nodes.
  monitoring: []

# For the Prometheus operator: a PodMonitor, alert rules, and a dashboard that Grafana's sidecar finds.
monitoring: false

# What a StatefulSet's pod template has, merged over ours: {spec: {priorityClassName: high}}
podTemplate: {}

# The domain of this Kubernetes cluster's names.
clusterDomain: cluster.local
