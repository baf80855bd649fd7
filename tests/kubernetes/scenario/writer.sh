# shellcheck shell=dash
# The program of a writer pod: writes new files to the named volumes, and records each outcome for ledger.py.

record() { # OUTCOME DETAIL
  echo "$1 $volume $file $(($(date +%s) - begun)) $2" >> "/ledger/$(hostname)"
}

store() {
  mkdir -p "/volumes/$volume/$directory" || return
  # A shared mount acknowledges a file with `close`, and a write-back mount with `fsync`.
  if [ "$volume" = write-back ]; then set -- conv=fsync; fi
  dd if="/tmp/$volume" of="/volumes/$volume/$file" bs=1M status=none "$@"
}

write_file() { # BYTES
  begun=$(date +%s)
  case $(stat "/volumes/$volume/marker" 2>&1) in
    *"No such file"*) record empty "the volume has no marker" ;;
  esac
  head -c "$1" /dev/urandom > "/tmp/$volume"
  if error=$(store 2>&1); then
    record stored "$(sha256sum < "/tmp/$volume" | cut -c-64)"
  else
    record failed "$(echo "$error" | tr '\n' ' ')"
  fi
}

write_files() {
  local round=0 bytes
  while true; do
    round=$((round + 1))
    # Both inline files and files with chunks.
    for bytes in 100 3000 400000; do
      file=$directory/$round-$bytes
      write_file "$bytes"
      sleep 1
    done
  done
}

# A restarted container must not overwrite its earlier files.
directory=$(hostname)-$(cut -c-8 /proc/sys/kernel/random/uuid)
for volume in "$@"; do
  write_files &
done
