{{- if not .Values.external.endpoints }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: dbfs
  namespace: {{ quote $.Release.Namespace }}
automountServiceAccountToken: false
---
# The name is fixed, because Helm would delete an earlier ConfigMap while the pods that await their restart mount it.
apiVersion: v1
kind: ConfigMap
metadata:
  name: dbfs-config
  namespace: {{ quote $.Release.Namespace }}
data:
  config.yaml: |
    {{- include "dbfs.config" . | nindent 4 }}
{{- if .Values.backups.enabled }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: dbfs-backups
  namespace: {{ quote $.Release.Namespace }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Delete=false,Prune=false
spec:
  accessModes: [ReadWriteMany]
  {{- include "dbfs.storage" .Values.backups | nindent 2 }}
{{- end }}
{{- end }}
