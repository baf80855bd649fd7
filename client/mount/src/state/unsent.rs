//! Lists the paths that the mount may still change through its queue, so that reads of other paths need not wait for
//! the end of a recall.
//!
//! Invariant (P2): the list has the queue, the running round, the new files that are still open, and the [`Subject`] of
//! every call that was admitted before the recall. Later calls wait until the delegation is lowered. If the path of a
//! change is in doubt, there is no list.

use std::collections::{BTreeMap, BTreeSet};

use proto::mounts::v1::change::Action;
use proto::mounts::v1::{self as wire, UnsentScope};

use super::State;
use super::node::{Body, EntryName, Link, NodeId};
use super::policy::DelegationId;
use super::tree::{DEPTH_MAX, Tree};

/// The limit on the paths of a report. With its linked files, it fits into one request.
const REPORT_BYTES_MAX: usize = 384 << 10;
/// The supernodes also limit the decoded size of a request, so each path counts as this much longer.
const PATH_OVERHEAD_BYTES: usize = 80;
const LINKED_FILES_MAX: usize = 4096;
/// A report that is too large names the directories whose paths take more than this. Each limit is tried in turn.
const DIRECTORY_BYTES_LIMITS: [usize; 4] = [128 << 10, 16 << 10, 2 << 10, 0];

/// The object of a call's change.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Subject {
    /// The attributes of a node, or the content of a file.
    Node(NodeId),
    /// A name, with everything below it.
    Entry(EntryName),
}

/// The components of a path below the delegated directory.
type Path = Vec<String>;

pub(crate) struct UnsentChanges {
    delegation: DelegationId,
    paths: BTreeMap<Path, UnsentScope>,
    /// The mount may not know all names of these files.
    linked_files: BTreeSet<u64>,
}

impl State {
    /// `others`: the changes that are not in the queue yet.
    pub(crate) fn list_unsent(&self, delegation: DelegationId, others: &[Subject]) -> Option<UnsentChanges> {
        let unsent = UnsentChanges { delegation, paths: BTreeMap::new(), linked_files: BTreeSet::new() };
        let mut list = List { tree: &self.tree, root: self.tree.delegations.get(delegation)?.root, unsent };
        for change in self.queue.unfinished_log() {
            list.add_change(change)?;
        }
        for id in self.queue.unfinished_nodes() {
            let is_edited = self.queue.has_edit_in_flight(id) || !self.tree.nodes.get(&id)?.pending.is_empty();
            list.add_node(id, is_edited)?;
        }
        for subject in others {
            match subject {
                Subject::Node(id) => list.add_node(*id, true)?,
                Subject::Entry(entry) => {
                    list.add(entry.parent, None, UnsentScope::Time)?;
                    list.add(entry.parent, Some(&entry.name), UnsentScope::Tree)?;
                }
            }
        }
        Some(list.unsent)
    }
}

/// Each method returns `None` if a path is in doubt.
struct List<'a> {
    tree: &'a Tree,
    root: NodeId,
    unsent: UnsentChanges,
}

