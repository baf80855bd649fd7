//! The time to which a permission check refers. It matters only for entry grants: the trash, the history and the change
//! feed are addressed by path, and other entries may have had that path (P9).

/// A numbered sequence of past events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Series {
    /// The ids of trash items.
    Trash = 1,
    /// The sequence numbers of the history's rows.
    History = 2,
    /// The ids of snapshots.
    Snapshots = 3,
    /// The sequence numbers of a bucket's change feed.
    Changes = 4,
    /// The ids of versions.
    Versions = 5,
}

impl Series {
    pub(crate) const ALL: [Self; 5] = [Self::Trash, Self::History, Self::Snapshots, Self::Changes, Self::Versions];

    pub(crate) const fn at(self, number: u64) -> SeriesPosition {
        SeriesPosition { series: self, number }
    }

    /// The stored form.
    pub(crate) const fn code(self) -> u32 {
        self as u32
    }
}

/// A moment of the past, given as the number of an event in a series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SeriesPosition {
    pub(crate) series: Series,
    pub(crate) number: u64,
}

/// Which entry grants count. Grants for a path always do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tense {
    /// Those that are not paused.
    Present,
    /// None.
    Timeless,
    /// All. This only admits a listing of the past, which must then check each of its items.
    Ever,
    /// Those whose entry was at its path at this moment.
    At(SeriesPosition),
    /// Those of `Present`, and those of `At` whose path is unused.
    Restoring(SeriesPosition),
}
