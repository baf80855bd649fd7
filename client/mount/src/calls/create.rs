//! Creates files, directories, symbolic links and special files.
//!
//! In a queue, a new file stays local until it is closed. Its writes, attribute changes and renames, and often its
//! removal, then cost no request at all. Below other delegations, a new file waits briefly for its first content,
//! unless it was created with `O_EXCL`.

use std::time::Duration;

use proto::mounts::v1 as wire;
use proto::mounts::v1::change::Action;
use proto::quota_room::Amount;

use super::lookup::check_name;
use super::name_change::{NameChange, Route};
use crate::attributes::{Attributes, Kind, LINK_BYTES_MAX, NewEntry, Owner};
use crate::error::{Errno, Error, Result};
use crate::filesystem::Filesystem;
use crate::publish::save::Occasion;
use crate::state::State;
use crate::state::claims::Claim;
use crate::state::handles::{CreatedFile, OpenFile, OpenMode};
use crate::state::node::{Entry, EntryName, Link, Location, Node, NodeId};
use crate::state::queue::ENTRIES_PER_CHANGE;
use crate::state::unsent::Subject;

/// How the caller opens a new file.
#[derive(Clone, Copy)]
struct Opening {
    mode: OpenMode,
    /// The call has `O_EXCL`.
    is_exclusive: bool,
}

impl Opening {
    /// Whether the name may be stored after the call has returned. Another machine can take it first if the mount falls
    /// silent, but an exclusive creation must succeed only once (P2), and appends must meet in one file.
    fn allows_deferral(self) -> bool {
        self.mode.overwrites() && !self.is_exclusive
    }
}

impl Filesystem {
    /// Creates the entry `name`, which must be unused.
    pub async fn create(&self, parent: NodeId, name: &str, new: NewEntry) -> Result<Entry> {
        self.create_node(parent, name, &new, None).await
    }

    /// Creates a regular file and opens it, as with `O_EXCL`.
    pub async fn create_and_open(
        &self,
        parent: NodeId,
        name: &str,
        new: NewEntry,
        mode: OpenMode,
    ) -> Result<CreatedFile> {
        self.create_file(parent, name, &new, Opening { mode, is_exclusive: true }).await
    }

    async fn create_file(&self, parent: NodeId, name: &str, new: &NewEntry, opening: Opening) -> Result<CreatedFile> {
        let entry = self.create_node(parent, name, new, Some(opening)).await?;
        let mode = OpenMode { truncates: false, ..opening.mode };
        let open = OpenFile { id: entry.id, mode, session: self.session };
        let state = &mut *self.context.state();
        let handle = self.files.add_handle(state, open)?;
        let place = state.tree.place(parent, name)?;
        state.tree.file(entry.id)?.created_at = Some(Box::new(place));
        Ok(CreatedFile { entry, handle })
    }

    /// Like [`Filesystem::create_and_open`], without `O_EXCL`. If another client has just created the file, `ESTALE`
    /// makes the kernel look it up, check its mode and open it. The kernel repeats a call only once, so the mount
    /// itself opens the file for a call that may be a repetition.
    pub async fn create_or_open(&self, entry: &EntryName, new: NewEntry, mode: OpenMode) -> Result<CreatedFile> {
        let may_be_repetition = self.names.is_contended(entry.parent, &entry.name);
        let opening = Opening { mode, is_exclusive: false };
        loop {
            let refusal = match self.create_file(entry.parent, &entry.name, &new, opening).await {
                Err(error) if error.errno == Errno::EXIST => self.names.refuse_as_stale(entry.clone(), error),
                created => return created,
            };
            if !may_be_repetition {
                return Err(refusal);
            }
            let Some(Entry { id, attributes }) = Box::pin(self.lookup(entry.parent, &entry.name)).await? else {
                continue;
            };
            let permissions = self.context.state().tree.node(id)?.properties.permissions();
            let narrow_mode = permissions.map_or(attributes.mode, |permissions| permissions.narrow_mode());
            let may_open = surely_permits(&Attributes { mode: narrow_mode, ..attributes }, new.owner, mode);
            let opened = if may_open { Box::pin(self.open(id, mode)).await } else { Err(refusal) };
            let handle = opened.inspect_err(|_| self.forget(id, 1))?;
            let attributes = self.context.state().tree.attributes(id, self.context.now())?;
            return Ok(CreatedFile {
                entry: Entry { id, attributes: Attributes { valid_for: Duration::ZERO, ..attributes } },
                handle,
            });
        }
    }

