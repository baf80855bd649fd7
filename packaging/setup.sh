#!/bin/sh
# Creates the CA, the identities and the first administrator's password for the containers of compose.yaml. Existing
# files are kept. Set DOCKER=podman to use podman.
set -eu
cd "$(dirname "$0")"
umask 077

user=$(id -u):$(id -g)
mkdir -p installation
dbfs() {
  "${DOCKER:-docker}" run --rm --user "$user" --volume "$PWD/installation:/installation" dbfs "$@"
}

[ -e installation/ca/ca.key ] || dbfs cert init --ca-dir /installation/ca
[ -e installation/admin.password ] || head -c 18 /dev/urandom | base64 > installation/admin.password
for n in 1 2 3; do
  dbfs cert issue --ca-dir /installation/ca --supernode "/installation/supernode-$n/identity"
  cp installation/admin.password "installation/supernode-$n/"
  # Redis clients verify the address of a node.
  dbfs cert issue --ca-dir /installation/ca --chunkserver alpha --host "10.77.7.2$n" "/installation/alpha-$n/identity"
  dbfs cert issue --ca-dir /installation/ca --chunkserver beta --host "10.77.7.3$n" "/installation/beta-$n/identity"
done
dbfs cert issue --ca-dir /installation/ca --gateway --host 10.77.7.41 /installation/gateway/identity
others=$(grep -sv '^DBFS_USER=' .env || true)
printf '%s\n' "DBFS_USER=$user" ${others:+"$others"} > .env
