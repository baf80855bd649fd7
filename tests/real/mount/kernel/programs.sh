# shellcheck shell=bash disable=SC2154
# `work` runs programs in the mount `mnt`, and `verify` checks what they have left. The caller sets `scale` and `seed`.

export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_SYSTEM=/dev/null PIP_DISABLE_PIP_VERSION_CHECK=1
export GIT_{AUTHOR,COMMITTER}_NAME=test GIT_{AUTHOR,COMMITTER}_EMAIL=test@example.com

make_tree() {
  mkdir -p tree/{empty,src/nested}
  for number in $(seq $((4 * scale))); do seq $((number * number * 300)) >"tree/src/nested/$number.txt"; done
  printf '#include <stdio.h>\nint main(void) { puts("built"); }\n' >tree/src/hello.c
  printf 'hello: src/hello.o\n\tcc -o $@ $^\n' >tree/Makefile
  ln -s src/hello.c tree/link
  ln -s ../nowhere tree/src/dangling
  ln tree/src/nested/1.txt tree/hard-link
  truncate --size 1MiB tree/sparse.img
  echo island >>tree/sparse.img
  truncate --size 2MiB tree/sparse.img
  chmod 750 tree/src/nested/1.txt
  chmod 444 tree/src/nested/2.txt
  touch -d '2001-02-03 04:05:06.789' tree/src/nested/3.txt tree/empty
  tar --create --sparse --format posix --file tree.tar tree
  cp -a tree origin
  git -C origin init --quiet
  git -C origin add .
  git -C origin commit --quiet --message first
}

make_wheel() {
  mkdir -p wheel/{sample,sample-1.dist-info}
  echo 'print("installed")' >wheel/sample/__main__.py
  printf 'Metadata-Version: 2.1\nName: sample\nVersion: 1\n' >wheel/sample-1.dist-info/METADATA
  printf 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n' >wheel/sample-1.dist-info/WHEEL
  touch wheel/sample-1.dist-info/RECORD
  python3 -m zipfile --create sample-1-py3-none-any.whl wheel/*
}

run_fio() {
  fio --directory mnt --output fio.log --verify crc32c --verify_fatal 1 --randseed "$seed" --size $((2 * scale))m "$@" \
    --name sequential --rw write --bs 128k \
    --name random --rw randwrite --bs 16k --fsync 64 \
    --name mapped --rw randwrite --bs 16k --ioengine mmap
}

work() {
  make_tree
  make_wheel

  printf '%s\n' '[weights]' close_open=1 invalidate=1 truncate=3 fsync=0.5 posix_fallocate=1 punch_hole=3 >fsx.toml
  fsx -f fsx.toml -N $((200 * scale)) -S "$seed" -P . mnt/fsx
  cp mnt/fsx fsx.copy
  run_fio

  tar --extract --file tree.tar --directory mnt
  rsync --archive --hard-links --sparse tree/ mnt/synced
  seq 5000 >>tree/src/nested/4.txt
  rm tree/link
  rsync --archive --hard-links --delete --no-whole-file tree/ mnt/synced
  setfattr --name user.color --value red mnt/synced/Makefile
  cp --archive --link mnt/synced mnt/rotated

  git clone --quiet --template= "file://$PWD/origin" mnt/clone
  make -C mnt/clone
  make -C mnt/clone --question
  sed -i s/built/rebuilt/ mnt/clone/src/hello.c
  make -C mnt/clone
  git -C mnt/clone add .
  git -C mnt/clone commit --quiet --message second
  git -C mnt/clone gc --quiet

  if ((scale > 1)); then python3 -m venv mnt/venv; else python3 -m venv --without-pip mnt/venv; fi
  python3 -m pip --python mnt/venv/bin/python install --quiet --no-index sample-1-py3-none-any.whl

  for journal in delete wal; do
    sqlite3 -bail "mnt/$journal.db" "PRAGMA journal_mode = $journal; CREATE TABLE t (n PRIMARY KEY, data);
      INSERT INTO t SELECT value, randomblob(500) FROM generate_series(1, $((200 * scale)));
      BEGIN; DELETE FROM t; ROLLBACK; DELETE FROM t WHERE n % 2; VACUUM"
  done
}

verify() {
  cmp mnt/fsx fsx.copy
  run_fio --verify_only

  tar --compare --file tree.tar --directory mnt
  differences=$(rsync --archive --hard-links --delete --checksum --dry-run --itemize-changes tree/ mnt/synced)
  [[ -z $differences ]]
  [[ $(getfattr --only-values --name user.color mnt/synced/Makefile) == red ]]
  diff --recursive --no-dereference tree mnt/rotated
  [[ mnt/rotated/hard-link -ef mnt/synced/src/nested/1.txt && $(stat --format %h mnt/rotated/hard-link) == 4 ]]

  git -C mnt/clone fsck --full --strict
  differences=$(git -C mnt/clone status --porcelain)
  [[ -z $differences && $(git -C mnt/clone rev-list --count HEAD) == 2 ]]
  make -C mnt/clone --question
  [[ $(mnt/clone/hello) == rebuilt ]]

  [[ $(mnt/venv/bin/python -m sample) == installed ]]

  for journal in delete wal; do
    [[ $(sqlite3 "mnt/$journal.db" 'PRAGMA integrity_check; SELECT count(*) FROM t') == ok$'\n'$((100 * scale)) ]]
  done

  rm -r mnt/{tree,synced}
  [[ ! -e mnt/tree ]]
  cmp {tree,mnt/rotated}/hard-link
}
