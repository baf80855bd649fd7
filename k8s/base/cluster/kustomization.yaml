# The nodes of one unnamed cluster. An overlay names each cluster: see overlays/ha/alpha.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - nodes.yaml
