//! `dbfs tier take-over`: ends the read-only state of a tier after a restore or recovery, or after another installation
//! has taken it over.

use client::Client;
use client::tier::Takeover;
use common::units::ByteCount;
use serde_json::json;

use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::json::WithExtra;

pub(super) async fn run(
    context: &Context,
    client: &Client,
    name: &str,
    force: bool,
    dry_run: bool,
) -> Result<(), Failure> {
    let console = &context.console;
    if !force {
        console.message("Checking that no other installation uses the tier. This can take half a minute.");
    }
    let mut found = client.tiers().take_over(name, force, true).await?;
    if let Some(preview) = &found {
        for object in &preview.foreign_writes {
            let object = human::plain(object);
            console.warn(&format!("another installation seems to be running: it has written {object}"));
        }
        if preview.unexamined_objects > 0 {
            let objects = human::count(preview.unexamined_objects, "object");
            console.warn(&format!("{objects} may hold files that were written after the backup and not recovered"));
        }
        if !dry_run {
            context.confirm(format!("Take over tier {name}, and permanently delete {}?", deletions(preview))).await?;
            // If the reply was lost, the retry finds the tier taken over.
            found = client.tiers().take_over(name, force, false).await?.or(found);
        } else {
            console.message("If the original installation still runs, it loses the files in these objects.");
        }
    }
    let extra = json!({ "name": name, "was_read_only": found.is_some(), "dry_run": dry_run });
    let json = json!(WithExtra { extra, object: found.clone().unwrap_or_default() });
    console.answer(&json, || match &found {
        None => format!("tier {name} is not read-only"),
        Some(found) if dry_run => format!("would take over tier {name}, and delete {}", deletions(found)),
        Some(found) => format!("took over tier {name}; deleting {}", deletions(found)),
    })
}

fn deletions(found: &Takeover) -> String {
    format!("{} ({}) that no file here uses", human::count(found.objects, "object"), ByteCount::new(found.bytes))
}
