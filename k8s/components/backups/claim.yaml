# All supernodes mount this volume, because the current leader writes the backup.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: dbfs-backups
  namespace: dbfs
spec:
  accessModes: [ReadWriteMany]
  resources:
    requests: {storage: 100Gi}
