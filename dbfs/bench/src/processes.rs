//! The CPU time and memory of processes, as Linux reports them.

use std::time::Duration;

use common::units::ByteCount;

/// The processes whose resource use belongs to a measurement. Exited processes are ignored.
#[derive(Clone, Debug, Default)]
pub struct Processes(Vec<u32>);

impl Processes {
    pub fn new(ids: impl IntoIterator<Item = u32>) -> Self {
        Self(ids.into_iter().collect())
    }

    /// This process.
    pub fn own() -> Self {
        Self::new([std::process::id()])
    }

    #[must_use]
    pub fn and(&self, others: &Self) -> Self {
        Self(self.0.iter().chain(&others.0).copied().collect())
    }

    /// The CPU time of all threads so far, user and system together.
    pub fn cpu_time(&self) -> Duration {
        let per_second = rustix::param::clock_ticks_per_second().max(1);
        let ticks: u64 = self.0.iter().filter_map(|id| cpu_ticks(*id)).sum();
        Duration::from_secs_f64(ticks as f64 / per_second as f64)
    }

    /// The resident memory of each process.
    pub fn memory(&self) -> Vec<ByteCount> {
        self.0.iter().filter_map(|id| resident_memory(*id)).collect()
    }
}

fn cpu_ticks(id: u32) -> Option<u64> {
    let text = std::fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
    let (_, rest) = text.rsplit_once(") ")?;
    let mut fields = rest.split(' ').skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(user + system)
}

fn resident_memory(id: u32) -> Option<ByteCount> {
    let text = std::fs::read_to_string(format!("/proc/{id}/statm")).ok()?;
    let pages: u64 = text.split(' ').nth(1)?.parse().ok()?;
    Some(ByteCount::new(pages * rustix::param::page_size() as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_grows_with_work() {
        let own = Processes::own();
        let before = own.cpu_time();
        let mut hash = blake3::hash(b"x");
        while own.cpu_time() == before {
            hash = blake3::hash(hash.as_bytes());
        }
        assert!(own.cpu_time() > before);
        assert!(own.memory().first().unwrap().get() > 1 << 20);
    }
}
