# The configuration of dbfs-supernode@supernode, the only supernode of a single-machine installation.
# /usr/share/doc/dbfs/docs/install/systemd-units.md says how to start it, and how to install DBFS on several machines.
# `dbfs config-defaults` explains every key.
supernode:
  name: supernode
  listen: 127.0.0.1:7001
  found: true
  voters: 1
  data_dir: /var/lib/dbfs/supernode/data
  identity_dir: /var/lib/dbfs/supernode/identity
  admin: {user: admin, password_file: /var/lib/dbfs/supernode/admin.password}
metrics: {listen: "127.0.0.1:9101"}
