# What every installation has: the namespace, the supernodes, who may connect, and the configuration of all processes.
# The nodes of a cluster are in cluster/. See docs/install/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: dbfs
resources:
  - namespace.yaml
  - service-account.yaml
  - supernodes.yaml
  - network.yaml
# The name of the ConfigMap contains a hash of the file, so that a change restarts the pods, one after the other.
configMapGenerator:
  - name: dbfs-config
    files: [config.yaml]
