{{/*
Parts of the supernodes, nodes and gateways. A test keeps the result equal to k8s/base, whose comments give the reasons.
Unless stated otherwise, the argument is the root context.
*/}}

{{- define "dbfs.serverPod" -}}
serviceAccountName: dbfs
automountServiceAccountToken: false
{{ include "dbfs.pod" . }}
{{- end }}

{{/* The init container that issues the pod's certificate, without its arguments and variables. */}}
{{- define "dbfs.identityContainer" -}}
{{ include "dbfs.image" . }}
{{ include "dbfs.restrictedContainer" . }}
resources:
  requests: {cpu: 50m, memory: 32Mi}
  limits: {memory: 128Mi}
volumeMounts:
  - {name: ca, mountPath: /etc/dbfs-ca, readOnly: true}
  - {name: run, mountPath: /run/dbfs}
{{- end }}

{{- define "dbfs.serverContainer" -}}
{{ include "dbfs.image" . }}
{{ include "dbfs.restrictedContainer" . }}
startupProbe:
  httpGet: {path: /quorumz, port: metrics}
  periodSeconds: 2
  failureThreshold: 43200
{{ include "dbfs.readinessProbe" . }}
{{ include "dbfs.livenessProbe" . }}
{{- end }}

{{- define "dbfs.serverVariables" -}}
{{ include "dbfs.podVariables" . }}
- {name: HOME, value: /run/dbfs}
- {name: DBFS_CA, value: /run/dbfs/identity/ca.pem}
- {name: DBFS_ENDPOINTS, value: "dbfs:7001,supernodes:7001"}
- {name: DBFS_POD, value: $(NAMESPACE)/$(POD)}
{{- end }}

{{- define "dbfs.serverVolumes" -}}
- name: config
  configMap: {name: dbfs-config}
- name: ca
  secret:
    secretName: {{ include "dbfs.caSecret" . }}
    {{- if .Values.existingSecrets.caFromCertManager }}
    items:
      - {key: tls.crt, path: ca.pem}
      - {key: tls.key, path: ca.key}
    {{- end }}
- name: run
  emptyDir: {medium: Memory, sizeLimit: 16Mi}
{{- end }}

{{/* A member is a supernode or a node. */}}
{{- define "dbfs.memberVariables" -}}
{{ include "dbfs.serverVariables" . }}
{{- if .Values.encryption.enabled }}
- {name: DBFS__ENCRYPTION__KEY_FILE, value: /etc/dbfs-key/master.key}
{{- end }}
{{- end }}

{{- define "dbfs.memberMounts" -}}
- {name: config, mountPath: /etc/dbfs, readOnly: true}
- {name: run, mountPath: /run/dbfs}
- {name: tmp, mountPath: /tmp}
- {name: metadata, mountPath: /var/lib/dbfs/metadata}
{{- if .Values.encryption.enabled }}
- {name: master-key, mountPath: /etc/dbfs-key, readOnly: true}
{{- end }}
{{- end }}

{{- define "dbfs.memberVolumes" -}}
{{ include "dbfs.serverVolumes" . }}
- name: tmp
  emptyDir: {sizeLimit: 1Gi}
{{- if .Values.encryption.enabled }}
- name: master-key
  secret: {secretName: {{ include "dbfs.masterKeySecret" . }}}
{{- end }}
{{- end }}

{{/* The argument is the labels of the group. */}}
{{- define "dbfs.statefulSet" -}}
podManagementPolicy: Parallel
updateStrategy: {type: OnDelete}
persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
selector:
  matchLabels: {{ toJson . }}
{{- end }}

{{/* The argument is the labels of the group. */}}
{{- define "dbfs.spreadMembers" -}}
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {{ toJson . }}
topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{ toJson . }}
{{- end }}

{{/* The argument has size and storageClass. */}}
{{- define "dbfs.storage" -}}
resources:
  requests: {storage: {{ .size }}}
{{- with .storageClass }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* The argument has name, namespace and labels. */}}
{{- define "dbfs.disruptionBudget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{ toJson . }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ toJson .labels }}
{{- end }}
