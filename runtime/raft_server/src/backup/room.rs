//! Chooses the old backups that give way to a new one on a nearly full disk.

use common::units::ByteCount;

use super::stored::{Backup, Series};

#[derive(Clone, Copy)]
pub(super) struct Need {
    /// The rest of the database that is being copied.
    pub(super) bytes: u64,
    /// The space that must stay free.
    pub(super) reserve_bytes: u64,
}

impl Need {
    pub(super) const fn fits_in(self, available: u64) -> bool {
        available >= self.bytes.saturating_add(self.reserve_bytes)
    }
}

pub(super) struct Plan {
    /// The backups to delete, oldest first.
    pub(super) displaced: Vec<Backup>,
    /// Why the new backup does not fit even then.
    pub(super) refusal: Option<String>,
}

/// `found` are the backups in the directory, oldest first. None is deleted unless that makes room for the new backup,
/// or at least frees the reserve.
pub(super) fn plan(found: Vec<Backup>, deletable: &Series, mut available: u64, need: Need) -> Plan {
    let size = |backup: &Backup| backup.manifest.databases().map(|copy| copy.bytes).sum::<u64>();
    let mut held: u64 = found.iter().map(size).sum();
    let spare = spare_backups(found, deletable);
    let attainable = available.saturating_add(spare.iter().map(size).sum());
    let goal = [need, Need { bytes: 0, ..need }].into_iter().find(|goal| goal.fits_in(attainable));
    let mut displaced = Vec::new();
    for backup in spare {
        if goal.is_some_and(|goal| !goal.fits_in(available)) {
            available += size(&backup);
            held -= size(&backup);
            displaced.push(backup);
        }
    }
    let refusal = (!need.fits_in(available)).then(|| {
        let [bytes, reserve, available, held] = [need.bytes, need.reserve_bytes, available, held].map(ByteCount::new);
        format!(
            "the backup needs {bytes} more and must leave {reserve} free, but its disk has {available}; earlier backups \
             take {held}"
        )
    });
    Plan { displaced, refusal }
}

/// The backups of `series` whose stores and master key are also in a later one.
fn spare_backups(mut found: Vec<Backup>, series: &Series) -> Vec<Backup> {
    found.retain(|it| series.contains(it));
    let is_covered = |backup: &Backup, later: &[Backup]| {
        let has_store = |name: &str| later.iter().any(|it| it.manifest.store(name).is_some());
        later.iter().any(|it| it.key() == backup.key()) && backup.manifest.stores.iter().all(|it| has_store(&it.name))
    };
    let spare = found.iter().zip(1..).filter(|(backup, next)| is_covered(backup, found.split_at(*next).1));
    spare.map(|(backup, _)| backup.clone()).collect()
}
