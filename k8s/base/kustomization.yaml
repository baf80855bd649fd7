# Common to every installation: the namespace, the supernodes, the gateways, the network policy and the shared
# configuration. The nodes of a cluster are in cluster/. See docs/install/kustomize.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: dbfs
resources:
  - namespace.yaml
  - service-account.yaml
  - supernodes.yaml
  - gateways.yaml
  - network.yaml
# The ConfigMap's name contains a hash of the file, so after a change k8s/restart replaces the pods.
configMapGenerator:
  - name: dbfs-config
    files: [config.yaml]
