# A pod with a new, empty volume at /data. It needs the chart with csi.enabled. See docs/volumes.md.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: dynamic-example
spec:
  storageClassName: dbfs
  accessModes: [ReadWriteMany]
  resources:
    # The quota of the volume's bucket. You can raise it later.
    requests: {storage: 10Gi}
---
# Meets the `restricted` Pod Security Standard.
apiVersion: v1
kind: Pod
metadata:
  name: dynamic-example
spec:
  restartPolicy: Never
  securityContext:
    runAsNonRoot: true
    runAsUser: 1000
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: application
      image: busybox:1.37
      command: [sh, -c, "date >> /data/starts && cat /data/starts"]
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /data}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: dynamic-example}
