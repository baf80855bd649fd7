# A pod in the namespace `default` that sees the existing path /admin at /data. See docs/volumes.md. It needs the chart
# with csi.enabled, and an access key:
#   kubectl create secret generic static-example --from-env-file=key.env     # the output of `dbfs key create`
apiVersion: v1
kind: PersistentVolume
metadata:
  name: static-example
spec:
  accessModes: [ReadWriteMany]
  # Kubernetes requires a size, but only the quotas of DBFS apply.
  capacity: {storage: 10Gi}
  persistentVolumeReclaimPolicy: Retain
  # Without this, a claim in any namespace could bind the volume and use its key.
  claimRef: {name: static-example, namespace: default}
  csi:
    driver: csi.dbfs
    # Must be unique among the driver's volumes.
    volumeHandle: static-example
    volumeAttributes: {path: /admin}
    nodeStageSecretRef: {name: static-example, namespace: default}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: static-example
spec:
  storageClassName: ""
  volumeName: static-example
  accessModes: [ReadWriteMany]
  resources:
    requests: {storage: 10Gi}
---
# Meets the `restricted` Pod Security Standard.
apiVersion: v1
kind: Pod
metadata:
  name: static-example
spec:
  restartPolicy: Never
  securityContext:
    runAsNonRoot: true
    runAsUser: 1000
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: application
      image: busybox:1.37
      command: [ls, -l, /data]
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /data}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: static-example}
