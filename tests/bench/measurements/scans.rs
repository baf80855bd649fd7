//! Times the commands that scan a million files: searches that match next to nothing, and the sums of `dbfs du --by`.

use common::time::Clock;

use crate::scale::start_with_rows;

struct Tree {
    description: &'static str,
    files_per_directory: u32,
    /// The distance between the version ids of neighbouring names. It must have no factor in common with a million.
    stride: u32,
}

const TREES: [Tree; 3] = [
    Tree { description: "1,000 directories of 1,000 files", files_per_directory: 1000, stride: 1 },
    Tree { description: "the same, written in scattered order", files_per_directory: 1000, stride: 7919 },
    Tree { description: "250,000 directories of 4 files", files_per_directory: 4, stride: 1 },
];

const COMMANDS: [&str; 8] = [
    "du /admin --by user",
    "du /admin --by age",
    "search /admin * --older 3650d",
    "search /admin --modified-before 2001-01-01",
    "search /admin --modified-after 2200-01-01",
    "search /admin --owner admin",
    "search /admin --owner */999",
    "search /admin *.jpg --modified-before 2001-01-01",
];

/// Creates a million files without content, in directories of `PER_DIRECTORY` files, 500 of which share a parent. The
/// files have 10 removed owners and 50 Unix users, and the encoded metadata that a mount writes: a time, a group, a
/// mode, an owner, an inode and a commit.
const GENERATE: &str = "
BEGIN;
CREATE TEMP VIEW numbers AS
    WITH RECURSIVE all_(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM all_ LIMIT 1000000) SELECT n FROM all_;
CREATE TEMP TABLE first AS SELECT * FROM versions;
INSERT INTO directories (directory_id, bucket_id, parent_id, name, created_wall_millis, metadata,
        files_below, bytes_below, longest_below, deepest_below)
    SELECT 1000 + n / PER_DIRECTORY / 500, bucket_id, directory_id, format('%06d', n), 0, x'',
        500 * PER_DIRECTORY, 500 * PER_DIRECTORY * 1024, 30, 2
    FROM buckets, numbers WHERE n % (500 * PER_DIRECTORY) = 0
    UNION ALL
    SELECT 10000 + n / PER_DIRECTORY, bucket_id, 1000 + n / PER_DIRECTORY / 500, format('%06d', n), 0, x'',
        PER_DIRECTORY, PER_DIRECTORY * 1024, 20, 1
    FROM buckets, numbers WHERE n % PER_DIRECTORY = 0;
INSERT INTO versions (version_id, state, bucket_id, user_id, cluster, size_bytes, digest, modified_wall_millis,
        metadata, trash_id)
    SELECT 1000000 + n, state, bucket_id, 1000 + n % 10, cluster, 1024, digest, modified_wall_millis,
        CAST(x'0a2a0a13' || 'dbfs.modified-nanos' || x'1213' || (1500000000 + n * 300) || '000000000'
            || x'0a110a09' || 'posix.gid' || x'1204' || '1000'
            || x'0a120a0a' || 'posix.mode' || x'1204' || '0644'
            || x'0a110a09' || 'posix.uid' || x'1204' || (1000 + n % 50)
            || x'2a140881818181818181814110818181818181818118'
            || x'7212090101010101010118110101010101010101' AS BLOB), 0
    FROM first, numbers;
INSERT INTO files (directory_id, name, version_id)
    SELECT 10000 + n / PER_DIRECTORY, format('IMG_%08d.jpg', n), 1000000 + n * STRIDE % 1000000 FROM numbers;
UPDATE directories SET files_below = files_below + 1000000, bytes_below = bytes_below + 1000000 * 1024,
    longest_below = 40, deepest_below = 3 WHERE parent_id = 0;
COMMIT;
";

#[tokio::main(flavor = "multi_thread", worker_threads = 1)]
pub(crate) async fn measure_scans() {
    let clock = Clock::real();
    for tree in TREES {
        println!("{}", tree.description);
        let script = GENERATE
            .replace("PER_DIRECTORY", &tree.files_per_directory.to_string())
            .replace("STRIDE", &tree.stride.to_string());
        let installation = start_with_rows(&script).await;
        for command in COMMANDS {
            let begun = clock.now();
            let lines = installation.run(command.split(' ')).ok().out.lines().count();
            println!("{command:50} {:.2?}, {lines} lines", clock.now().since(begun));
        }
        let owners = installation.run(["du", "/admin", "--by", "user"]).ok().out;
        assert!(owners.starts_with("1024000000\t1000000\t(removed)\t"), "{owners}");
    }
}
