# The configuration of dbfs-gateway@gateway, which serves a single-machine installation at http://127.0.0.1:7080.
# /usr/share/doc/dbfs/docs/install/systemd-units.md says how to start it. `dbfs config-defaults` explains every key.
gateway:
  name: gateway
  listen: 127.0.0.1:7080
  s3: {listen: "127.0.0.1:7090"}
  tls: {enabled: false}
  supernodes: ["127.0.0.1:7001"]
  identity_dir: /var/lib/dbfs/gateway/identity
metrics: {listen: "127.0.0.1:9103"}
