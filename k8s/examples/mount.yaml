# A pod whose application sees /admin at /dbfs/files. It needs Kubernetes 1.29, a namespace that allows privileged
# containers, and these objects:
#   kubectl create secret generic dbfs-mount --from-env-file=key.env     # the output of `dbfs key create`
#   kubectl create configmap dbfs-ca --from-file=ca.pem
# Replace the image of the container `mount` with the one that you built.
apiVersion: v1
kind: Pod
metadata:
  name: mount-example
  labels: {dbfs-client: "true"}
spec:
  # Time to send the last changes.
  terminationGracePeriodSeconds: 300
  initContainers:
    - name: mount-point
      image: busybox
      command: [mkdir, -p, /dbfs/files]
      volumeMounts:
        - {name: dbfs, mountPath: /dbfs}
    # A sidecar: it starts before the application, and stops after it.
    - name: mount
      image: registry.example.org/dbfs:0.2.0
      imagePullPolicy: IfNotPresent
      restartPolicy: Always
      # For data that is read repeatedly, add --cache-size=20GiB. The cache is in the volume `state`.
      args: [mount, /admin, /dbfs/files, --allow-other, --state-dir=/state, "--metrics=0.0.0.0:9100"]
      envFrom:
        - secretRef: {name: dbfs-mount}
      env:
        - {name: DBFS_ENDPOINTS, value: "dbfs.dbfs.svc:7001"}
        - {name: DBFS_CA, value: /etc/dbfs-ca/ca.pem}
      # Bidirectional propagation needs a privileged container, which also has /dev/fuse.
      securityContext: {privileged: true, runAsUser: 0}
      startupProbe:
        httpGet: {path: /readyz, port: 9100}
        periodSeconds: 1
        failureThreshold: 120
      volumeMounts:
        - {name: dbfs, mountPath: /dbfs, mountPropagation: Bidirectional}
        - {name: state, mountPath: /state}
        - {name: ca, mountPath: /etc/dbfs-ca, readOnly: true}
  containers:
    - name: application
      image: busybox
      command: [ls, -l, /dbfs/files]
      volumeMounts:
        - {name: dbfs, mountPath: /dbfs, mountPropagation: HostToContainer}
  restartPolicy: Never
  volumes:
    # Keep `medium: Memory`. The kubelet deletes a disk volume recursively, and so would delete every file in DBFS
    # through a mount that is still there. It must unmount a memory volume first, which fails while the mount exists.
    - {name: dbfs, emptyDir: {medium: Memory}}
    # Unsaved files and the disk cache are deleted with the pod. Use a persistent volume to keep them. The mount cannot
    # see a `sizeLimit` or a limit on ephemeral storage, so those must exceed --cache-size plus --staging-size.
    - {name: state, emptyDir: {}}
    - {name: ca, configMap: {name: dbfs-ca}}
