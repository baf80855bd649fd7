# Pods in this namespace can reach only each other and DNS. They accept connections from pods labelled `dbfs-client:
# "true"` in any namespace, and from Prometheus in the namespace `monitoring`.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: dbfs
spec:
  podSelector: &processes
    matchLabels: {app.kubernetes.io/name: dbfs}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector: *processes
        - namespaceSelector: {}
          podSelector:
            matchLabels: {dbfs-client: "true"}
      ports: &ports
        - {port: 7001}
        - {port: 7080}
        - {port: 7090}
        - {port: 7101}
        - {port: 7102}
        - {port: 7103}
    - from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: monitoring}
      ports:
        - {port: 9100}
  egress:
    - to:
        - podSelector: *processes
      ports: *ports
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
