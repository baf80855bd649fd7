# The ha overlay, reachable at https://files.example.org, and with S3 at https://s3.example.org, through the listener
# `https` of an existing Gateway. Copy the patches into your overlay and change their values.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: dbfs
resources:
  - ../ha
components:
  - ../../components/gateway-api
  - ../../components/s3-gateway-api
patches:
  - target: {kind: HTTPRoute}
    patch: |-
      - {op: add, path: /spec/parentRefs, value: [{name: public, namespace: gateways, sectionName: https}]}
  - target: {kind: HTTPRoute, name: gateway}
    patch: |-
      - {op: replace, path: /spec/hostnames, value: [files.example.org]}
  - target: {kind: HTTPRoute, name: s3}
    patch: |-
      - {op: replace, path: /spec/hostnames, value: [s3.example.org]}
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
                  # The addresses of the Gateway's proxies, such as ["10.244.0.0/16"].
                  - {name: DBFS__GATEWAY__TRUSTED_PROXIES, value: "[]"}
