# The configuration of all containers of compose.yaml. `dbfs config-defaults` prints all keys with their defaults.

metrics:
  listen: 0.0.0.0:9100

supernode:
  # All containers run on one machine, and fail together.
  host: this-machine
  data_dir: /var/lib/dbfs/data
  identity_dir: /var/lib/dbfs/identity
  listen: 0.0.0.0:7001
  join: ["10.77.7.11:7001", "10.77.7.12:7001", "10.77.7.13:7001"]
  admin: {user: admin, password_file: /var/lib/dbfs/admin.password}

chunkserver:
  host: this-machine
  data_dir: /var/lib/dbfs/data
  identity_dir: /var/lib/dbfs/identity
  listen: {control: "0.0.0.0:7101", data: "0.0.0.0:7102"}
  # The Redis protocol. The port opens once the cluster has a key-value store.
  kv: {listen: "0.0.0.0:7103"}
  supernodes: ["10.77.7.11:7001", "10.77.7.12:7001", "10.77.7.13:7001"]
  store:
    directories: [{path: /var/lib/dbfs/chunks}]

gateway:
  name: gateway
  identity_dir: /var/lib/dbfs/identity
  listen: 0.0.0.0:7080
  public_url: https://10.77.7.41:7080
  s3: {listen: "0.0.0.0:7090", public_url: "https://10.77.7.41:7090"}
  supernodes: ["10.77.7.11:7001", "10.77.7.12:7001", "10.77.7.13:7001"]
