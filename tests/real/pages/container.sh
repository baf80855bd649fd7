# Podman as `docker`, with all its files in $HOME. `container.rs` reads this file into a shell that has its own network
# and /run.

PACKAGING=$(dirname "${BASH_SOURCE[0]}")/../../../packaging
export CONTAINERS_CONF=$HOME/containers.conf
# The container's user must be able to reach its files.
chmod 755 "$HOME"

docker() { podman --root "$HOME/storage" "$@"; }

# Writes the image archive to the working directory. Loading a debug build would take longer than the test, so without
# a static program, the image has a placeholder and every container mounts the binary under test and its libraries.
create_archive() ( # [STATIC_PROGRAM]
  set -e
  if [ -z "$1" ]; then
    program=$(command -v dbfs)
    volumes="'$program:/usr/bin/dbfs:ro'$(ldd "$program" | grep -o '/[^ ]*' | sed "s/.*/, '&:&:ro'/" | tr -d '\n')"
  fi
  cat > "$CONTAINERS_CONF" <<EOF
[containers]
volumes = [$volumes]
# The disk of a test machine may be nearly full.
env = ["DBFS__SUPERNODE__PLACEMENT__HIGH_WATER_PERCENT=100"]
# Podman raises these limits by default. That can fail, even for root.
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
log_driver = "k8s-file"
[engine]
cgroup_manager = "cgroupfs"
runtime = "runc"
[network]
network_backend = "netavark"
network_config_dir = "$HOME/networks"
EOF
  "$PACKAGING/image/build" "${1:-/bin/true}" .
)

# Builds the last stage of the Dockerfile with the placeholder. The first stage needs a registry.
build_last_stage() ( # TAG
  set -e
  "$PACKAGING/image/files" /bin/true context/image
  printf 'FROM scratch AS build\nCOPY image /image\n' > context/Dockerfile
  sed -n '/^FROM scratch$/,$p' "$PACKAGING/Dockerfile" >> context/Dockerfile
  docker build --format docker --isolation=chroot --layers=false --identity-label=false --tag "$1" context
)

# Prints the settings and the files of an image.
describe_image() ( # TAG
  set -e
  docker image inspect --format '{{.Os}} {{.Architecture}} {{json .Config}} {{json .HealthCheck}}' "$1"
  files=$(docker image mount "$1")
  find "$files" -mindepth 1 -printf '%P %M %U:%G\n' | sort
  docker image unmount "$1" > /dev/null
)

# Logs in as the console does, and reads the session with the cookie.
console_session() { # URL [CURL_FLAG]...
  local curl=(curl --silent --show-error --fail-with-body --header "Origin: $1" --header 'X-DBFS-CSRF: 1' "${@:2}")
  "${curl[@]}" --cookie-jar cookies --header 'Content-Type: application/json' \
    --data '{"user": "admin", "password": "change-this-password"}' "$1/api/v1/session" >&2 &&
    "${curl[@]}" --cookie cookies "$1/api/v1/session"
}

remove_containers() {
  docker logs --tail 30 dbfs
  docker rm --all --force --time 0
  # Podman leaves a mount here, which would prevent removing the directory.
  umount "$HOME/storage/overlay"
}
