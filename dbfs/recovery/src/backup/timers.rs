//! The content that timers delete after a confirmation, although changes that the supernodes lost may have protected
//! it.

use cli::output::console::Console;
use cli::output::failure::Failure;
use client::Client;
use common::human::count;
use common::path::RemotePath;
use proto::backup::v1::ListBackupsRequest;
use serde::Serialize;

use super::recoverable::print_names;

#[derive(Default, Serialize)]
pub(super) struct Timers {
    #[serde(skip)]
    is_rolled_back: bool,
    /// The original paths of the items that have outlasted their trash period.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    overdue_trash: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    expiring_buckets: Vec<String>,
}

impl Timers {
    pub(super) async fn find(client: &Client) -> Result<Self, Failure> {
        let state = client.backups().list(ListBackupsRequest {}).await?;
        if !state.rolled_back {
            return Ok(Self::default());
        }
        let mut overdue_trash = Vec::new();
        let mut pages = client.trash().entries(&RemotePath::root());
        while let Some(page) = pages.next_page().await? {
            overdue_trash.extend(page.iter().filter(|entry| entry.overdue).map(|entry| entry.path.to_string()));
        }
        overdue_trash.sort();
        Ok(Self { is_rolled_back: true, overdue_trash, expiring_buckets: state.expiring_buckets })
    }

    pub(super) fn preview(&self, console: &Console) {
        if !self.overdue_trash.is_empty() {
            console.message(&format!(
                "the trash period of {} has ended; `dbfs trash restore` brings back those from before the recovery \
                 for 7 days after the confirmation:",
                count(self.overdue_trash.len() as u64, "item")
            ));
            print_names(console, self.overdue_trash.iter().cloned());
        }
        if !self.expiring_buckets.is_empty() {
            console.message(
                "the confirmation resumes the lifecycle rules, history limits, snapshot schedules and upload expiry of:",
            );
            print_names(console, self.expiring_buckets.iter().map(|name| format!("/{name}")));
        }
        if self.is_rolled_back {
            console.note(
                "the supernodes were rolled back: repeat later legal holds, retention periods, snapshot locks, bucket \
                 settings and revocations",
            );
        }
    }
}
