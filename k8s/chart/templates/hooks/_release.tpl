{{/* Describes the release for `dbfs k8s init`. dbfs/install/src/k8s/init/release.rs defines the format. */}}
{{- define "dbfs.release" -}}
{{- $existing := .Values.existingSecrets }}
{{- $servers := not .Values.external.endpoints }}
{{- $dynamic := and .Values.csi.enabled .Values.csi.dynamic -}}
secrets:
  - name: {{ include "dbfs.caSecret" . }}
    purpose: ca
    keys:
      - {{ include "dbfs.caCertificate" . }}
      {{- if $servers }}
      - {{ include "dbfs.caKey" . }}
      {{- end }}
    existing: {{ not (empty $existing.ca) }}
  {{- if or $servers $dynamic }}
  - name: {{ include "dbfs.adminSecret" . }}
    purpose: admin
    keys: [password]
    existing: {{ not (empty $existing.admin) }}
  {{- end }}
  {{- if .Values.encryption.enabled }}
  - name: {{ include "dbfs.masterKeySecret" . }}
    purpose: master-key
    keys: [master.key]
    existing: {{ not (empty $existing.masterKey) }}
  {{- end }}
  {{- if and $servers .Values.monitoring.enabled }}
  - {name: dbfs-metrics, purpose: metrics, keys: [token]}
  {{- end }}
  {{- if $dynamic }}
  - {name: dbfs-csi, purpose: key-seed, keys: [key-seed]}
  - {name: dbfs-csi-controller, purpose: controller, keys: [password]}
  {{- end }}
{{- with include "dbfs.groups" . | fromYaml }}
groups:
  {{- range $name, $own := . }}
  - name: {{ $name }}
    replicas: {{ int $own.replicas }}
    claims: {{ pick $own "metadata" "chunks" | toJson }}
  {{- end }}
{{- end }}
{{- end }}