impl List<'_> {
    fn add_change(&mut self, change: &wire::Change) -> Option<()> {
        let places = match change.action.as_ref()? {
            Action::MakeDirectory(new) => [&new.place, &None],
            Action::Remove(removal) => [&removal.place, &None],
            Action::Rename(rename) => [&rename.from, &rename.to],
            _ => return None,
        };
        for place in places.into_iter().flatten() {
            let is_in_root = self.tree.nodes.get(&NodeId::ROOT)?.number == place.directory;
            let directory = if is_in_root { NodeId::ROOT } else { *self.tree.numbers.get(&place.directory)? };
            self.add(directory, Some(&place.name), UnsentScope::Tree)?;
        }
        Some(())
    }

    /// `is_edited`: a call has set attributes of the node.
    fn add_node(&mut self, id: NodeId, is_edited: bool) -> Option<()> {
        let node = self.tree.nodes.get(&id)?;
        if matches!(node.body, Body::Directory(_)) {
            return self.add(id, None, if is_edited { UnsentScope::Attributes } else { UnsentScope::Time });
        }
        if node.links.is_some() {
            self.unsent.linked_files.insert(node.number);
        }
        match node.link {
            Link::Linked => {
                let mut names = node.further_names().into_iter().chain([node.entry_name()]);
                names.try_for_each(|entry| self.add(entry.parent, Some(&entry.name), UnsentScope::Tree))
            }
            // The log has the removal of each stored name.
            Link::Removed => Some(()),
            // The file has lost the only name that was in memory. Any further change would go to an unknown name.
            Link::Detached => {
                let is_changed = is_edited || node.needs_saving() || node.changes_in_flight > 0;
                (node.links.is_some() && !is_changed).then_some(())
            }
        }
    }

    /// Adds the entry `name` of `directory`, or else the directory itself, if that lies within the delegation.
    fn add(&mut self, mut directory: NodeId, name: Option<&str>, scope: UnsentScope) -> Option<()> {
        let mut path = Path::from_iter(name.map(str::to_owned));
        while directory != self.root {
            let node = self.tree.nodes.get(&directory)?;
            // The removal of a directory is in the log, or was sent after everything below it.
            if directory == NodeId::ROOT || node.link == Link::Removed {
                return Some(());
            }
            if node.link == Link::Detached || path.len() > DEPTH_MAX {
                return None;
            }
            path.push(node.place.name.clone());
            directory = node.parent;
        }
        path.reverse();
        let known = self.unsent.paths.entry(path).or_insert(scope);
        *known = scope.max(*known);
        Some(())
    }
}

impl UnsentChanges {
    /// Returns `None` if no report of a permitted size would let any read pass.
    pub(crate) fn into_report(mut self) -> Option<wire::UnsentChanges> {
        let fits = |paths: &BTreeMap<Path, _>| paths.keys().map(|it| path_bytes(it)).sum::<usize>() <= REPORT_BYTES_MAX;
        let mut limits = DIRECTORY_BYTES_LIMITS.into_iter();
        while !fits(&self.paths) {
            coarsen(&mut self.paths, limits.next()?);
        }
        let to_wire =
            |(path, scope): (Path, UnsentScope)| wire::UnsentPath { path: path.join("/"), scope: scope.into() };
        (self.linked_files.len() <= LINKED_FILES_MAX).then(|| wire::UnsentChanges {
            delegation_id: self.delegation.0,
            paths: self.paths.into_iter().map(to_wire).collect(),
            linked_files: self.linked_files.into_iter().collect(),
        })
    }
}

fn path_bytes(path: &[String]) -> usize {
    path.iter().map(|name| name.len() + 1).sum::<usize>() + PATH_OVERHEAD_BYTES
}

/// Replaces the paths below a directory with that directory, if they take more than `bytes_max`. The deepest
/// directories come first, so that a crowded one does not take its neighbors with it.
fn coarsen(paths: &mut BTreeMap<Path, UnsentScope>, bytes_max: usize) {
    for depth in (1..paths.keys().map(Vec::len).max().unwrap_or(0)).rev() {
        let mut sizes = BTreeMap::<&[String], usize>::new();
        for (directory, path) in paths.keys().filter_map(|path| Some((ancestor(path, depth)?, path))) {
            *sizes.entry(directory).or_default() += path_bytes(path);
        }
        let crowded: BTreeSet<Path> =
            sizes.into_iter().filter(|(_, bytes)| *bytes > bytes_max).map(|(path, _)| path.to_vec()).collect();
        paths.retain(|path, _| ancestor(path, depth).is_none_or(|directory| !crowded.contains(directory)));
        paths.extend(crowded.into_iter().map(|directory| (directory, UnsentScope::Tree)));
    }
}

