//! The supernodes and each cluster remember how far the other's history has come, and return these marks with each
//! heartbeat ([`consensus::Group::check_marks`]). A group thereby notices its rollback even while all members that have
//! the lost changes are away.

use proto::backup::v1::HistoryMark;

/// The maximum number of marks in a heartbeat.
pub const MARKS_MAX: usize = 8;

/// The highest mark of each of another group's latest eras. One mark would not do: a mark from after a rollback could
/// replace it before it was checked.
#[derive(Clone, Debug, Default)]
pub struct Witness(Vec<HistoryMark>);

impl Witness {
    pub fn record(&mut self, mark: Option<HistoryMark>) {
        let Some(mark) = mark else { return };
        match self.0.iter_mut().find(|known| known.timeline == mark.timeline && known.era == mark.era) {
            Some(known) if known.index < mark.index => *known = mark,
            Some(_) => {}
            None => self.0.push(mark),
        }
        if self.0.len() > MARKS_MAX {
            self.0.remove(0);
        }
    }

    pub fn marks(&self) -> Vec<HistoryMark> {
        self.0.clone()
    }

    /// Forgets the marks once the group has recorded a divergence. They would cause another after its confirmation.
    pub fn clear(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_from_after_a_rollback_do_not_replace_the_evidence() {
        let mark = |era, index| HistoryMark { era, index, ..HistoryMark::default() };
        let mut witness = Witness::default();
        for seen in [mark(1, 5), mark(1, 9), mark(1, 6), mark(2, 20)] {
            witness.record(Some(seen));
        }
        assert_eq!(witness.marks(), [mark(1, 9), mark(2, 20)]);
        (3..30).for_each(|era| witness.record(Some(mark(era, 30))));
        assert_eq!(witness.marks().len(), MARKS_MAX);
    }
}
