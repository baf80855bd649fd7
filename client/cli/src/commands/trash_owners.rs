//! `dbfs trash list --by user`: adds up the files in the trash by their owners.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use client::Client;
use client::names::TrashItem;
use common::path::RemotePath;
use common::units::ByteCount;
use proto::account::REMOVED_NAME;
use serde::Serialize;

use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::transfer::trash_walk::{WalkControl, walk};

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Total {
    /// `None` for removed users.
    user: Option<String>,
    bytes: u64,
    files: u64,
}

#[derive(Default)]
struct Totals(BTreeMap<Option<String>, Total>);

impl Totals {
    fn add(&mut self, item: &TrashItem) {
        let Some(size) = item.size else { return };
        let total =
            self.0.entry(item.owner.clone()).or_insert_with(|| Total { user: item.owner.clone(), bytes: 0, files: 0 });
        total.bytes = total.bytes.saturating_add(size.get());
        total.files += 1;
    }

    fn largest_first(self) -> Vec<Total> {
        let mut totals = Vec::from_iter(self.0.into_values());
        totals.sort_by_key(|total| Reverse(total.bytes));
        totals
    }
}

/// Also counts the files in deleted directories.
pub(super) async fn print(console: &Console, client: &Client, paths: &[RemotePath]) -> Result<(), Failure> {
    let mut totals = Totals::default();
    for path in paths {
        walk(client, path, |item| {
            totals.add(item);
            Ok(WalkControl::Descend)
        })
        .await?;
    }
    if totals.0.is_empty() && !console.is_json() {
        console.note(&describe_empty(paths));
    }
    let row = |total: &Total| {
        let user = console.name_out(total.user.as_deref().unwrap_or(REMOVED_NAME));
        vec![user, ByteCount::new(total.bytes).to_string(), total.files.to_string()]
    };
    console.list(&["USER", "SIZE", "FILES"], &totals.largest_first(), row)
}

/// Without a path, only the caller's own buckets count, which surprises an administrator who looks for lost space.
fn describe_empty(paths: &[RemotePath]) -> String {
    let advice = "`dbfs trash list / --by user` covers all that you may list";
    match paths {
        [path] if path.is_root() => "the trash has no files".to_owned(),
        [path] => format!("the trash of {path} has no files; {advice}"),
        _ => format!("the trash of your own buckets has no files; {advice}"),
    }
}

#[cfg(test)]
mod tests {
    use proto::names::v1::EntryKind;
    use proto::trash::v1::Item;

    use super::*;

    fn item(kind: EntryKind, owner: &str, size: u64) -> TrashItem {
        let item = Item { path: "/a/b".into(), kind: kind.into(), owner: owner.into(), ..Item::default() };
        Item { size: Some(size), ..item }.try_into().unwrap()
    }

    #[test]
    fn empty_result_names_the_searched_path() {
        let own = describe_empty(&["/admin".parse().unwrap()]);
        assert!(own.starts_with("the trash of /admin has no files; `dbfs trash list / --by user`"), "{own}");
        assert_eq!(describe_empty(&[RemotePath::root()]), "the trash has no files");
    }

    #[test]
    fn files_are_added_up_by_owner_and_directories_are_not_counted() {
        let mut totals = Totals::default();
        totals.add(&item(EntryKind::File, "bob", 4));
        totals.add(&item(EntryKind::File, "ada", 5));
        totals.add(&item(EntryKind::Directory, "", 0));
        totals.add(&item(EntryKind::File, "bob", 3));
        totals.add(&item(EntryKind::File, "", 1));
        let expected = [
            Total { user: Some("bob".into()), bytes: 7, files: 2 },
            Total { user: Some("ada".into()), bytes: 5, files: 1 },
            Total { user: None, bytes: 1, files: 1 },
        ];
        assert_eq!(totals.largest_first(), expected);
    }
}