/// The directory above `path` that has `depth` components.
fn ancestor(path: &[String], depth: usize) -> Option<&[String]> {
    path.get(..depth).filter(|_| path.len() > depth)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use common::time::Instant;

    use super::*;
    use crate::attributes::{Kind, Owner, Properties};
    use crate::state::delegations::Moment;
    use crate::state::node::Node;

    #[test]
    fn list_has_the_running_round_and_the_admitted_calls_unless_a_path_is_in_doubt() {
        let new = |number, kind| Node::new(number, kind, Properties::default(), Instant::default());
        let owner = Owner { uid: 0, gid: 0 };
        let mut tree = Tree::new(new(2, Kind::Directory), "/b".parse().unwrap(), owner, 0, None, Duration::ZERO);
        let outside = tree.insert(new(3, Kind::File), NodeId::ROOT, "outside").unwrap();
        let root = tree.insert(new(4, Kind::Directory), NodeId::ROOT, "root").unwrap();
        let directory = tree.insert(new(5, Kind::Directory), root, "d").unwrap();
        let file = tree.insert(new(6, Kind::File), directory, "f").unwrap();
        tree.node(file).unwrap().set_other_names(1);
        let granted = wire::Delegation { id: 1, kind: wire::DelegationKind::WriteBack.into() };
        let delegation = tree.delegations.insert(granted, root, Moment::default());
        let mut state =
            State { tree, handles: Default::default(), queue: Default::default(), budgets: Default::default() };
        for id in [outside, directory, file] {
            state.queue.add_node(id);
        }
        let place = |name: &str| Some(wire::Place { directory: 5, name: name.to_owned() });
        let rename = Action::Rename(wire::Rename { from: place("from"), to: place("to"), ..Default::default() });
        state.queue.add_change(wire::Change { time_nanos: 0, action: Some(rename), lock_epoch: 0 });
        state.queue.begin_round();
        state.queue.record_edit_in_flight(directory);
        let removal = Action::Remove(wire::Remove { place: place("removed"), ..Default::default() });
        state.queue.add_change(wire::Change { time_nanos: 0, action: Some(removal), lock_epoch: 0 });

        let calls = [Subject::Entry(EntryName::new(root, "target"))];
        let report = state.list_unsent(delegation, &calls).unwrap().into_report().unwrap();
        let paths: Vec<_> = report.paths.iter().map(|it| (it.path.as_str(), it.scope())).collect();
        let expected = [
            ("", UnsentScope::Time),
            ("d", UnsentScope::Attributes),
            ("d/f", UnsentScope::Tree),
            ("d/from", UnsentScope::Tree),
            ("d/removed", UnsentScope::Tree),
            ("d/to", UnsentScope::Tree),
            ("target", UnsentScope::Tree),
        ];
        assert_eq!(paths, expected);
        assert_eq!(report.linked_files, [6]);
        state.tree.unlink(directory, Link::Detached);
        assert!(state.list_unsent(delegation, &calls).is_none());
    }

    fn report(paths: impl Iterator<Item = String>) -> Option<Vec<String>> {
        let paths = paths.map(|path| (path.split('/').map(str::to_owned).collect(), UnsentScope::Tree)).collect();
        let unsent = UnsentChanges { delegation: DelegationId(1), paths, linked_files: BTreeSet::new() };
        Some(unsent.into_report()?.paths.into_iter().map(|it| it.path).collect())
    }

    #[test]
    fn large_report_names_only_the_crowded_directories() {
        let wide = (0..3000).map(|at| format!("project/wide/{at}"));
        let nested = (0..3000).map(|at| format!("project/nested/{at}/f"));
        let paths = wide.clone().chain(nested).chain(["project/src/deep/f".to_owned()]);
        assert_eq!(report(paths).unwrap(), ["project/nested", "project/src/deep/f", "project/wide"]);
        assert_eq!(report(wide).unwrap().len(), 3000);
        assert_eq!(report((0..8000).map(|at| at.to_string())), None);
    }
}
