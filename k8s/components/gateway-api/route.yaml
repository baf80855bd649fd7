apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: gateway
  labels: {app.kubernetes.io/name: dbfs}
spec:
  hostnames: [files.example.org]
  rules:
    - backendRefs:
        - {name: gateway, port: 7080}
      # No limit: a transfer may take hours.
      timeouts: {request: 0s}
---
# The pods serve HTTPS with certificates from the installation's CA.
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata:
  name: gateway
  labels: {app.kubernetes.io/name: dbfs}
spec:
  targetRefs:
    - {group: "", kind: Service, name: gateway, sectionName: https}
  validation:
    # Change "dbfs" if you use another namespace.
    hostname: gateway.dbfs.svc
    caCertificateRefs:
      - {group: "", kind: ConfigMap, name: dbfs-backend-ca}
---
# Admits any source to the web port, because a proxy may run in any namespace or on the host network.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: gateway-route
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: dbfs, app.kubernetes.io/component: gateway}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 7080}
