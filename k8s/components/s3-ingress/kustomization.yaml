# Exposes the gateways' S3 port through an ingress controller. k8s/overlays/ingress shows how to set the host name.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [ingress.yaml]
