# Schedules metadata backups to a shared volume. The storage class must support ReadWriteMany.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [claim.yaml]
patches:
  - target: {kind: StatefulSet, name: supernode}
    patch: |-
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: supernode}
      spec:
        template:
          spec:
            containers:
              - name: supernode
                env:
                  - {name: DBFS__SUPERNODE__BACKUP__DIRECTORY, value: /var/lib/dbfs/backups/metadata}
                volumeMounts:
                  - {name: backups, mountPath: /var/lib/dbfs/backups}
            volumes:
              - name: backups
                persistentVolumeClaim: {claimName: dbfs-backups}
