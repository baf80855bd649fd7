//! Appends, merges and holes through the kernel's cache.

use super::{Mounted, run, start};

const PROGRAM: &str = r#"
import fcntl, mmap, os, subprocess, threading, time

def record(writer, number):
    return b"%d %d %s\n" % (writer, number, b"x" * (number * 337 % 6000))

def append(writer, path, sets_flag_later):
    file = os.open(path, os.O_WRONLY | os.O_CREAT | (0 if sets_flag_later else os.O_APPEND))
    fcntl.fcntl(file, fcntl.F_SETFL, os.O_APPEND)
    for number in range(150):
        os.write(file, record(writer, number))
        time.sleep(0.004)

# The writers never close the log. A reader on the mount of two of them sees every record once.
writers = [(0, "one/log", False), (1, "one/log", False), (2, "other/log", True)]
threads = [threading.Thread(target=append, args=it) for it in writers]
for thread in threads:
    thread.start()
expected = [[record(writer, number) for number in range(150)] for writer in range(3)]
tail, seen = os.open("one/log", os.O_RDONLY | os.O_CREAT), b""
deadline = time.time() + 120
while len(seen) < sum(map(len, sum(expected, []))) and time.time() < deadline:
    seen += os.read(tail, 1 << 20)
    time.sleep(0.02)
for writer in range(3):
    assert [it for it in seen.splitlines(True) if it.startswith(b"%d " % writer)] == expected[writer], writer
assert subprocess.check_output(["dbfs", "cat", "/admin/log"]) == seen

with open("one/mapped", "a+b", 0) as file:
    file.write(b"abc")
    with mmap.mmap(file.fileno(), 3) as mapping:
        assert mapping[:] == b"abc"
        mapping[0:1] = b"A"
        mapping.flush()
    file.write(b"d")
    assert os.pread(file.fileno(), 9, 0) == b"Abcd"

files = [os.open(it + "/mapped", os.O_RDWR) for it in ["one", "other"]]
for offset, file in enumerate(files):
    assert os.pread(file, 9, 0) == b"Abcd"
    os.pwrite(file, b"!", offset)
for file in files:
    os.fsync(file)
assert os.pread(files[1], 9, 0) == b"!!cd"
"#;

const HOLES: &str = "
    seq 20000 | tee expected >one/holes
    fallocate --punch-hole --offset 1000 --length 5000 one/holes
    fallocate --zero-range --offset 100000 --length 20000 one/holes
    fallocate --zero-range --keep-size --offset 110000 --length 1M one/holes
    fallocate --keep-size --length 1M one/holes
    dd if=/dev/zero of=expected bs=1000 seek=1 count=5 conv=notrunc
    dd if=/dev/zero of=expected bs=1000 seek=100 count=20
    cmp expected one/holes
    cmp expected other/holes
    ls other";

#[test]
fn programs_append_follow_map_and_punch_on_two_mounts() {
    let Some(installation) = start("fallocate cmp") else { return };
    let mounts = ["one", "other"].map(|name| Mounted::new(&installation, name, &["--flush-interval", "30ms"]));
    run(&installation, &format!("python3 - <<'END'{PROGRAM}END"));
    assert_eq!(run(&installation, HOLES), "holes\nlog\nmapped\n");
    mounts.into_iter().for_each(|mount| mount.unmount(&installation));
}
