{{- /* Rules that involve several values. A schema could express them, but not with a useful message. */}}
{{- with .Values }}
{{- if and .existingSecrets.caFromCertManager (not .existingSecrets.ca) }}
{{- fail "existingSecrets.caFromCertManager needs the secret's name in existingSecrets.ca" }}
{{- end }}
{{- if and .existingSecrets.masterKey (not .encryption.enabled) }}
{{- fail "existingSecrets.masterKey encrypts nothing without encryption.enabled" }}
{{- end }}
{{- if and (ne .expose.type "none") (not (or .expose.webHost .expose.s3Host)) }}
{{- fail "expose.type needs expose.webHost or expose.s3Host" }}
{{- end }}
{{- if and (eq .expose.type "none") (or .expose.webHost .expose.s3Host) }}
{{- fail "expose.webHost and expose.s3Host need expose.type" }}
{{- end }}
{{- if and (has .expose.type (list "ingress" "gatewayApi")) (eq .expose.webHost .expose.s3Host) }}
{{- fail "expose.webHost and expose.s3Host must differ" }}
{{- end }}
{{- if and (eq .expose.type "gatewayApi") (not .expose.parentRefs) }}
{{- fail "expose.type gatewayApi needs expose.parentRefs" }}
{{- end }}
{{- if and .csi.enabled (semverCompare "<1.29.0-0" $.Capabilities.KubeVersion.Version) }}
{{- fail "csi.enabled needs Kubernetes 1.29 or later" }}
{{- end }}
{{- if and .csi.enabled .csi.dynamic }}
{{- $claims := list .backups }}
{{- range include "dbfs.groups" $ | fromYaml }}
{{- $claims = concat $claims (pick . "metadata" "chunks" | values) }}
{{- end }}
{{- range $claims }}
{{- if eq .storageClass $.Values.csi.storageClass.name }}
{{- fail "DBFS cannot keep its own data or backups on the class in csi.storageClass.name" }}
{{- end }}
{{- end }}
{{- end }}
{{- if .external.endpoints }}
{{- if not (and .csi.enabled .existingSecrets.ca) }}
{{- fail "external.endpoints needs csi.enabled and existingSecrets.ca" }}
{{- end }}
{{- if and .csi.dynamic (not .existingSecrets.admin) }}
{{- fail "external.endpoints needs existingSecrets.admin, unless csi.dynamic is false" }}
{{- end }}
{{- if or .encryption.enabled .backups.enabled .config .egress (ne .expose.type "none") }}
{{- fail "with external.endpoints there are no servers, so remove encryption, backups, config, egress and expose" }}
{{- end }}
{{- end }}
{{- end }}
