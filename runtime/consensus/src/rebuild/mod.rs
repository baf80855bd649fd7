//! Rebuilds a group that has lost its majority, from one stopped member or from a backup.
//!
//! Both sources yield a copy of the tables, which becomes the first state of a new [`Timeline`] with one voter. The
//! other members then rejoin as they do after losing their log.
//!
//! Invariant: nothing is deleted, and the member's files stay unchanged until [`Rebuild::commit`].

mod staging;
mod survey;

use std::io;

use common::encryption::MasterKeys;
use common::ids::{ClusterId, LogEntryId, LogIndex, NodeId};
use prost::bytes::Bytes;
use proto::error::ErrorCode;

pub use crate::backup_file::BackupFile;
use crate::error::Error;
use crate::machine::Machine;
use crate::member::data_dir::{DataDir, refusal};
use crate::member::{fence, integrity};
use crate::schema::{Identity, Stage};
use crate::settings::Settings;
use crate::timeline::Timeline;
use crate::transport::SeedClient;
use staging::{Source, StagedTimeline};
use survey::ANSWER_WAIT_MAX;
pub use survey::{RunningMember, Survey};

/// [`staging::stage`], instantiated for the layer's state machine.
type Stager = fn(&Settings, &DataDir, &Source) -> io::Result<StagedTimeline>;

/// A member that is not running. Its directory stays locked.
pub struct StoppedMember {
    settings: Settings,
    directory: DataDir,
    /// The identity in the directory, if the member has joined a group.
    identity: Option<Identity>,
    /// The group and the id of the member, if they are known.
    owner: Option<(ClusterId, NodeId)>,
    stage: Stager,
    /// Whether members that make no majority with this one may run during the rebuild.
    allows_minority: bool,
}

impl StoppedMember {
    /// Locks the member's directory.
    ///
    /// # Errors
    /// [`Error::Directory`] if the member is running, or the directory belongs to another group.
    pub fn open<M: Machine + Default>(settings: Settings) -> Result<Self, Error> {
        let directory = DataDir::lock(&settings.directory, settings.keys.as_ref())?;
        let identity = directory.readable_identity(&settings.label)?.filter(|identity| identity.node != 0);
        let owner = identity.as_ref().and_then(|identity| {
            Some((ClusterId::try_from(identity.cluster.as_ref()).ok()?, NodeId::new(identity.node)))
        });
        Ok(Self { settings, directory, identity, owner, stage: staging::stage::<M>, allows_minority: false })
    }

    /// Lets [`StoppedMember::prepare`] accept running members, unless they have a majority. They fence themselves once
    /// the rebuilt member runs. The caller compares their logs, with a [`Survey`].
    #[must_use]
    pub const fn beside_minority(mut self) -> Self {
        self.allows_minority = true;
        self
    }

    /// Sets the member's group and id to the values recorded on the server's other disks, such as chunk disks. Those
    /// disks may have survived the loss of the directory.
    ///
    /// # Errors
    /// [`Error::Directory`] if the directory belongs to another member.
    pub fn with_disks_of(mut self, group: ClusterId, node: NodeId) -> Result<Self, Error> {
        match *self.owner.get_or_insert((group, node)) == (group, node) {
            true => Ok(self),
            false => Err(self.refuse("it and the disks belong to different members: move it away")),
        }
    }

    /// The member's configured name.
    pub fn name(&self) -> &str {
        &self.settings.record.name
    }

    /// The member's configured master keys.
    pub const fn master_keys(&self) -> Option<&MasterKeys> {
        self.settings.keys.as_ref()
    }

    /// The member's timeline, if it has joined a group.
    pub fn timeline(&self) -> Option<Timeline> {
        self.identity.as_ref().map(|identity| Timeline::new(identity.timeline))
    }

    /// Describes the loss if the member has no usable copy of its group's data.
    ///
    /// # Errors
    /// The files cannot be checked.
    pub fn find_loss(&self) -> Result<Option<String>, Error> {
        if self.identity.as_ref().is_none_or(|identity| identity.stage() != Stage::Member) {
            return Ok(Some("it holds no metadata".to_owned()));
        }
        integrity::find_damage(&self.directory).map_err(|error| self.refuse(error))
    }

    /// Checks that the member belongs to `group` or to none.
    ///
    /// # Errors
    /// [`Error::Directory`] otherwise.
    pub fn check_group(&self, group: ClusterId) -> Result<(), Error> {
        match self.owner {
            Some((own, _)) if own != group => Err(self.refuse(format!(
                "the server belongs to group {own}, but the backup is of group {group}; if the server founded a \
                 second group by mistake, move the directory away"
            ))),
            _ => Ok(()),
        }
    }

