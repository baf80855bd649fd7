apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: dbfs-self-signed
  labels: {app.kubernetes.io/name: dbfs}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: dbfs-ca
  labels: {app.kubernetes.io/name: dbfs}
spec:
  secretName: dbfs-ca
  isCA: true
  commonName: DBFS installation CA
  # Keep the key on renewal, so that issued certificates stay valid and no pod has to restart.
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Never}
  duration: 87600h
  issuerRef: {group: cert-manager.io, kind: Issuer, name: dbfs-self-signed}
