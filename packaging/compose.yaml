# An installation of ten containers on this machine: three supernodes, two clusters of three nodes, and a gateway. In
# this directory: ./setup.sh once, then `docker compose up --detach`. See docs/install/compose.md.
name: dbfs

x-process: &process
  image: dbfs
  user: ${DBFS_USER:?run ./setup.sh first}
  read_only: true
  # The image's volume /data and its health check are only for `dbfs server`.
  tmpfs: [/tmp, /data]
  healthcheck: {disable: true}
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  # On SIGTERM a server transfers leadership and closes its disks.
  stop_grace_period: 2m
  configs:
    - {source: dbfs, target: /etc/dbfs/config.yaml}

x-supernode: &supernode
  <<: *process
  # The first member founds the group, if no other member belongs to one.
  command: [supernode, --config=/etc/dbfs/config.yaml, --found=supernode-1]

# Optional: an access key of the administrator, for S3 clients. Set both variables in your shell or in ./.env.
x-admin-key: &admin-key
  DBFS__SUPERNODE__ADMIN__ACCESS_KEY_ID: ${DBFS_ADMIN_ACCESS_KEY_ID:-}
  DBFS__SUPERNODE__ADMIN__SECRET_ACCESS_KEY: ${DBFS_ADMIN_SECRET_ACCESS_KEY:-}

x-alpha: &alpha
  <<: *process
  command:
    - chunkserver
    - --config=/etc/dbfs/config.yaml
    - --found=alpha-1
    - --set=chunkserver.cluster=alpha
    - --set=chunkserver.join=["10.77.7.21:7101", "10.77.7.22:7101", "10.77.7.23:7101"]

x-beta: &beta
  <<: *process
  command:
    - chunkserver
    - --config=/etc/dbfs/config.yaml
    - --found=beta-1
    - --set=chunkserver.cluster=beta
    - --set=chunkserver.join=["10.77.7.31:7101", "10.77.7.32:7101", "10.77.7.33:7101"]

services:
  supernode-1:
    <<: *supernode
    environment: {<<: *admin-key, DBFS__SUPERNODE__NAME: supernode-1}
    networks: {default: {ipv4_address: 10.77.7.11}}
    volumes: ["./installation/supernode-1:/var/lib/dbfs"]
  supernode-2:
    <<: *supernode
    environment: {<<: *admin-key, DBFS__SUPERNODE__NAME: supernode-2}
    networks: {default: {ipv4_address: 10.77.7.12}}
    volumes: ["./installation/supernode-2:/var/lib/dbfs"]
  supernode-3:
    <<: *supernode
    environment: {<<: *admin-key, DBFS__SUPERNODE__NAME: supernode-3}
    networks: {default: {ipv4_address: 10.77.7.13}}
    volumes: ["./installation/supernode-3:/var/lib/dbfs"]
  alpha-1:
    <<: *alpha
    environment: {DBFS__CHUNKSERVER__NODE: alpha-1}
    networks: {default: {ipv4_address: 10.77.7.21}}
    volumes: ["./installation/alpha-1:/var/lib/dbfs"]
  alpha-2:
    <<: *alpha
    environment: {DBFS__CHUNKSERVER__NODE: alpha-2}
    networks: {default: {ipv4_address: 10.77.7.22}}
    volumes: ["./installation/alpha-2:/var/lib/dbfs"]
  alpha-3:
    <<: *alpha
    environment: {DBFS__CHUNKSERVER__NODE: alpha-3}
    networks: {default: {ipv4_address: 10.77.7.23}}
    volumes: ["./installation/alpha-3:/var/lib/dbfs"]
  beta-1:
    <<: *beta
    environment: {DBFS__CHUNKSERVER__NODE: beta-1}
    networks: {default: {ipv4_address: 10.77.7.31}}
    volumes: ["./installation/beta-1:/var/lib/dbfs"]
  beta-2:
    <<: *beta
    environment: {DBFS__CHUNKSERVER__NODE: beta-2}
    networks: {default: {ipv4_address: 10.77.7.32}}
    volumes: ["./installation/beta-2:/var/lib/dbfs"]
  beta-3:
    <<: *beta
    environment: {DBFS__CHUNKSERVER__NODE: beta-3}
    networks: {default: {ipv4_address: 10.77.7.33}}
    volumes: ["./installation/beta-3:/var/lib/dbfs"]
  gateway:
    <<: *process
    command: [gateway, --config=/etc/dbfs/config.yaml]
    networks: {default: {ipv4_address: 10.77.7.41}}
    volumes: ["./installation/gateway:/var/lib/dbfs"]

configs:
  dbfs: {file: ./config.yaml}

# Fixed addresses that are also reachable from the host: `dbfs login 10.77.7.11:7001`.
networks:
  default:
    ipam:
      config: [{subnet: 10.77.7.0/24}]
