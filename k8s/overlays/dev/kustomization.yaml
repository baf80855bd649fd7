# One supernode and a cluster of one node, to try DBFS on a single host. There is one copy of everything: do not keep
# data here that you need.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: dbfs
resources:
  - ../../base
  - alpha
patches:
  - path: supernode.yaml
  - path: node.yaml
  - path: gateway.yaml
