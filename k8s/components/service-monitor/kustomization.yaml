# Makes the Prometheus operator scrape all processes. Prometheus must run in the namespace `monitoring`
# (base/network.yaml).
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - service-monitor.yaml
