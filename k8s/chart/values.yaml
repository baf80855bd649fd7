# The defaults need three hosts, any one of which can fail. values-dev.yaml fits one host.
# See docs/install/kubernetes.md.

image:
  # The image that you built from packaging/Dockerfile.
  repository: registry.example.org/dbfs
  # Empty: the chart's version. Quote a tag that looks like a number, or use --set-string.
  tag: ""
  # Names of secrets with registry credentials.
  pullSecrets: []

supernodes:
  # 1, 3 or 5, each on its own host.
  replicas: 3
  # The label of the hosts whose values are the sites: topology.kubernetes.io/region or topology.kubernetes.io/zone.
  # The pods are spread over them. Needs Kubernetes 1.35. Empty: a pod's site is its label dbfs-site, if it has one.
  siteLabel: ""
  # An empty storageClass selects the default class.
  metadata: {size: 20Gi, storageClass: ""}
  # No CPU limit: a throttled member misses heartbeats.
  resources:
    requests: {cpu: 250m, memory: 512Mi}
    limits: {memory: 2Gi}
  # These two also place the chart's Jobs and the CSI controller.
  nodeSelector: {}
  tolerations: []

# The nodes of every cluster.
nodes:
  # 3 or more, each on its own host. With 1, there is one copy of each file.
  replicas: 3
  # Also holds key-value stores and the read cache.
  metadata: {size: 20Gi, storageClass: ""}
  chunks: {size: 200Gi, storageClass: ""}
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 4Gi}
  nodeSelector: {}
  tolerations: []
  # The cluster's site. Copies are spread over sites, and clients prefer their own. `dbfs cluster set` overrides it.
  site: ""

# The clusters by name. Each may override keys of `nodes`, as in `beta: {replicas: 6, site: paris}`.
clusters:
  alpha: {}

gateways:
  replicas: 2
  # Writes one line of JSON for each request to the pods' logs. See docs/operate/monitoring.md.
  accessLog: false
  # Raise the memory together with gateway.limits.memory_bytes_max.
  resources:
    requests: {cpu: 250m, memory: 512Mi}
    limits: {memory: 1Gi}
  nodeSelector: {}
  tolerations: []

# Access to the gateways from outside the Kubernetes cluster.
expose:
  # none, gatewayApi, ingress or loadBalancer.
  type: none
  # The public names of the console and of S3. A port without a name is not exposed.
  webHost: ""
  s3Host: ""
  # The addresses of the proxies, such as [10.244.0.0/16].
  trustedProxies: []
  # For gatewayApi: the listener, such as [{name: public, namespace: gateways, sectionName: https}].
  parentRefs: []
  # For ingress. Empty: the default class. The certificates are in the secrets dbfs-web and dbfs-s3.
  ingressClass: ""
  # Added to the HTTPRoutes, the Ingresses or the Service.
  annotations: {}

# Names of secrets that you provide. Empty: the chart creates the secret once, and never changes or deletes it.
existingSecrets:
  # In place of dbfs-ca. Keys: ca.pem and ca.key.
  ca: ""
  # Whether that secret has cert-manager's keys instead: tls.crt and tls.key.
  caFromCertManager: false
  # In place of dbfs-admin. Keys: password, and optionally access-key-id and secret-access-key.
  admin: ""
  # In place of dbfs-master-key. Key: master.key.
  masterKey: ""

# On OpenShift, run as the user 10001 instead of one that OpenShift assigns. The service accounts then need the SCC
# nonroot-v2. Other platforms always use 10001.
fixedUser: false

# Encryption at rest. It cannot be turned off again.
encryption:
  enabled: false

# Scheduled backups of the metadata, on the claim dbfs-backups. The class must support ReadWriteMany.
backups:
  enabled: false
  size: 100Gi
  storageClass: ""

# Objects for the Prometheus operator and Grafana's sidecar.
monitoring:
  enabled: false
  # They cover all installations, so turn them off in a second one.
  rulesAndDashboards: true
  # Must match serviceMonitorSelector and ruleSelector of your Prometheus.
  labels: {}
  # The network policy admits Prometheus from this namespace.
  namespace: monitoring

# NetworkPolicy egress rules for supernodes and nodes, to reach an S3 tier, a webhook or an identity provider.
egress: []

# Further settings of the servers. `dbfs config-defaults` lists them. They are stored in a ConfigMap, so put no secret here.
config: {}

# Volumes for pods. The driver runs privileged pods on every host. See docs/volumes.md.
csi:
  enabled: false
  # Also install the controller and the StorageClass, so that a claim creates a bucket.
  dynamic: true
  # A second installation needs another driverName and storageClass.name.
  driverName: csi.dbfs
  storageClass:
    name: dbfs
    # With Delete, deleting a claim or its namespace deletes the files.
    reclaimPolicy: Retain
    mountOptions: []
  kubeletDirectory: /var/lib/kubelet
  provisionerImage: registry.k8s.io/sig-storage/csi-provisioner:v5.3.0
  resizerImage: registry.k8s.io/sig-storage/csi-resizer:v1.14.0

# With endpoints, the chart installs no servers, only the driver for that installation. It then needs existingSecrets.ca
# (without ca.key), and for dynamic volumes existingSecrets.admin.
external:
  # Addresses of supernodes, as host:port.
  endpoints: []
  # The administrator whose password is in existingSecrets.admin.
  user: admin
