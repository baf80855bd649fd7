# Machines for the commands of the install pages, with stand-ins for apt, ssh, sudo and systemctl.
#
# `machines.rs` reads this file into a shell that has namespaces of its own for the network, mounts and processes, so
# that everything ends with that shell. Machine N has the address 10.0.0.N, a host name, and the files below $MACHINES/N
# as its /etc, /srv and /var/lib. All machines share the working directory.

export MACHINES=$HOME/machines PATH=$PATH:/usr/sbin:/sbin

create_network() (
  set -e
  ip link set lo up
  ip link add name switch up type bridge
  ip address add 10.0.0.100/24 dev switch
)

create_machine() ( # N
  set -e
  root=$MACHINES/$1
  mkdir -p "$root"/{etc,srv,usr/bin/systemd/system,home,units,var/lib/dpkg/{info,updates}}
  touch "$root/var/lib/dpkg/status"
  echo 'root:x:0:0::/:/bin/sh' > "$root/etc/passwd"
  echo 'root:x:0:' > "$root/etc/group"
  # `dbfs server --service` looks for /run/systemd/system, and runs systemctl as a program.
  printf '#!/bin/bash -e\nsystemctl "$@"\n' > "$root/usr/bin/systemctl"
  chmod +x "$root/usr/bin/systemctl"
  # This process keeps the namespaces. The user dbfs cannot enter $HOME, so the installed program appears in /run.
  read -r keeper < <(unshare --net --mount --uts sh -ec "
    hostname machine$1
    mount -n --bind $root/usr/bin /run
    mount -n --bind $root/var/lib /var/lib
    mount -n --bind $root/srv /srv
    mount -n --bind $root/etc /etc
    echo \$\$
    exec sleep infinity")
  echo "$keeper" > "$root/keeper"
  ip link add name "port$1" type veth peer name eth0 netns "$keeper"
  ip link set "port$1" master switch up
  on "$1" "ip link set lo up; ip address add 10.0.0.$1/24 dev eth0; ip link set eth0 up"
  on "$1" "ip route add default via 10.0.0.100"
)

on() { # N COMMANDS
  ROOT=$MACHINES/$1 HOME=$MACHINES/$1/home PATH=/run:$PATH \
    nsenter --target "$(< "$MACHINES/$1/keeper")" --net --mount --uts bash -ec "cd '$PWD'; $2"
}

# The link goes down first, so that peers see no connection close.
switch_off() { # N
  ip link set "port$1" down && on "$1" 'for unit in $(< "$ROOT/enabled"); do stop_unit "$unit" KILL; done'
}

switch_on() { # N
  ip link set "port$1" up && on "$1" 'systemctl start $(< "$ROOT/enabled")'
}

# An S3 server at 10.0.0.100:9000, with the bucket `archive`. The settings are those of tests/src/s3_server.rs.
start_s3_server() {
  mkdir -p "$HOME/s3/data/archive"
  MINIO_ROOT_USER=example-key MINIO_ROOT_PASSWORD=example-secret MINIO_UPDATE=off MINIO_BROWSER=off MINIO_CI_CD=on \
    minio server --quiet --address 10.0.0.100:9000 --certs-dir "$HOME/s3/certs" "$HOME/s3/data" > "$HOME/s3/log" 2>&1 &
}

is_s3_server_ready() (
  exec 3<> /dev/tcp/10.0.0.100/9000 && printf 'GET /minio/health/cluster HTTP/1.0\r\n\r\n' >&3 && grep -q ' 200 ' <&3
)

ssh() { on "${1##*.}" "$2"; }

sudo() {
  if [ "$1" = -u ]; then
    HOME=/var/lib/$2 setpriv --reuid "$2" --regid "$2" --clear-groups "${@:3}"
  else
    "$@"
  fi
}

apt() { dpkg --root "$ROOT" --force-script-chrootless --force-depends --force-unsafe-io --log=/dev/null "--$1" "$2"; }

systemctl() { # VERB [FLAG]... UNIT...
  local unit
  case "$*" in
    show*LoadState*) setting "${!#}" ExecStart > /dev/null && echo loaded || echo not-found; return ;;
    show*ActiveState*) is_active "${!#}" && echo active || echo inactive; return ;;
  esac
  for unit in "${@:2}"; do
    [[ $unit == -* || $unit == *[.@]* ]] || unit+=.service
    case "$1 $unit" in
      *" --now" | *" --no-block") continue ;;
      enable*) echo "$unit" >> "$ROOT/enabled" ;;
      restart*) stop_unit "$unit" TERM ;;
      stop*) stop_unit "$unit" TERM; continue ;;
      start*) ;;
      *) return 1 ;;
    esac
    start_unit "$unit"
  done
}

is_active() { # UNIT
  [ -e "$ROOT/units/$1.pid" ] && [ -e "/proc/$(< "$ROOT/units/$1.pid")" ]
}

setting() { # UNIT KEY
  sed -n "s/%i/${1#*@}/g; s/^$2=//p" "$ROOT/usr/lib/systemd/system/${1/@*/@.service}"
}

# Runs the command of the installed unit as its user. The sandbox of systemd is not applied.
start_unit() (
  condition=$(setting "$1" ConditionPathExists)
  test -e "${condition:-/}"
  command=$(setting "$1" ExecStart)
  umask "$(setting "$1" UMask)"
  cd /
  # The disk of a test machine may be nearly full.
  HOME=/var/lib/dbfs DBFS__SUPERNODE__PLACEMENT__HIGH_WATER_PERCENT=100 \
    setpriv --reuid "$(setting "$1" User)" --regid "$(setting "$1" Group)" --clear-groups --no-new-privs \
    /run/${command#/usr/bin/} >> "$ROOT/units/$1.log" 2>&1 &
  echo $! > "$ROOT/units/$1.pid"
)

stop_unit() { # UNIT SIGNAL
  local pid
  pid=$(< "$ROOT/units/$1.pid")
  kill "-$2" "$pid"
  while [ -e "/proc/$pid" ]; do sleep 0.1; done
}

export -f sudo apt systemctl is_active setting start_unit stop_unit
