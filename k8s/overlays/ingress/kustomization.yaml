# The ha overlay, reachable at https://files.example.org, and with S3 at https://s3.example.org.
# Copy the patches into your overlay and change their values.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: dbfs
resources:
  - ../ha
components:
  - ../../components/ingress
  - ../../components/s3-ingress
patches:
  - target: {kind: Ingress, name: gateway}
    patch: |-
      - {op: add, path: /spec/ingressClassName, value: nginx}
      - {op: replace, path: /spec/rules/0/host, value: files.example.org}
      - {op: replace, path: /spec/tls/0/hosts/0, value: files.example.org}
  - target: {kind: Ingress, name: s3}
    patch: |-
      - {op: add, path: /spec/ingressClassName, value: nginx}
      - {op: replace, path: /spec/rules/0/host, value: s3.example.org}
      - {op: replace, path: /spec/tls/0/hosts/0, value: s3.example.org}
  - target: {kind: Deployment, name: gateway}
    patch: |-
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: gateway}
      spec:
        template:
          spec:
            containers:
              - name: gateway
                env:
                  - {name: DBFS__GATEWAY__PUBLIC_URL, value: "https://files.example.org"}
                  - {name: DBFS__GATEWAY__S3__PUBLIC_URL, value: "https://s3.example.org"}
                  # The addresses of the ingress controller, such as ["10.244.0.0/16"].
                  - {name: DBFS__GATEWAY__TRUSTED_PROXIES, value: "[]"}
