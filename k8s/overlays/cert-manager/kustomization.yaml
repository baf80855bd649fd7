# As ha, with a CA of cert-manager.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: dbfs
resources:
  - ../ha
components:
  - ../../components/cert-manager
