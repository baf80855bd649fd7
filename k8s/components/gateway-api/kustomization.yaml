# Exposes the gateways' web port through Gateway API 1.4 or later.
# k8s/overlays/gateway-api shows how to set the host name.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [route.yaml]
