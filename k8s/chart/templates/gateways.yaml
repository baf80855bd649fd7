{{- if not .Values.external.endpoints }}
{{- $own := .Values.gateways }}
{{- $expose := .Values.expose }}
{{- $labels := dict "app.kubernetes.io/name" "dbfs" "app.kubernetes.io/component" "gateway" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: gateway
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ toJson $labels }}
spec:
  replicas: {{ int $own.replicas }}
  selector:
    matchLabels: {{ toJson $labels }}
  template:
    metadata:
      labels: {{ toJson $labels }}
      annotations:
        kubectl.kubernetes.io/default-container: gateway
        checksum/config: {{ omit (include "dbfs.config" . | fromYaml) "supernode" "chunkserver" | toJson | sha256sum | quote }}
    spec:
      terminationGracePeriodSeconds: 60
      {{- include "dbfs.serverPod" . | nindent 6 }}
      {{- include "dbfs.restrictedPod" (list $ $own) | nindent 6 }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ toJson $labels }}
        {{- with .Values.supernodes.siteLabel }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ toJson $labels }}
        {{- end }}
      initContainers:
        - name: identity
          {{- include "dbfs.identityContainer" . | nindent 10 }}
          args:
            - cert
            - issue
            - --ca-dir=/etc/dbfs-ca
            - --gateway
            - --host=gateway.$(NAMESPACE).svc
            - --host=localhost
            {{- if eq $expose.type "loadBalancer" }}
            {{- range list $expose.webHost $expose.s3Host | compact | uniq }}
            - --host={{ . }}
            {{- end }}
            {{- end }}
            - /run/dbfs/identity
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
      containers:
        - name: gateway
          {{- include "dbfs.serverContainer" . | nindent 10 }}
          args: [gateway, --config=/etc/dbfs/config.yaml]
          env:
            {{- include "dbfs.serverVariables" . | nindent 12 }}
            - {name: DBFS__GATEWAY__NAME, value: $(POD)}
            - name: DBFS__GATEWAY__HOST
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: DBFS__GATEWAY__PUBLIC_URL
              value: {{ include "dbfs.publicUrl" (dict "type" $expose.type "host" $expose.webHost "port" 7080) }}
            - name: DBFS__GATEWAY__S3__PUBLIC_URL
              value: {{ include "dbfs.publicUrl" (dict "type" $expose.type "host" $expose.s3Host "port" 7090) }}
            - name: DBFS__GATEWAY__ALLOWED_HOSTS
              value: {{ append (dig "gateway" "allowed_hosts" list .Values.config) "gateway.$(NAMESPACE).svc" | toJson | quote }}
            - {name: DBFS__GATEWAY__IDENTITY_DIR, value: /run/dbfs/identity}
            - {name: DBFS__GATEWAY__LISTEN, value: "[::]:7080"}
            - {name: DBFS__GATEWAY__S3__LISTEN, value: "[::]:7090"}
            - name: DBFS__GATEWAY__SUPERNODES
              value: {{ include "dbfs.supernodes" . }}
            {{- if or $expose.trustedProxies (ne $expose.type "none") }}
            - name: DBFS__GATEWAY__TRUSTED_PROXIES
              value: {{ toJson $expose.trustedProxies | quote }}
            {{- end }}
            {{- if $own.accessLog }}
            - {name: DBFS__GATEWAY__ACCESS_LOG__ENABLED, value: "true"}
            {{- end }}
          ports:
            - {name: web, containerPort: 7080}
            - {name: s3, containerPort: 7090}
            - {name: metrics, containerPort: 9100}
          resources: {{ toJson $own.resources }}
          volumeMounts:
            - {name: config, mountPath: /etc/dbfs, readOnly: true}
            - {name: run, mountPath: /run/dbfs}
      volumes:
        {{- include "dbfs.serverVolumes" . | nindent 8 }}
---
apiVersion: v1
kind: Service
metadata:
  name: gateway
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ toJson $labels }}
spec:
  selector: {{ toJson $labels }}
  ports:
    - {name: https, port: 7080, targetPort: web, appProtocol: https}
    - {name: s3, port: 7090, targetPort: s3, appProtocol: https}
---
apiVersion: v1
kind: Service
metadata:
  name: gateway-metrics
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ toJson $labels }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ toJson $labels }}
  ports:
    - {name: metrics, port: 9100, targetPort: metrics}
---
{{ include "dbfs.disruptionBudget" (dict "name" "gateway" "namespace" .Release.Namespace "labels" $labels) }}
{{- end }}
