#!/bin/bash
# Wrote tests/fixtures/3a557ae.tar.gz. Usage: write_pre_release.sh BINARY_OF_3A557AE ARCHIVE (absolute paths)
set -eu
dbfs=$1 archive=$2 work=$(mktemp -d)
export XDG_CONFIG_HOME=$work/config XDG_STATE_HOME=$work/state XDG_CACHE_HOME=$work/cache
trap 'jobs -pr | xargs -r kill; wait; rm -r "$work"' EXIT
cd "$work"

# put PATH WORD BYTES [OPTION...] stores lines of WORD.
put() {
    yes "$2" | head -c "$3" > source
    "$dbfs" upload source "$1" "${@:4}"
}
add_user() {
    echo 'password of the fixture' | "$dbfs" user add --password-stdin "$@"
}

# `up` only creates the installation: an unoptimized build checks passwords too slowly for its readiness check.
timeout --foreground 20 "$dbfs" up --clusters 1 --data "$work/data" || true
for n in 1 2 3; do
    "$dbfs" chunkserver --config "data/alpha-$n/config.yaml" 2>> log &
    "$dbfs" supernode --config "data/supernode-$n/config.yaml" 2>> log &
done
address=$(grep -m 1 -o '127.0.0.1:[0-9]*' data/installation.json)
"$dbfs" login "$address" --user admin --ca data/ca/ca.pem --password-stdin < data/admin.password
add_user ann --quota 1MiB
put /admin/empty empty 0
put /admin/large large 5000000
put /admin/before/packed packed 100 --meta colour=blue
put /ann/report draft 300
put /ann/old/sub/deleted deleted 200
put /ann/purged purged 10

# supernode-3 lags: the changes below are only in the logs and tables of the other two.
kill -KILL $!
add_user bob
add_user root --admin
"$dbfs" user disable bob
put /ann/report report 70000
"$dbfs" mv /admin/before /admin/after
"$dbfs" mkdir /admin/hollow
"$dbfs" delete --yes -r /ann/old/sub
"$dbfs" delete --yes -r /ann/old
"$dbfs" delete --yes --permanent /ann/purged
jobs -pr | xargs kill
wait

sed -i "s|$work/data|/installation-of-the-fixture|" data/*/config.yaml
tar -C data --sparse --exclude=logs -czf "$archive" .
