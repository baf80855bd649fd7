# The nodes of one cluster. The first node founds the Raft group if no other node belongs to one. The label
# `dbfs-cluster` holds the cluster's name, which also prefixes every name here.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: node
  labels: &labels
    app.kubernetes.io/name: dbfs
    app.kubernetes.io/component: chunkserver
spec:
  serviceName: nodes
  replicas: 3
  podManagementPolicy: Parallel
  # With `Parallel`, a RollingUpdate restarts a pod while another is down, and ignores the disruption budget.
  # `OrderedReady` could never form a quorum. Run k8s/restart after a change instead.
  updateStrategy: {type: OnDelete}
  # Gives a restarted node time to reconcile its replicas with the cluster before the next node restarts.
  minReadySeconds: 10
  # `whenScaled: Delete` would destroy all data when the set is scaled to zero. See --rejoin-if-retired.
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
      annotations: {kubectl.kubernetes.io/default-container: chunkserver}
    spec:
      serviceAccountName: dbfs
      automountServiceAccountToken: false
      enableServiceLinks: false
      # On SIGTERM the node transfers leadership (at most 5 s), ends its transfers and closes its disks.
      terminationGracePeriodSeconds: 120
      securityContext:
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
            - --chunkserver=$(CLUSTER)
            - --host=$(POD).$(CLUSTER)-nodes.$(NAMESPACE).svc
            - /run/dbfs/identity
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: CLUSTER
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['dbfs-cluster']"}}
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
        - name: chunkserver
          image: dbfs
          imagePullPolicy: IfNotPresent
          args: [chunkserver, --config=/etc/dbfs/config.yaml, --found=$(CLUSTER)-node-0, --rejoin-if-retired]
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: CLUSTER
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['dbfs-cluster']"}}
            - {name: DBFS__CHUNKSERVER__CLUSTER, value: $(CLUSTER)}
            - {name: DBFS__CHUNKSERVER__NODE, value: $(POD)}
            # The cluster's initial nodes.
            - name: DBFS__CHUNKSERVER__JOIN
              value: >-
                ["$(CLUSTER)-node-0.$(CLUSTER)-nodes:7101",
                "$(CLUSTER)-node-1.$(CLUSTER)-nodes:7101",
                "$(CLUSTER)-node-2.$(CLUSTER)-nodes:7101"]
            - name: DBFS__CHUNKSERVER__ADVERTISE__CONTROL
              value: $(POD).$(CLUSTER)-nodes.$(NAMESPACE).svc:7101
            - name: DBFS__CHUNKSERVER__ADVERTISE__DATA
              value: $(POD).$(CLUSTER)-nodes.$(NAMESPACE).svc:7102
            - name: DBFS__CHUNKSERVER__KV__ADVERTISE
              value: $(POD).$(CLUSTER)-nodes.$(NAMESPACE).svc:7103
            - name: DBFS__CHUNKSERVER__HOST
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            # Kubernetes copies this label from the host to the pod since version 1.35. Empty: the host is its own zone.
            - name: DBFS__CHUNKSERVER__ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            # Replication prefers clusters at different sites. The label is optional.
            - name: DBFS__CHUNKSERVER__SITE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['dbfs-site']"}}
            # For `kubectl exec POD -- dbfs ...`.
            - {name: HOME, value: /run/dbfs}
            - {name: DBFS_CA, value: /run/dbfs/identity/ca.pem}
            - {name: DBFS_ENDPOINTS, value: "dbfs:7001,supernodes:7001"}
            - {name: DBFS_POD, value: $(NAMESPACE)/$(POD)}
          ports:
            - {name: control, containerPort: 7101}
            - {name: data, containerPort: 7102}
            - {name: resp, containerPort: 7103}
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
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 4Gi}
          volumeMounts:
            - {name: config, mountPath: /etc/dbfs, readOnly: true}
            - {name: run, mountPath: /run/dbfs}
            - {name: tmp, mountPath: /tmp}
            - {name: metadata, mountPath: /var/lib/dbfs/metadata}
            - {name: chunks, mountPath: /var/lib/dbfs/chunks}
      volumes:
        - name: config
          configMap: {name: dbfs-config}
        - name: ca
          secret: {secretName: dbfs-ca}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
        - name: tmp
          emptyDir: {sizeLimit: 1Gi}
  volumeClaimTemplates:
    # Also holds the replicas of key-value stores.
    - metadata:
        name: metadata
        labels: *labels
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
    - metadata:
        name: chunks
        labels: *labels
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 200Gi}
---
# Gives each node a DNS name, published before the pod is ready because the group needs it to form a quorum.
apiVersion: v1
kind: Service
metadata:
  name: nodes
  labels: &labels
    app.kubernetes.io/name: dbfs
    app.kubernetes.io/component: chunkserver
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - {name: control, port: 7101, targetPort: control}
    - {name: data, port: 7102, targetPort: data}
    - {name: resp, port: 7103, targetPort: resp}
    - {name: metrics, port: 9100, targetPort: metrics}
---
# Evict one pod at a time, to keep a quorum and a copy of each chunk.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: node
  labels: &labels
    app.kubernetes.io/name: dbfs
    app.kubernetes.io/component: chunkserver
spec:
  maxUnavailable: 1
  selector:
    matchLabels: *labels
