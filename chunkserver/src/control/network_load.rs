//! Utilisation of the machine's network links. Links that report no speed, such as many virtual ones, count as idle.

use std::path::{Path, PathBuf};
use std::time::Duration;

/// The links that the machine had when the process started.
pub(super) struct NetworkLoad(Vec<Link>);

struct Link {
    /// The file that counts received bytes. Only inbound traffic is measured, because copies are inbound.
    counter: PathBuf,
    bytes_per_second: u64,
    received: u64,
}

impl NetworkLoad {
    /// Finds the links in `directory`, which has the layout of `/sys/class/net`.
    pub(super) fn discover(directory: &Path) -> Self {
        let link = |path: PathBuf| {
            let megabits = read_number(&path.join("speed")).filter(|speed| *speed > 0)?;
            let counter = path.join("statistics/rx_bytes");
            Some(Link { received: read_number(&counter)?, counter, bytes_per_second: megabits.saturating_mul(125_000) })
        };
        let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
        Self(entries.filter_map(|entry| link(entry.path())).collect())
    }

    /// Returns the load of the busiest link in thousandths, over the time `elapsed` since the last sample.
    pub(super) fn sample(&mut self, elapsed: Duration) -> u32 {
        let load = |link: &mut Link| {
            let before = std::mem::replace(&mut link.received, read_number(&link.counter)?);
            let possible = link.bytes_per_second as f64 * elapsed.as_secs_f64();
            Some((link.received.saturating_sub(before) as f64 * 1000.0 / possible).min(1000.0) as u32)
        };
        self.0.iter_mut().filter_map(load).max().unwrap_or(0)
    }
}

fn read_number(file: &Path) -> Option<u64> {
    std::fs::read_to_string(file).ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_busiest_link_with_a_speed_counts() {
        let directory = tempfile::tempdir().unwrap();
        let receive = |bytes: u64| {
            for (name, speed) in [("slow", "1000\n"), ("fast", "10000\n"), ("virtual", "-1\n")] {
                let link = directory.path().join(name);
                std::fs::create_dir_all(link.join("statistics")).unwrap();
                std::fs::write(link.join("speed"), speed).unwrap();
                std::fs::write(link.join("statistics/rx_bytes"), bytes.to_string()).unwrap();
            }
        };
        receive(7);
        let mut load = NetworkLoad::discover(directory.path());
        receive(125_000_007);
        assert_eq!(load.sample(Duration::from_secs(2)), 500);
        assert_eq!(load.sample(Duration::from_secs(2)), 0);
    }
}