    /// Stages the files of a new timeline next to the member's current files. The source is `backup` if given, and
    /// otherwise the member's data. Blocks the thread while it copies.
    ///
    /// # Errors
    /// [`Error::Order`] if another member is running. [`Error::Directory`] if the source is unusable.
    pub async fn prepare(mut self, backup: Option<BackupFile>) -> Result<Rebuild, Error> {
        let source = match backup {
            Some(file) => {
                self.check_group(file.group)?;
                let known = self.identity.as_ref().map_or(0, |identity| identity.timeline);
                Source::Backup { file, node: self.owner.map(|(_, node)| node), known: Timeline::new(known) }
            }
            None => match (self.find_loss()?, &self.identity) {
                (None, Some(identity)) => Source::Survivor(identity.clone()),
                (loss, _) => {
                    let loss = loss.unwrap_or_default();
                    return Err(self.refuse(format!("{loss}; use another member, or restore a backup")));
                }
            },
        };
        // Turn on encryption here only if the directory has no databases, because existing files must stay unchanged
        // until the rebuild is committed. If databases exist, the next start encrypts both the old and the new ones.
        if let Some(keys) = self.settings.keys.as_ref().filter(|_| !self.directory.has_databases()) {
            self.directory.ensure_encrypted(keys)?;
        }
        let staged = (self.stage)(&self.settings, &self.directory, &source).map_err(|error| self.refuse(error))?;
        self.check_others_stopped(&staged).await?;
        Ok(Rebuild { member: self, staged })
    }

    async fn check_others_stopped(&self, staged: &StagedTimeline) -> Result<(), Error> {
        let settings = &self.settings;
        let seed = SeedClient::new(settings, &settings.identity)?;
        let mut addresses = fence::addresses(settings, &staged.members);
        // Probe this member's own address too: if its directory was deleted, the member may be running without holding
        // the lock.
        addresses.insert(settings.record.control.clone());
        let found = fence::describe_all(settings, &seed, addresses, ANSWER_WAIT_MAX).await;
        let running = found.into_iter().filter(|(_, said)| said.reply.cluster_id == staged.identity.cluster);
        let (running, replies): (Vec<String>, Vec<_>) = running.map(|(address, said)| (address, said.reply)).unzip();
        if running.is_empty() || self.allows_minority && !Survey::of(replies, Some(staged.identity.node)).has_majority {
            return Ok(());
        }
        Err(Error::Order {
            code: ErrorCode::ClusterAlive,
            reason: format!("members of the group are running at {}", running.join(", ")),
            hint: "if a majority still has its metadata, just start it; otherwise stop all members first",
        })
    }

    /// Makes this member join the timeline of `rebuild` at its next start, under its old id if that is known.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn follow(&self, rebuild: &Rebuild) -> Result<(), Error> {
        let Some((group, node)) = self.owner else {
            return Ok(());
        };
        let cluster = Bytes::copy_from_slice(group.bytes());
        let identity = Identity { cluster, node: node.get(), ..self.settings.blank_identity(Stage::Member) };
        self.directory.save(&fence::fenced_identity(identity, Timeline::new(rebuild.staged.identity.timeline)))
    }

    /// Keeps the member's data in a subdirectory. At its next start, the process joins the group as a new member.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn start_over(self) -> Result<(), Error> {
        let now = Timeline::starting_at(self.settings.clock.wall());
        self.directory.set_stores_aside(now.get()).map_err(|error| self.refuse(error))?;
        let joiner = self.settings.blank_identity(Stage::Joining);
        self.directory.save(&Identity { nonce: self.settings.new_nonce(), ..joiner })
    }

    fn refuse(&self, reason: impl std::fmt::Display) -> Error {
        refusal(self.directory.path(), reason)
    }
}

impl Drop for StoppedMember {
    fn drop(&mut self) {
        // Discards staged files. If this fails, the next start does it.
        let _ = self.directory.finish_rebuild();
    }
}

/// A prepared rebuild. Dropping it leaves the member's data unchanged.
pub struct Rebuild {
    member: StoppedMember,
    staged: StagedTimeline,
}

impl Rebuild {
    /// The name of the only voter.
    pub fn name(&self) -> &str {
        self.member.name()
    }

    /// The last entry that is kept. Rebuilding from the survivor with the greatest one loses the least data.
    pub const fn last_entry(&self) -> LogEntryId {
        LogEntryId { term: self.staged.last.term, index: LogIndex::new(self.staged.last.index) }
    }

    /// The names of the other members, which are fenced until they rejoin.
    pub fn fenced(&self) -> Vec<String> {
        let others = self.staged.members.iter().filter(|member| member.node != self.staged.identity.node);
        others.map(|member| member.record.name.clone()).collect()
    }

    /// Puts the new files in place, and keeps the old ones in a subdirectory.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn commit(self) -> Result<(), Error> {
        self.member.directory.commit_rebuild(&self.staged.identity).map_err(|error| self.member.refuse(error))
    }
}

#[cfg(test)]
mod fuzz;
