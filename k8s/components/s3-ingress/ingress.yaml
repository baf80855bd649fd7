apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: s3
  labels: {app.kubernetes.io/name: dbfs}
  # Any controller must use HTTPS to the pods, and must neither buffer nor limit bodies. For metadata names with "_",
  # set enable-underscores-in-headers in the ConfigMap of ingress-nginx.
  annotations:
    nginx.ingress.kubernetes.io/backend-protocol: HTTPS
    nginx.ingress.kubernetes.io/proxy-body-size: "0"
    nginx.ingress.kubernetes.io/proxy-buffer-size: 16k
    nginx.ingress.kubernetes.io/proxy-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-read-timeout: "300"
    nginx.ingress.kubernetes.io/proxy-send-timeout: "300"
spec:
  tls:
    - {hosts: [s3.example.org], secretName: dbfs-s3}
  rules:
    - host: s3.example.org
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: gateway, port: {name: s3}}
---
# Admits any source to the S3 port, because a controller may run in any namespace or on the host network.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: s3
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: dbfs, app.kubernetes.io/component: gateway}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 7090}
