//! `dbfs du --by`: the sizes of the files at or below one path, by owner or by age.
//!
//! The supernodes scan the tree, so this command receives only sums.

use std::collections::BTreeSet;

use common::path::RemotePath;
use common::units::ByteCount;
use serde_json::json;

use crate::commands::unix_users;
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::json::WithExtra;
use crate::output::progress::ScanDisplay;
use client::Client;
use client::names::{AgeUsage, OwnerUsage};

const DAYS_PER_YEAR: u32 = 365;

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum Grouping {
    /// The owner, and below it the Unix users of a mount with --allow-other
    User,
    /// Bands of the file's own modification time
    Age,
}

/// One line of the text output.
struct Line {
    label: String,
    bytes: u64,
    files: u64,
    /// Whether an earlier line includes these files.
    is_part: bool,
}

pub(super) async fn print(context: &Context, client: &Client, path: &RemotePath, by: Grouping) -> Result<(), Failure> {
    let console = &context.console;
    let display = ScanDisplay::start(console, &context.seams.clock, "summing");
    let usage = client.files().sum_tree(path, |progress| display.update(progress)).await;
    drop(display);
    let mut usage = usage.map_err(|error| Failure::from(error).at(path.as_str()))?;
    match by {
        Grouping::User => {
            add_local_names(path, &mut usage.owners).await;
            print_owners(console, path, &usage.owners)?;
        }
        Grouping::Age => print_ages(console, path, &usage.ages)?,
    }
    console.flush()
}

async fn add_local_names(path: &RemotePath, owners: &mut [OwnerUsage]) {
    let parts = owners.iter_mut().flat_map(|owner| &mut owner.unix_users);
    let unnamed = Vec::from_iter(parts.filter(|part| part.name.is_none()));
    let keys = BTreeSet::from_iter(unnamed.iter().map(|part| part.uid.to_string()));
    let names = unix_users::look_up(path, Vec::from_iter(keys)).await;
    for part in unnamed {
        part.name = names.get(&part.uid).cloned();
    }
}

fn print_owners(console: &Console, path: &RemotePath, owners: &[OwnerUsage]) -> Result<(), Failure> {
    if console.is_json() {
        let with_path = |object| WithExtra { extra: json!({ "path": path.as_str() }), object };
        return owners.iter().try_for_each(|owner| console.object(&with_path(owner.clone())));
    }
    let mut lines = Vec::new();
    for owner in owners {
        lines.push(Line { label: owner.user.clone(), bytes: owner.bytes, files: owner.files, is_part: false });
        for part in &owner.unix_users {
            let name = part.name.clone().unwrap_or_else(|| part.uid.to_string());
            let label = format!("{}/{name}", owner.user);
            lines.push(Line { label, bytes: part.bytes, files: part.files, is_part: true });
        }
    }
    print_lines(console, path, "USER", &lines)
}

fn print_ages(console: &Console, path: &RemotePath, ages: &[AgeUsage]) -> Result<(), Failure> {
    if console.is_json() {
        let with_path = |object| WithExtra { extra: json!({ "path": path.as_str() }), object };
        return ages.iter().try_for_each(|age| console.object(&with_path(*age)));
    }
    let line = |age: &AgeUsage| Line {
        label: describe_band(age.min_days, age.max_days),
        bytes: age.bytes,
        files: age.files,
        is_part: false,
    };
    print_lines(console, path, "AGE", &Vec::from_iter(ages.iter().map(line)))
}

fn describe_band(min_days: u32, max_days: Option<u32>) -> String {
    let is_in_years = min_days >= DAYS_PER_YEAR;
    let unit = if is_in_years { "years" } else { "days" };
    let in_unit = |days: u32| if is_in_years { days / DAYS_PER_YEAR } else { days };
    match max_days {
        Some(max_days) => format!("{}-{} {unit}", in_unit(min_days), in_unit(max_days)),
        None => format!("over {} {unit}", in_unit(min_days)),
    }
}

/// A terminal also gets the total.
fn print_lines(console: &Console, path: &RemotePath, heading: &str, lines: &[Line]) -> Result<(), Failure> {
    if !console.is_screen() {
        return lines
            .iter()
            .try_for_each(|it| console.line(&format!("{}\t{}\t{}\t{path}", it.bytes, it.files, it.label)));
    }
    let label = format!("total of {}", console.name_out(path.as_str()));
    let mut total = Line { label, bytes: 0, files: 0, is_part: false };
    for line in lines.iter().filter(|line| !line.is_part) {
        total.bytes = total.bytes.saturating_add(line.bytes);
        total.files += line.files;
    }
    let row = |line: &Line| {
        let indent = if line.is_part { "  " } else { "" };
        vec![ByteCount::new(line.bytes).to_string(), line.files.to_string(), format!("{indent}{}", line.label)]
    };
    let rows = Vec::from_iter(lines.iter().chain([&total]).map(row));
    console.table_with_header(&["SIZE", "FILES", heading], &rows, &[true, true, false])
}
