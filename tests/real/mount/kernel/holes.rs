//! Holes are found with `lseek`, and do not travel over the network.

use super::{Mounted, run, start};

const PROGRAM: &str = r#"
import errno, mmap, os, subprocess

MIB = 1 << 20

def sent():
    # The test has its own network namespace.
    return next(int(it.split()[1]) for it in open("/proc/net/dev") if it.split()[0] == "lo:")

def data_ranges(file):
    found, offset = [], 0
    while True:
        try:
            start = os.lseek(file, offset, os.SEEK_DATA)
        except OSError as error:
            assert error.errno == errno.ENXIO
            return found
        offset = os.lseek(file, start, os.SEEK_HOLE)
        found.append((start, offset))

def stored_ranges(path):
    with open(path, "rb") as file:
        return data_ranges(file.fileno())

data = [(0, MIB), (9 * MIB, 9 * MIB + 65536), (23 * MIB + 65536, 24 * MIB)]
with open("image", "wb") as file:
    file.truncate(48 * MIB)
    for start, end in data:
        os.pwrite(file.fileno(), os.urandom(end - start), start)

for command in [
    "cp --sparse=always image one/copied",
    "dbfs upload image /admin/uploaded",
    "dbfs download /admin/copied downloaded && cmp image downloaded",
    "cmp image other/uploaded",
]:
    before = sent()
    subprocess.check_call(command, shell=True)
    assert sent() - before < 12 * MIB, (command, sent() - before)
for path in ["other/uploaded", "other/copied"]:
    assert stored_ranges(path) == data, (path, stored_ranges(path))

# Bytes that are only in a patch, in the mount or in a mapping are data too.
file = os.open("one/uploaded", os.O_RDWR)
os.pwrite(file, b"patched", 30 * MIB)
os.fsync(file)
os.pwrite(file, b"staged", 35 * MIB)
with mmap.mmap(file, 4096, offset=40 * MIB) as mapping:
    mapping[0:1] = b"m"
    found = data_ranges(file)
assert [start for start, _ in found[3:]] == [30 * MIB, 35 * MIB, 40 * MIB] and found[:3] == data, found
os.close(file)
for whence in [os.SEEK_DATA, os.SEEK_HOLE]:
    with open("other/copied", "rb") as file:
        try:
            raise AssertionError(os.lseek(file.fileno(), 48 * MIB, whence))
        except OSError as error:
            assert error.errno == errno.ENXIO
"#;

#[test]
fn holes_are_found_and_not_sent() {
    let Some(installation) = start("cmp") else { return };
    let mounts = ["one", "other"].map(|name| Mounted::new(&installation, name, &[]));
    std::fs::write(installation.scratch().join("program.py"), PROGRAM).unwrap();
    run(&installation, "python3 program.py");
    mounts.into_iter().for_each(|mounted| mounted.unmount(&installation));
}
