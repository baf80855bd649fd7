# Adds the components that no overlay uses, for the comparison with the chart.
namespace: dbfs
resources:
  - ../../../../../k8s/overlays/monitoring
components:
  - ../../../../../k8s/components/metrics-token
  - ../../../../../k8s/components/backups