    async fn create_node(&self, parent: NodeId, name: &str, new: &NewEntry, opened: Option<Opening>) -> Result<Entry> {
        check_name(name)?;
        if new.link.len() as u64 > LINK_BYTES_MAX {
            return Err(Error::new(Errno::NAMETOOLONG, "the link's target is too long"));
        }
        drop(self.context.state_to_change(parent)?);
        let entry = &EntryName::new(parent, name);
        let change = NameChange::Create { entry, may_defer: opened.is_some_and(Opening::allows_deferral) };
        let admission = self.begin_name_change(change).await?;
        let delegation = self.context.state().tree.delegation_of(parent);
        let is_checked = admission.route == Route::Queued;
        let _announced;
        if is_checked {
            _announced = self.publisher.wait_for_room_in_queue(Subject::Entry(entry.clone())).await?;
            if self.names.find(parent, name).await?.is_some() {
                return Err(Error::EXISTS);
            }
        }
        let amount = if new.kind == Kind::Directory { Amount::default() } else { Amount::file(new.link.len() as u64) };
        let _room = self.publisher.claim_room(Claim::Name { to: parent, from: None, amount }).await?;
        let (mut node, location) = {
            let state = &mut *self.context.state_to_change(parent)?;
            let (node, location) = self.new_node(state, parent, name, new)?;
            let is_unused =
                is_checked && node.delegation == delegation && self.context.is_policy_confirmed(state, parent);
            if is_unused && change.route(state) == Route::Queued && state.queue.has_spare_entries() {
                make_directory(&node, &location.place).into_iter().for_each(|change| state.queue.add_change(change));
                let entry = self.add_node(state, node, parent, name)?;
                match opened {
                    Some(_) => self.publisher.defer_creation(state, entry.id)?,
                    None => self.publisher.submit(state, entry.id, Occasion::Implied),
                }
                self.publisher.enqueue(state, entry.id);
                self.publisher.enqueue(state, parent);
                return Ok(entry);
            }
            (node, location)
        };
        self.publisher.store_creation_at(parent, name).await?;
        self.context.drain().await?;
        let _parent = self.context.begin_change(&mut self.context.state(), parent);
        let store = async {
            match make_directory(&node, &location.place).and_then(|change| change.action) {
                Some(action) => self.send_change(node.properties.changed, action).await.map(drop),
                None => self.publisher.store_new_file(&mut node, location).await,
            }
        };
        self.context.change_names(&[entry], store).await?;
        self.add_node(&mut *self.context.working_state()?, node, parent, name)
    }

    fn new_node(&self, state: &mut State, parent: NodeId, name: &str, new: &NewEntry) -> Result<(Node, Location)> {
        if state.tree.node(parent)?.link == Link::Removed {
            return Err(Error::new(Errno::NOENT, "the directory has been removed"));
        }
        let number = self.context.choose_number();
        let location =
            Location { number, place: state.tree.place(parent, name)?, path: state.tree.path(parent, name)? };
        let above = state.tree.attributes(parent, self.context.now())?;
        let default_owner = self.context.options.owner;
        let properties =
            state.tree.node(parent)?.properties.of_child(&above, new, default_owner, self.context.next_time());
        let mut node = Node::new(number, new.kind, properties, self.context.now() + self.context.options.cache_ttl);
        node.delegation = state.tree.delegation_of(parent);
        self.locks.record_reliance(&mut node, self.session);
        match node.file() {
            Ok(file) => file.write(0, &new.link, &self.context.staging),
            Err(_) => node.directory()?.is_complete = state.tree.policy(parent).trusts_cache(),
        }
        Ok((node, location))
    }

    fn add_node(&self, state: &mut State, node: Node, parent: NodeId, name: &str) -> Result<Entry> {
        self.touch_directory(state, parent, node.properties.changed);
        if !state.tree.policy(parent).queues_changes() {
            state.queue.charge_space(0, ENTRIES_PER_CHANGE);
        }
        let id = state.tree.insert(node, parent, name)?;
        state.tree.mark_changed(id);
        let attributes = state.tree.attributes(id, self.context.now())?;
        state.tree.hold_for_kernel(id, EntryName::new(parent, name), attributes.valid_for, self.context.now());
        Ok(Entry { id, attributes })
    }

    /// Records that a name was added to or removed from the directory at `time`.
    pub(super) fn touch_directory(&self, state: &mut State, directory: NodeId, time: i64) {
        if let Ok(node) = state.tree.node(directory) {
            node.properties.touch(time);
        }
    }
}

/// Whether the kernel would let `caller` open the file, whatever further groups the caller has. It checks nothing for a
/// file that it takes for new.
fn surely_permits(file: &Attributes, caller: Owner, mode: OpenMode) -> bool {
    const SET_ID_BITS: u32 = 0o6000;
    let needed = (u32::from(mode.reads) * 0o4) | (u32::from(mode.writes || mode.truncates) * 0o2);
    let granted = match caller {
        Owner { uid, .. } if uid == file.owner.uid => file.mode >> 6,
        Owner { gid, .. } if gid == file.owner.gid => file.mode >> 3,
        _ => (file.mode >> 3) & file.mode,
    };
    file.kind == Kind::File && file.mode & SET_ID_BITS == 0 && granted & needed == needed
}

/// The change that creates `node`, if it is a directory.
fn make_directory(node: &Node, place: &wire::Place) -> Option<wire::Change> {
    let new = || wire::MakeDirectory {
        place: Some(place.clone()),
        number: node.number,
        metadata: node.properties.to_pairs(),
    };
    let action = (node.kind == Kind::Directory).then(|| Action::MakeDirectory(new()))?;
    Some(wire::Change { time_nanos: node.properties.changed, action: Some(action), lock_epoch: 0 })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attributes::Properties;

    #[test]
    fn file_of_another_client_is_opened_only_if_its_mode_certainly_allows_it() {
        let update = OpenMode { reads: true, writes: true, ..OpenMode::default() };
        let file = Properties::default().to_attributes(Kind::File, Owner { uid: 1, gid: 1 }, 0);
        let callers = [Owner { uid: 1, gid: 2 }, Owner { uid: 2, gid: 1 }, Owner { uid: 2, gid: 2 }];
        let permits = |mode| callers.map(|caller| surely_permits(&Attributes { mode, ..file }, caller, update));
        assert_eq!(permits(0o644), [true, false, false]);
        assert_eq!(permits(0o466), [false, true, true]);
        assert_eq!(permits(0o606), [true, false, false], "a further group could exclude the third caller");
        assert_eq!(permits(0o4666), [false; 3]);
    }
}
