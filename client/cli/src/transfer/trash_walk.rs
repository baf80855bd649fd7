//! Visits the trash at or below a path. The visitor decides whether to descend into each deleted directory.

use std::collections::VecDeque;

use client::Client;
use client::names::{Pages, TrashItem};
use common::path::RemotePath;

use crate::output::failure::Failure;

/// What the walk does after it has visited an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WalkControl {
    /// Visits the content of the entry, if it is a directory.
    Descend,
    /// Skips the content of the entry.
    Skip,
    /// Ends the walk.
    Stop,
}

/// Passes the entries at or below `path` to `visit`, newest first. A directory is followed by its content.
pub(crate) async fn walk(
    client: &Client,
    path: &RemotePath,
    mut visit: impl FnMut(&TrashItem) -> Result<WalkControl, Failure>,
) -> Result<(), Failure> {
    let mut open: Vec<(Pages<TrashItem>, VecDeque<TrashItem>)> = vec![(client.trash().entries(path), VecDeque::new())];
    while let Some((pages, fetched)) = open.last_mut() {
        let Some(entry) = fetched.pop_front() else {
            // An empty page is not necessarily the last one.
            match pages.next_page().await.map_err(|error| Failure::from(error).at(path.as_str()))? {
                Some(page) => fetched.extend(page),
                None => drop(open.pop()),
            }
            continue;
        };
        match visit(&entry)? {
            WalkControl::Descend if entry.version.is_none() => {
                open.push((client.trash().children(&entry), VecDeque::new()));
            }
            WalkControl::Descend | WalkControl::Skip => {}
            WalkControl::Stop => break,
        }
    }
    Ok(())
}
