//! Asks what would become of content before it is deleted or replaced.

use common::path::RemotePath;
use proto::trash::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::error::Error;
use crate::handles::Files;

/// An operation that deletes or replaces content. The default deletes one entry, or moves a file over it.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Removal {
    /// The operation changes further files in the bucket. The forecast is the worst fate among them.
    pub several: bool,
    /// The size of all files that the operation writes to the bucket.
    pub written_bytes: u64,
    /// The number of those files.
    pub written_files: u64,
    /// The operation deletes one version from the history.
    pub from_history: bool,
}

impl Removal {
    /// An operation that writes `files` files of `bytes` in all.
    pub const fn by_writing(files: u64, bytes: u64) -> Self {
        Self { several: files > 1, written_bytes: bytes, written_files: files, from_history: false }
    }
}

/// What becomes of deleted or replaced content. `nothing`: the path does not exist. `trash`, `history` and
/// `history_or_trash`: the content is kept there. `trash_off`, `history_limit`, `quota` and `entry_limit`: it is not
/// kept, for that reason. Snapshots keep their files in every case.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Fate {
    /// The supernodes have named a fate that this release does not know.
    #[default]
    Unknown,
    /// The path has nothing to delete or replace.
    Nothing,
    /// It moves to the trash.
    Trash,
    /// It moves to the history.
    History,
    /// Versioning is suspended, so the place differs from file to file.
    HistoryOrTrash,
    /// It is not kept, because the bucket's trash is off.
    TrashOff,
    /// It is not kept, because the history keeps no earlier version and the trash is off.
    HistoryLimit,
    /// The operation purges it to fit a quota. Of several files, the later ones may stay.
    Quota,
    /// Like [`Fate::Quota`], for the limit on the files and directories of the bucket's owner.
    EntryLimit,
}

impl From<wire::Fate> for Fate {
    fn from(fate: wire::Fate) -> Self {
        match fate {
            wire::Fate::Unspecified => Self::Unknown,
            wire::Fate::Nothing => Self::Nothing,
            wire::Fate::Trash => Self::Trash,
            wire::Fate::History => Self::History,
            wire::Fate::HistoryOrTrash => Self::HistoryOrTrash,
            wire::Fate::TrashOff => Self::TrashOff,
            wire::Fate::HistoryLimit => Self::HistoryLimit,
            wire::Fate::Quota => Self::Quota,
            wire::Fate::EntryLimit => Self::EntryLimit,
        }
    }
}

impl Files<'_> {
    /// Tells what `removal` would do now to the file at `path`, or to the files in that directory. Changes nothing.
    ///
    /// # Errors
    /// `NotFound` without the right `list` or `read`. `E_FEATURE_LEVEL` from supernodes of release 0.4.0.
    pub async fn forecast(self, path: &RemotePath, removal: Removal) -> Result<Fate, Error> {
        let Removal { several, written_bytes, written_files, from_history } = removal;
        let request =
            wire::ForecastRequest { path: path.to_string(), several, written_bytes, written_files, from_history };
        Ok(self.0.read("check what is kept", request).await?.fate().into())
    }
}
