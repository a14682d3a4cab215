# The defaults deploy three nodes with replication factor 3. Set image.repository to the registry
# that you pushed the image to. See docs/operate/kubernetes.md.

# Number of nodes: 1, or at least 3.
replicas: 3

# CPU request per node. Also sets the shard count, which is fixed at a node's first start.
cpu: 2

# Memory request and limit per node.
memory: 2Gi

storage:
  # Can be increased later if the storage class supports volume expansion.
  size: 50Gi
  # Empty selects the default class. Requires block storage with XFS or ext4, not a network file
  # system.
  className: ""

image:
  repository: headrace
  # Defaults to the chart's appVersion.
  tag: ""
  # A sha256:… digest takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Example: [{name: my-registry}]
  pullSecrets: []

# Node settings as in headrace.yaml (docs/operate/configuration.md), validated at install time.
# Cluster-wide settings such as retention are only initialized from here. Change them later with
# `headrace cluster apply`.
config: {}

# Access for clients outside the Kubernetes cluster.
external:
  enabled: false
  # LoadBalancer creates one Service per node. NodePort allows at most one node per host.
  type: LoadBalancer
  # DNS name of each node's load balancer. NodePort advertises the host IP instead.
  host: "{pod}.kafka.example.com"
  port: 9094
  # Service annotations.
  # Example: {external-dns.alpha.kubernetes.io/hostname: "{pod}.kafka.example.com"}
  annotations: {}

# Providing a certificate enables TLS and authentication on port 9093 and all HTTP ports.
tls:
  # A Secret with tls.crt, tls.key and ca.crt.
  secretName: ""
  # Alternatively, a cert-manager issuer. Example: {name: my-issuer, kind: Issuer}
  # Anyone with access to this issuer can obtain a node certificate.
  issuerRef: {}
  # Request the URI that marks a node certificate. Disable it for an issuer that rejects URIs.
  markNodes: true
  # TLS between nodes. Migrate a running cluster in three upgrades: accepted, preferred, required.
  betweenNodes: required
  # Keep the unauthenticated port 9092. Its clients act as User:ANONYMOUS and need ACLs.
  openPort: true

networkPolicy:
  enabled: true
  # NetworkPolicy peers allowed to reach ports 9092-9094, 8081 and 8082. Empty allows all.
  clients: []
  # NetworkPolicy peers allowed to reach the admin port, which serves metrics.
  monitoring: []

# Create a PodMonitor and alert rules for the Prometheus Operator, and a Grafana dashboard.
monitoring: false

# Overrides for the pod template. Example: {spec: {priorityClassName: high}}
podTemplate: {}

# DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local
