- op: add
  path: /spec/template/spec/containers/0/env/-
  value: {name: DBFS__ENCRYPTION__KEY_FILE, value: /etc/dbfs-key/master.key}
- op: add
  path: /spec/template/spec/containers/0/volumeMounts/-
  value: {name: master-key, mountPath: /etc/dbfs-key, readOnly: true}
- op: add
  path: /spec/template/spec/volumes/-
  value: {name: master-key, secret: {secretName: dbfs-master-key}}
