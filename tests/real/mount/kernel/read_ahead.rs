//! The kernel's read-ahead, of which the mount declines a part. No program may notice that.

use super::{MountPoint, run, start_with_one_supernode};

/// `python3 reads.py PATTERN...` maps `mnt/large`, and compares each read with the original.
const READS: &str = r#"
import mmap, os, random, sys
KIB, SIZE = 1 << 10, 64 << 20
original = open("large", "rb").read()
file = os.open("mnt/large", os.O_RDONLY)
direct = os.open("mnt/large", os.O_RDONLY | os.O_DIRECT)
mapping = mmap.mmap(file, 0, prot=mmap.PROT_READ)
generator = random.Random(1)

def scattered(count):
    return [page * 4 * KIB for page in generator.sample(range(SIZE // (4 * KIB) - 64), count)]

def faults():
    for at in scattered(100):
        assert mapping[at:at + 4 * KIB] == original[at:at + 4 * KIB]

def records():
    buffer = mmap.mmap(-1, 200 * KIB)
    for at in scattered(20):
        assert os.preadv(direct, [buffer], at) == 200 * KIB and buffer[:] == original[at:at + 200 * KIB]
    for at in scattered(20):
        assert os.pread(file, 200 * KIB, at) == original[at:at + 200 * KIB]

def scan():
    for at in range(0, SIZE, 128 * KIB):
        assert mapping[at:at + 128 * KIB] == original[at:at + 128 * KIB]

for pattern in sys.argv[1:]:
    globals()[pattern]()
"#;

#[test]
fn random_faults_fetch_little_and_scans_take_large_requests() {
    let Some(installation) = start_with_one_supernode("", &[]) else { return };
    std::fs::write(installation.scratch().join("reads.py"), READS).unwrap();
    run(&installation, "head -c 64M /dev/urandom > large; dbfs upload large /admin/large");
    let _point = MountPoint::new(&installation, "mnt");
    let in_new_mount = |script: &str| {
        run(&installation, &format!("dbfs mount /admin mnt --detach --state-dir state\n{script}\ndbfs unmount mnt"))
    };
    let sent_bytes = || installation.metric_sum("dbfs_data_sent_bytes_total");

    // The blocks of 100 pages have 6.6 MB, and the megabytes around them over 50.
    let before = sent_bytes();
    in_new_mount("python3 reads.py faults");
    let fetched = sent_bytes() - before;
    assert!(fetched < 25e6, "{fetched} bytes");

    in_new_mount("python3 reads.py faults records scan");

    // Page by page, the declined ranges would take over 10,000 requests.
    let log = in_new_mount(
        "dbfs call-log mnt on
         python3 reads.py faults scan
         dbfs call-log mnt off
         dbfs call-log mnt show",
    );
    let results: Vec<_> = log.lines().filter(|line| line.contains(" read path=")).collect();
    assert!(results.len() < 6000, "{} reads", results.len());
    assert!(results.iter().any(|line| line.contains("result=declined")), "{log}");
    assert!(results.iter().all(|line| line.contains("result=declined") || line.contains("result=ok")), "{log}");
}
