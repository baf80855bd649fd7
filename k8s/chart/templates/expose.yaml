{{- /* Any controller must use HTTPS to the pods, and must neither buffer nor limit bodies. */}}
{{- define "dbfs.nginxAnnotations" }}
nginx.ingress.kubernetes.io/backend-protocol: HTTPS
nginx.ingress.kubernetes.io/proxy-body-size: "0"
nginx.ingress.kubernetes.io/proxy-buffering: "off"
nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
nginx.ingress.kubernetes.io/proxy-read-timeout: "300"
nginx.ingress.kubernetes.io/proxy-send-timeout: "300"
{{- if eq .name "s3" }}
nginx.ingress.kubernetes.io/proxy-buffer-size: 16k
{{- end }}
{{- end }}

{{- $expose := .Values.expose }}
{{- $ports := list }}
{{- with $expose.webHost }}
{{- $ports = append $ports (dict "host" . "name" "gateway" "number" 7080 "servicePort" "https" "podPort" "web") }}
{{- end }}
{{- with $expose.s3Host }}
{{- $ports = append $ports (dict "host" . "name" "s3" "number" 7090 "servicePort" "s3" "podPort" "s3") }}
{{- end }}

{{- range $ports }}
---
# Admits any source, because a proxy may run in any namespace or on the host network.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .name }}{{ if eq $expose.type "gatewayApi" }}-route{{ end }}
  namespace: {{ quote $.Release.Namespace }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: dbfs, app.kubernetes.io/component: gateway}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: {{ .number }}}
{{- if eq $expose.type "ingress" }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ .name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {app.kubernetes.io/name: dbfs}
  annotations:
    {{- mergeOverwrite (include "dbfs.nginxAnnotations" . | fromYaml) $expose.annotations | toYaml | nindent 4 }}
spec:
  {{- with $expose.ingressClass }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
    - {hosts: [{{ quote .host }}], secretName: dbfs-{{ .podPort }}}
  rules:
    - host: {{ quote .host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: gateway, port: {name: {{ .servicePort }}}}
{{- else if eq $expose.type "gatewayApi" }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: {{ .name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {app.kubernetes.io/name: dbfs}
  {{- with $expose.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  parentRefs: {{ toJson $expose.parentRefs }}
  hostnames: [{{ quote .host }}]
  rules:
    - backendRefs:
        - {name: gateway, port: {{ .number }}}
      timeouts: {request: 0s}
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata:
  name: {{ .name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {app.kubernetes.io/name: dbfs}
spec:
  targetRefs:
    - {group: "", kind: Service, name: gateway, sectionName: {{ .servicePort }}}
  validation:
    hostname: gateway.{{ $.Release.Namespace }}.svc
    caCertificateRefs:
      - {group: "", kind: ConfigMap, name: dbfs-backend-ca}
{{- end }}
{{- end }}

{{- if eq $expose.type "loadBalancer" }}
---
apiVersion: v1
kind: Service
metadata:
  name: gateway-public
  namespace: {{ quote $.Release.Namespace }}
  labels: {app.kubernetes.io/name: dbfs}
  annotations: {{ toJson $expose.annotations }}
spec:
  type: LoadBalancer
  # Keeps the clients' addresses, for login throttling and the audit log.
  externalTrafficPolicy: Local
  selector: {app.kubernetes.io/name: dbfs, app.kubernetes.io/component: gateway}
  ports:
    {{- range $ports }}
    - {name: {{ .servicePort }}, port: {{ .number }}, targetPort: {{ .podPort }}}
    {{- end }}
{{- end }}
