# The names group. All supernodes start in parallel. supernode-0 founds the group, but only if every other supernode is
# running and reports that it belongs to no group.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: supernode
  labels: &labels
    app.kubernetes.io/name: dbfs
    app.kubernetes.io/component: supernode
spec:
  serviceName: supernodes
  replicas: 3
  podManagementPolicy: Parallel
  # With `Parallel`, a RollingUpdate restarts a pod while another is down, and ignores the disruption budget.
  # `OrderedReady` could never form a quorum. Run k8s/restart after a change instead.
  updateStrategy: {type: OnDelete}
  # `whenScaled: Delete` would destroy all data when the set is scaled to zero. See --rejoin-if-retired.
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
      annotations: {kubectl.kubernetes.io/default-container: supernode}
    spec:
      serviceAccountName: dbfs
      automountServiceAccountToken: false
      enableServiceLinks: false
      # On SIGTERM the supernode transfers leadership (at most 5 s) and closes its databases.
      terminationGracePeriodSeconds: 60
      securityContext: &user
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: *labels
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
      initContainers:
        # Issues this pod's certificate. The CA key is mounted only in this container.
        - name: identity
          image: dbfs
          imagePullPolicy: IfNotPresent
          args:
            - cert
            - issue
            - --ca-dir=/etc/dbfs-ca
            - --supernode
            - --host=$(POD).supernodes.$(NAMESPACE).svc
            - --host=dbfs.$(NAMESPACE).svc
            - /run/dbfs/identity
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          securityContext: &container
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 50m, memory: 32Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: ca, mountPath: /etc/dbfs-ca, readOnly: true}
            - {name: run, mountPath: /run/dbfs}
      containers:
        - name: supernode
          image: dbfs
          imagePullPolicy: IfNotPresent
          args: [supernode, --config=/etc/dbfs/config.yaml, --found=supernode-0, --rejoin-if-retired]
          envFrom:
            - secretRef: {name: dbfs-sso, optional: true}
            - secretRef: {name: dbfs-proxy, optional: true}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: DBFS__SUPERNODE__NAME, value: $(POD)}
            - {name: DBFS__SUPERNODE__ADVERTISE, value: "$(POD).supernodes.$(NAMESPACE).svc:7001"}
            - name: DBFS__SUPERNODE__HOST
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            # Kubernetes copies this label from the host to the pod since version 1.35. Empty: the host is its own zone.
            - name: DBFS__SUPERNODE__ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            # To spread the supernodes over sites, name a label that differs between pods, such as the region's.
            - name: DBFS__SUPERNODE__SITE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['dbfs-site']"}}
            - name: DBFS__SUPERNODE__ADMIN__ACCESS_KEY_ID
              valueFrom: {secretKeyRef: {name: dbfs-admin, key: access-key-id, optional: true}}
            - name: DBFS__SUPERNODE__ADMIN__SECRET_ACCESS_KEY
              valueFrom: {secretKeyRef: {name: dbfs-admin, key: secret-access-key, optional: true}}
            # For `kubectl exec supernode-0 -- dbfs ...`. The second endpoint also reaches pods that are not ready.
            - {name: HOME, value: /run/dbfs}
            - {name: DBFS_CA, value: /run/dbfs/identity/ca.pem}
            - {name: DBFS_ENDPOINTS, value: "dbfs:7001,supernodes:7001"}
            - {name: DBFS_POD, value: $(NAMESPACE)/$(POD)}
          ports:
            - {name: control, containerPort: 7001}
            - {name: metrics, containerPort: 9100}
          # A pod counts as started once its group has a quorum, so evictions wait for that before the next pod.
          # The probe waits up to a day, because restarting this pod would not bring the other members back.
          startupProbe:
            httpGet: {path: /quorumz, port: metrics}
            periodSeconds: 2
            failureThreshold: 43200
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          securityContext: *container
          # No CPU limit: a throttled member misses heartbeats.
          resources:
            requests: {cpu: 250m, memory: 512Mi}
            limits: {memory: 2Gi}
          volumeMounts:
            - {name: config, mountPath: /etc/dbfs, readOnly: true}
            - {name: admin, mountPath: /etc/dbfs-admin, readOnly: true}
            - {name: run, mountPath: /run/dbfs}
            - {name: tmp, mountPath: /tmp}
            - {name: metadata, mountPath: /var/lib/dbfs/metadata}
      volumes:
        - name: config
          configMap: {name: dbfs-config}
        - name: ca
          secret: {secretName: dbfs-ca}
        - name: admin
          secret: {secretName: dbfs-admin}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
        - name: tmp
          emptyDir: {sizeLimit: 1Gi}
  volumeClaimTemplates:
    - metadata:
        name: metadata
        labels: *labels
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
---
# Gives each supernode a DNS name, published before the pod is ready because the group needs it to form a quorum.
apiVersion: v1
kind: Service
metadata:
  name: supernodes
  labels: &labels
    app.kubernetes.io/name: dbfs
    app.kubernetes.io/component: supernode
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - {name: control, port: 7001, targetPort: control}
    - {name: metrics, port: 9100, targetPort: metrics}
---
# The entry point for clients: dbfs.dbfs.svc:7001.
apiVersion: v1
kind: Service
metadata:
  name: dbfs
  labels: &labels
    app.kubernetes.io/name: dbfs
    app.kubernetes.io/component: supernode
spec:
  selector: *labels
  ports:
    - {name: control, port: 7001, targetPort: control}
---
# Evict one pod at a time, to keep a quorum.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: supernode
  labels: &labels
    app.kubernetes.io/name: dbfs
    app.kubernetes.io/component: supernode
spec:
  maxUnavailable: 1
  selector:
    matchLabels: *labels
