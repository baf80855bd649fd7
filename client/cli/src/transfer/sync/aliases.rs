//! Pairs remote entries with local ones whose names differ only in case or Unicode form, where the local file system
//! treats both names as one.
//!
//! The file system decides: a remote path is an *alias* if the local listing lacks it, but a lookup finds it. Inode
//! numbers cannot identify the listed entry, because FUSE file systems give each spelling its own. [`fold`] does.
//!
//! Invariant: a selected alias is either paired with its local entry or reported as failed. Its local entry is
//! therefore never deleted as an extra one, and never overwritten by a second remote entry.

use proto::error::ErrorCode;

use super::difference::Difference;
use super::scan::{RemoteEntry, sort_key};
use crate::output::failure::Failure;
use crate::transfer::enclosing::is_below;
use crate::transfer::name_collisions::fold;
use crate::transfer::sorter::Sorter;
use crate::transfer::spool::{Spool, SpoolStorage};
use crate::transfer::walk::{Kind, LocalEntry};

pub(super) type Pairs = Box<dyn Iterator<Item = Result<Difference, Failure>>>;

/// Returns `pairs` with the aliases paired, and with local paths in the remote spelling. `look_up` returns whether the
/// local entry at a relative path is a directory, or `None` if there is no entry.
pub(super) fn pair(
    pairs: Pairs,
    place: &SpoolStorage,
    look_up: impl Fn(&str) -> Option<bool>,
) -> Result<Pairs, Failure> {
    let (marked, mut has_aliases) = (Spool::new(place), false);
    // The last path that is not a local directory. A lookup below it would fail or follow a link.
    let mut leaf = None::<String>;
    for pair in pairs {
        let mut pair = pair?;
        if !leaf.as_ref().is_some_and(|leaf| is_below(pair.relative(), leaf)) {
            let listed = pair.local.as_ref().map(|found| found.kind() == Kind::Directory);
            let found = listed.or_else(|| look_up(pair.relative()));
            leaf = (found != Some(true)).then(|| pair.relative().to_owned());
            if let (None, Some(_), Some(remote)) = (listed, found, &mut pair.remote) {
                (remote.is_alias, has_aliases) = (true, true);
            }
        }
        marked.push(&pair)?;
    }
    if !has_aliases {
        return Ok(Box::new(marked.reader()));
    }
    let mut folded = Sorter::new(place);
    for pair in marked.reader() {
        let pair = pair?;
        folded.push(sort_key(&fold(pair.relative())).collect::<Vec<u8>>(), &pair)?;
    }
    let mut matcher = Matcher { paired: Sorter::new(place), renamed: Vec::new() };
    let mut folded = folded.sorted()?.peekable();
    while let Some(first) = folded.next() {
        let first = first?;
        let key = fold(first.relative());
        let mut group = vec![first];
        while let Some(next) = folded.next_if(|next| next.as_ref().is_ok_and(|next| fold(next.relative()) == key)) {
            group.push(next?);
        }
        matcher.pair_group(&key, group)?;
    }
    Ok(matcher.paired.sorted()?)
}

struct Matcher {
    paired: Sorter<Difference>,
    /// The local and the remote path of the renamed directories above the current group, outermost first.
    renamed: Vec<(String, String)>,
}

fn split(relative: &str) -> (&str, &str) {
    relative.rsplit_once('/').unwrap_or(("", relative))
}

impl Matcher {
    /// Pairs the entries whose paths fold to `key`.
    fn pair_group(&mut self, key: &str, group: Vec<Difference>) -> Result<(), Failure> {
        self.renamed.retain(|(old, _)| is_below(key, &fold(old)));
        let (mut locals, mut remotes) = (Vec::<LocalEntry>::new(), Vec::<RemoteEntry>::new());
        for pair in group {
            locals.extend(pair.local.map(|local| self.respell(local)));
            remotes.extend(pair.remote);
        }
        for remote in &remotes {
            let is_sibling = |other: &str| split(other).0 == split(&remote.relative).0;
            let is_unique = remotes.iter().filter(|other| is_sibling(&other.relative)).count() == 1
                && locals.iter().filter(|other| is_sibling(&other.relative)).count() == 1;
            let is_match = |local: &LocalEntry| {
                local.relative == remote.relative || (remote.is_alias && is_unique && is_sibling(&local.relative))
            };
            let local = locals.iter().position(is_match).map(|at| locals.swap_remove(at));
            let mut pair = Difference::of(local, Some(remote.clone()));
            match &mut pair.local {
                Some(local) if local.relative != remote.relative => {
                    pair.old_name = Some(split(&local.relative).1.to_owned());
                    let old = std::mem::replace(&mut local.relative, remote.relative.clone());
                    local.inode = 0;
                    self.renamed.push((old, remote.relative.clone()));
                }
                None if remote.is_alias && remote.kind() != Kind::Skipped => {
                    pair = pair.with_failure(collision(&remote.relative))
                }
                _ => {}
            }
            self.push(&pair)?;
        }
        locals.into_iter().try_for_each(|local| self.push(&Difference::of(Some(local), None)))
    }

