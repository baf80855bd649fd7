# Encrypts the data of all supernodes and nodes with the master keys in the secret `dbfs-master-key`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: StatefulSet, labelSelector: app.kubernetes.io/name=dbfs}
    path: patch.yaml
