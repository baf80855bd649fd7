//! Finds the files without content, for `dbfs backup report` and `dbfs backup confirm`.

use cli::output::failure::Failure;
use client::Client;
use client::losses::{Reference, ReferenceKind, Selection};
use common::human::count;
use serde::Serialize;

#[derive(Default, Serialize)]
pub(super) struct Affected {
    /// Current files that have a name but no readable content.
    #[serde(rename = "affected")]
    pub(super) paths: Vec<String>,
    /// The same for earlier versions, the trash, unfinished multipart uploads and snapshots.
    #[serde(rename = "affected_others", skip_serializing_if = "Vec::is_empty")]
    pub(super) others: Vec<Reference>,
    /// Why more files may be affected.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    incomplete_because: Vec<String>,
}

impl Affected {
    /// Asks the clusters about the content of every name.
    pub(super) async fn find(client: &Client) -> Result<Self, Failure> {
        let mut found = Self::default();
        let mut listing = client.losses().references(Selection::UnreadableNow);
        let mut offline = 0;
        while let Some(page) = listing.next_page().await? {
            for reference in page {
                match reference.kind {
                    _ if !reference.lost => offline += 1,
                    ReferenceKind::Current => found.paths.push(reference.path),
                    _ => found.others.push(reference),
                }
            }
        }
        found.paths.sort();
        found.incomplete_because = listing.incomplete_because().to_vec();
        found
            .incomplete_because
            .extend((offline > 0).then(|| format!("{} only on offline disks", count(offline, "file"))));
        Ok(found)
    }

    pub(super) fn count(&self) -> String {
        let files = count((self.paths.len() + self.others.len()) as u64, "file");
        match self.incomplete_because.is_empty() {
            true => files,
            false => format!("at least {files} ({})", self.incomplete_because.join("; ")),
        }
    }
}