    /// Gives the parents of `local` their remote spelling.
    fn respell(&self, mut local: LocalEntry) -> LocalEntry {
        for (old, new) in &self.renamed {
            if is_below(&local.relative, old) {
                local.relative = local.relative.replacen(old, new, 1);
                local.inode = 0;
            }
        }
        local
    }

    fn push(&mut self, pair: &Difference) -> Result<(), Failure> {
        self.paired.push(sort_key(pair.relative()).collect::<Vec<u8>>(), pair)
    }
}

fn collision(relative: &str) -> Failure {
    let message = format!("the file system here cannot distinguish {relative} from another name in its directory");
    Failure::of(ErrorCode::Exists, message).hint("rename one of them")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transfer::spool::tests::place_in;

    /// Pairs two trees on a disk that compares names by `key`. Names without a dot are directories.
    fn describe(local: &[&str], remote: &[&str], key: fn(&str) -> String) -> Vec<String> {
        let kind = |path: &str| i32::from(if path.contains('.') { Kind::File } else { Kind::Directory });
        let mut paths = [local, remote].concat();
        paths.sort_by_key(|path| sort_key(path).collect::<Vec<u8>>());
        paths.dedup();
        let listed = paths.into_iter().map(|path| {
            let found = LocalEntry { relative: path.to_owned(), kind: kind(path), ..LocalEntry::default() };
            let stored = RemoteEntry { relative: path.to_owned(), kind: kind(path), ..RemoteEntry::default() };
            Ok(Difference::of(local.contains(&path).then_some(found), remote.contains(&path).then_some(stored)))
        });
        let look_up = |path: &str| local.iter().any(|found| key(found) == key(path)).then(|| !path.contains('.'));
        let spools = tempfile::tempdir().unwrap();
        let paired = pair(Box::new(listed.collect::<Vec<_>>().into_iter()), &place_in(spools.path()), look_up);
        let text = |pair: Difference| {
            let state = match (&pair.local, &pair.remote, &pair.old_name) {
                _ if pair.failure().is_some() => "failed".to_owned(),
                (.., Some(old)) => format!("was {old}"),
                (None, ..) => "missing".to_owned(),
                (_, None, _) => "extra".to_owned(),
                _ => "paired".to_owned(),
            };
            format!("{} {state}", pair.relative())
        };
        paired.unwrap().map(|pair| text(pair.unwrap())).collect()
    }

    #[test]
    fn renamed_entries_are_paired_below_renamed_directories() {
        let local = ["a", "a/b", "a/b/old.x", "a/b/same.x", "a/f.x", "cafe\u{301}.x"];
        let remote = ["A", "A/B", "A/B/new.x", "A/B/same.x", "A/F.x", "caf\u{e9}.x"];
        let expected = [
            "A was a",
            "A/B was b",
            "A/B/new.x missing",
            "A/B/old.x extra",
            "A/B/same.x paired",
            "A/F.x was f.x",
            "caf\u{e9}.x was cafe\u{301}.x",
        ];
        assert_eq!(describe(&local, &remote, fold), expected);
    }

    #[test]
    fn names_that_the_disk_distinguishes_stay_apart() {
        assert_eq!(describe(&["f.x"], &["F.x"], str::to_owned), ["F.x missing", "f.x extra"]);
        let found = describe(&["e\u{301}.x", "f.x"], &["F.x", "\u{e9}.x"], str::to_lowercase);
        assert_eq!(found, ["F.x was f.x", "e\u{301}.x extra", "\u{e9}.x missing"]);
    }

    #[test]
    fn second_remote_name_of_a_local_entry_fails() {
        assert_eq!(describe(&["f.x"], &["F.x", "f.x"], fold), ["F.x failed", "f.x paired"]);
        assert_eq!(describe(&["f.x"], &["F.X", "F.x"], fold), ["F.X failed", "F.x failed", "f.x extra"]);
    }
}
