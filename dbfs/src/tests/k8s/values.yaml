# For chart.rs. The quoted names must stay strings in the manifests.
image: {tag: "1.10", pullSecrets: ["1"]}
supernodes:
  metadata: {storageClass: "2"}
  nodeSelector: {storage: "true"}
  tolerations: [{key: storage, operator: Exists}]
clusters:
  "no": {site: "3", chunks: {size: 2Ti}}
gateways: {accessLog: true}
expose: {type: loadBalancer, webHost: 192.0.2.1, s3Host: 192.0.2.1, annotations: {port: "4"}}
existingSecrets: {ca: "5", admin: "6", masterKey: "7"}
encryption: {enabled: true}
backups: {enabled: true}
monitoring: {enabled: true, labels: {release: "8"}, namespace: "9"}
egress:
  - ports: [{port: 443}]
config:
  supernode:
    limits: {chunk_bytes: 16777216}
csi:
  enabled: true
  kubeletDirectory: /var/lib/k0s/kubelet/
  storageClass: {name: "10", mountOptions: [cache_size=20GiB]}
