# The configuration of dbfs-chunkserver@chunkserver, the only node of a single-machine installation.
# /usr/share/doc/dbfs/docs/install/systemd-units.md says how to start it, and how to install DBFS on several machines.
# `dbfs config-defaults` explains every key.
chunkserver:
  cluster: alpha
  node: chunkserver
  listen: {control: "127.0.0.1:7101", data: "127.0.0.1:7102"}
  # The Redis protocol. The port opens once the cluster has a key-value store.
  kv: {listen: "127.0.0.1:7103"}
  supernodes: ["127.0.0.1:7001"]
  found: true
  voters: 1
  # There is a single copy of each file.
  durability: reduced
  data_dir: /var/lib/dbfs/chunkserver/data
  identity_dir: /var/lib/dbfs/chunkserver/identity
  store: {directories: [{path: /var/lib/dbfs/chunkserver/disk}]}
metrics: {listen: "127.0.0.1:9102"}
