# The ha overlay, with Prometheus scraping, alerts and dashboards.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: dbfs
resources:
  - ../ha
components:
  - ../../components/service-monitor
  - ../../components/prometheus-rule
  - ../../components/dashboards
