# Uses cert-manager instead of `dbfs cert init` to create the CA in the secret `dbfs-ca`. Each pod still issues its own
# certificate from it: every process needs its own key, which one Certificate per StatefulSet would not provide. To sign
# the CA with your own issuer, patch the Certificate's `issuerRef`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - authority.yaml
patches:
  - target: {kind: StatefulSet}
    patch: |-
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: each}
      spec:
        template:
          spec:
            volumes:
              - name: ca
                secret:
                  items:
                    - {key: tls.crt, path: ca.pem}
                    - {key: tls.key, path: ca.key}
  - target: {kind: Deployment, name: gateway}
    patch: |-
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: gateway}
      spec:
        template:
          spec:
            volumes:
              - name: ca
                secret:
                  items:
                    - {key: tls.crt, path: ca.pem}
                    - {key: tls.key, path: ca.key}
