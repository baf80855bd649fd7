# No server of DBFS calls the Kubernetes API.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: dbfs
automountServiceAccountToken: false
