{{- if not .Values.external.endpoints }}
{{- $own := .Values.supernodes }}
{{- $replicas := int $own.replicas }}
{{- $labels := dict "app.kubernetes.io/name" "dbfs" "app.kubernetes.io/component" "supernode" }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: supernode
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ toJson $labels }}
spec:
  serviceName: supernodes
  replicas: {{ $replicas }}
  {{- include "dbfs.statefulSet" $labels | nindent 2 }}
  template:
    metadata:
      labels: {{ toJson $labels }}
      annotations:
        kubectl.kubernetes.io/default-container: supernode
        checksum/config: {{ omit (include "dbfs.config" . | fromYaml) "chunkserver" "gateway" | toJson | sha256sum | quote }}
    spec:
      terminationGracePeriodSeconds: 60
      {{- include "dbfs.serverPod" . | nindent 6 }}
      {{- include "dbfs.restrictedPod" (list $ $own) | nindent 6 }}
      {{- include "dbfs.spreadMembers" $labels | nindent 6 }}
        {{- if eq (toString $own.siteLabel) "topology.kubernetes.io/region" }}
        - topologyKey: topology.kubernetes.io/region
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{ toJson $labels }}
        {{- end }}
      initContainers:
        - name: identity
          {{- include "dbfs.identityContainer" . | nindent 10 }}
          args:
            - cert
            - issue
            - --ca-dir=/etc/dbfs-ca
            - --supernode
            - --host=$(POD).supernodes.$(NAMESPACE).svc
            - --host=dbfs.$(NAMESPACE).svc
            - /run/dbfs/identity
          env:
            {{- include "dbfs.podVariables" . | nindent 12 }}
      containers:
        - name: supernode
          {{- include "dbfs.serverContainer" . | nindent 10 }}
          args: [supernode, --config=/etc/dbfs/config.yaml, --found=supernode-0, --rejoin-if-retired]
          envFrom:
            - secretRef: {name: dbfs-sso, optional: true}
            - secretRef: {name: dbfs-proxy, optional: true}
          env:
            {{- include "dbfs.memberVariables" . | nindent 12 }}
            - {name: DBFS__SUPERNODE__NAME, value: $(POD)}
            - {name: DBFS__SUPERNODE__ADVERTISE, value: "$(POD).supernodes.$(NAMESPACE).svc:7001"}
            - name: DBFS__SUPERNODE__HOST
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: DBFS__SUPERNODE__ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: DBFS__SUPERNODE__SITE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ $own.siteLabel | default "dbfs-site" }}']"}}
            - name: DBFS__SUPERNODE__ADMIN__ACCESS_KEY_ID
              valueFrom: {secretKeyRef: {name: {{ include "dbfs.adminSecret" . }}, key: access-key-id, optional: true}}
            - name: DBFS__SUPERNODE__ADMIN__SECRET_ACCESS_KEY
              valueFrom: {secretKeyRef: {name: {{ include "dbfs.adminSecret" . }}, key: secret-access-key, optional: true}}
            {{- if ne $replicas 3 }}
            - name: DBFS__SUPERNODE__JOIN
              value: {{ if eq $replicas 1 }}"[]"{{ else }}{{ include "dbfs.supernodes" . }}{{ end }}
            - {name: DBFS__SUPERNODE__VOTERS, value: {{ quote $replicas }}}
            {{- end }}
            {{- if .Values.backups.enabled }}
            - {name: DBFS__SUPERNODE__BACKUP__DIRECTORY, value: /var/lib/dbfs/backups/metadata}
            {{- end }}
            {{- if .Values.monitoring.enabled }}
            - name: DBFS__METRICS__TOKEN
              valueFrom: {secretKeyRef: {name: dbfs-metrics, key: token}}
            {{- end }}
          ports:
            - {name: control, containerPort: 7001}
            - {name: metrics, containerPort: 9100}
          resources: {{ toJson $own.resources }}
          volumeMounts:
            {{- include "dbfs.memberMounts" . | nindent 12 }}
            - {name: admin, mountPath: /etc/dbfs-admin, readOnly: true}
            {{- if .Values.backups.enabled }}
            - {name: backups, mountPath: /var/lib/dbfs/backups}
            {{- end }}
      volumes:
        {{- include "dbfs.memberVolumes" . | nindent 8 }}
        - name: admin
          secret: {secretName: {{ include "dbfs.adminSecret" . }}}
        {{- if .Values.backups.enabled }}
        - name: backups
          persistentVolumeClaim: {claimName: dbfs-backups}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: metadata
        labels: {{ toJson $labels }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- include "dbfs.storage" $own.metadata | nindent 8 }}
---
apiVersion: v1
kind: Service
metadata:
  name: supernodes
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ toJson $labels }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ toJson $labels }}
  ports:
    - {name: control, port: 7001, targetPort: control}
    - {name: metrics, port: 9100, targetPort: metrics}
---
apiVersion: v1
kind: Service
metadata:
  name: dbfs
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ toJson $labels }}
spec:
  selector: {{ toJson $labels }}
  ports:
    - {name: control, port: 7001, targetPort: control}
---
{{ include "dbfs.disruptionBudget" (dict "name" "supernode" "namespace" .Release.Namespace "labels" $labels) }}
{{- end }}
