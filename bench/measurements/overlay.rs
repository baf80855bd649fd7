//! Measures reads through a home cluster against reads from the cluster that stores the file.

use common::time::Clock;
use dbfs_tests::{Installation, Shape, write_generated};

const ROUNDS: usize = 5;
/// The size and number of the files that one command reads.
const WORKLOADS: [(u64, usize); 2] = [(512 << 20, 1), (100 << 10, 500)];

pub(crate) fn compare_cached_with_direct_reads() {
    let mut installation =
        Installation::start_with(Shape::FULL, &[("DBFS__CHUNKSERVER__CACHE__FREE_PERCENT_MIN", "0")]);
    let [home, origin] = ["alpha-1", "beta-1"].map(|node| installation.process(node).control.clone());
    let (clock, scratch) = (Clock::real(), installation.scratch());
    for (bytes, files) in WORKLOADS {
        let tree = scratch.join(bytes.to_string());
        std::fs::create_dir(&tree).unwrap();
        (0..files).for_each(|number| drop(write_generated(&tree.join(number.to_string()), bytes, number as u64)));
        let (mut first, mut cached) = (Vec::new(), Vec::new());
        for round in 0..ROUNDS {
            let path = format!("/admin/{bytes}-{round}");
            installation.run(["--endpoints", &origin, "upload", "-r", tree.to_str().unwrap(), &path]).ok();
            let seconds = |endpoint: &str| {
                // In memory, so that the client's disk does not hide the differences.
                let target = tempfile::tempdir_in("/dev/shm").unwrap();
                let begun = clock.now();
                installation
                    .run(["--endpoints", endpoint, "download", "-r", &path, target.path().to_str().unwrap()])
                    .ok();
                clock.now().since(begun).as_secs_f64()
            };
            // The first read warms the page cache of the origin.
            let [_, direct, miss, hit] = [&origin, &origin, &home, &home].map(|endpoint| seconds(endpoint));
            eprintln!("{files} x {bytes} B: direct {direct:.2} s, first read {miss:.2} s, cached {hit:.2} s");
            first.push(100.0 * direct / miss);
            cached.push(100.0 * direct / hit);
        }
        let [first, cached] = [first, cached].map(|mut rates| {
            rates.sort_by(f64::total_cmp);
            rates[ROUNDS / 2]
        });
        eprintln!("{files} x {bytes} B, median rates against a direct read: first {first:.0} %, cached {cached:.0} %");
    }
}
