# Has cert-manager make the CA of the installation, in place of `dbfs cert init`: it writes the secret `dbfs-ca`, from which each
# pod gets a certificate as before. Every process needs a key of its own, which one Certificate for all pods of a StatefulSet would
# not give them. To have the CA signed by one of yours, patch `issuerRef` of the Certificate.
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
