{{- if .Values.monitoring.enabled }}
{{- $labels := merge (dict "app.kubernetes.io/name" "dbfs") .Values.monitoring.labels }}
{{- if not .Values.external.endpoints }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: dbfs
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ toJson $labels }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {app.kubernetes.io/name: dbfs}
  endpoints:
    - port: metrics
      interval: 15s
      authorization:
        credentials: {name: dbfs-metrics, key: token}
{{- end }}
{{- if .Values.csi.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: dbfs-csi
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ toJson $labels }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {app.kubernetes.io/name: dbfs-csi}
  podMetricsEndpoints:
    - {port: metrics, interval: 15s}
{{- end }}
{{- if .Values.monitoring.rulesAndDashboards }}
{{- $rules := .Files.Glob "monitoring/rules/*.yml" }}
{{- if not $rules }}
{{- fail "k8s/chart/monitoring must be a symbolic link to monitoring/, or a copy of it" }}
{{- end }}
{{- range $path, $_ := $rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: dbfs-{{ base $path | trimSuffix ".yml" }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ toJson $labels }}
spec:
  {{- $.Files.Get $path | nindent 2 }}
{{- end }}
{{- range $path, $_ := .Files.Glob "monitoring/dashboards/*.json" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: dbfs-dashboard-{{ base $path | trimSuffix ".json" }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ merge (dict "grafana_dashboard" "1") $labels | toJson }}
data:
  dbfs-{{ base $path }}: {{ $.Files.Get $path | quote }}
{{- end }}
{{- end }}
{{- end }}
