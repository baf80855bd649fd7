# One supernode, one node and one gateway, to try DBFS on a single host. There is one copy of everything: do not keep
# data here that you need.
supernodes:
  replicas: 1
  metadata: {size: 1Gi}
  resources:
    requests: {cpu: 50m, memory: 128Mi}
nodes:
  replicas: 1
  metadata: {size: 1Gi}
  chunks: {size: 10Gi}
  resources:
    requests: {cpu: 50m, memory: 256Mi}
gateways:
  replicas: 1
  resources:
    requests: {cpu: 50m, memory: 128Mi}
