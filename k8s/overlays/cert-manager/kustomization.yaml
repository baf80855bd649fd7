# The ha overlay, with a CA created by cert-manager.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: dbfs
resources:
  - ../ha
components:
  - ../../components/cert-manager
