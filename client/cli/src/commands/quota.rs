//! `dbfs quota`: sets and lists the limits of directories and buckets. Also has the text form of a quota, which other
//! commands share: a size, or `none` for no limit.

use std::fmt;
use std::str::FromStr;

use client::buckets::Limit;
use client::quotas::{PathQuota, QuotaChange, RoomHolder, RoomLimit};
use common::path::RemotePath;
use common::units::{ByteCount, ParseByteCountError, number_or_text};
use proto::buckets::v1 as wire;
use serde::Serialize;

use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;
use crate::transfer::remote::Remote;

/// Limits the bytes and the files of directories and buckets.
#[derive(Clone, Debug, clap::Subcommand)]
#[command(after_help = "\
A directory's quota counts the current files below it. Quotas nest, and follow their directory when it is renamed. \
A bucket's limit on bytes also counts its trash, versions and snapshots. `dbfs user set` limits a user.

Examples:
  dbfs quota set /lab/genome 500GiB --files 1000000
  dbfs quota set /lab/genome none --files 1000000    limit only the files
  dbfs quota set /lab/genome none                    remove both limits
  dbfs quota list /lab/genome")]
pub enum Verb {
    /// Sets the quota of a directory (needs manage on its parent) or of a bucket (admin)
    Set(SetArgs),
    /// Lists quotas with their usage. Of a directory that you may not list, it shows only the room
    #[command(visible_alias = "ls")]
    List {
        /// List only the quotas that apply to this path, and those below it. Adds the quota of the bucket's owner if
        /// that leaves the least room
        path: Option<String>,
    },
}

#[derive(Clone, Debug, clap::Args)]
pub struct SetArgs {
    /// An existing directory, or a bucket as /BUCKET
    path: String,
    /// The most bytes, such as 500GiB. `none` without --files removes both limits
    #[arg(value_name = "SIZE|none", value_parser = parse_size, allow_negative_numbers = true)]
    size: Quota,
    /// The most files. Without this option, a SIZE keeps the limit on files
    #[arg(long, value_name = "N|none", value_parser = parse_files, allow_negative_numbers = true)]
    files: Option<Limit>,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

fn parse_size(text: &str) -> Result<Quota, String> {
    text.parse::<Quota>().map_err(|error| format!("{error}, or `none` for no limit"))
}

fn parse_files(text: &str) -> Result<Limit, &'static str> {
    if text == "none" {
        return Ok(Limit { max: None });
    }
    let max = text.parse::<u64>().map_err(|_| "expected a whole number such as 100000, or `none` for no limit")?;
    Ok(Limit { max: Some(max) })
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Set(args) => set(context, args).await,
        Verb::List { path } => list(context, path.map(|text| text.parse()).transpose()?).await,
    }
}

async fn set(context: &Context, args: SetArgs) -> Result<(), Failure> {
    let Remote { profile, path, .. } = Remote::parse_writable(&args.path)?;
    let client = context.connection(profile.as_deref()).await?.client;
    let change = to_change(args.size, args.files);
    let result = match args.dry_run {
        true => client.quotas().check(&path, change).await,
        false => client.quotas().set(&path, change).await,
    };
    let quota = result.map_err(|error| Failure::from(error).at(path.as_str()))?;
    let console = &context.console;
    if let Some(warning) = find_warning(&quota) {
        console.warn(&format!("{} {warning}", console.name(&quota.path)));
    }
    let verb = if args.dry_run { "would have" } else { "has" };
    console.answer(&quota, || format!("{} {verb} {}", console.name_out(&quota.path), describe(&quota)))
}

/// The text that follows the path in a warning about a new quota.
fn find_warning(quota: &PathQuota) -> Option<&'static str> {
    // In CephFS, JuiceFS and XFS, 0 removes the limit.
    if quota.limit_bytes == Some(0) || quota.limit_files == Some(0) {
        return Some("cannot grow with a limit of 0; to remove a limit, use `none`");
    }
    let is_exceeded = quota.limit_bytes.is_some_and(|limit| quota.used_bytes > Some(limit))
        || quota.limit_files.is_some_and(|limit| quota.used_files > Some(limit));
    is_exceeded.then_some("exceeds this quota; its files stay, but it cannot grow")
}

fn to_change(size: Quota, files: Option<Limit>) -> QuotaChange {
    let bytes = Limit { max: size.0.map(ByteCount::get) };
    QuotaChange { bytes: Some(bytes), files: files.or_else(|| size.0.is_none().then(Limit::default)) }
}

/// `a quota of 5 GiB and 100 files`, or `no quota`.
pub(super) fn describe(quota: &PathQuota) -> String {
    let bytes = quota.limit_bytes.map(|bytes| ByteCount::new(bytes).to_string());
    let files = quota.limit_files.map(|files| human::count(files, "file"));
    let limits = Vec::from_iter(bytes.into_iter().chain(files));
    if limits.is_empty() { "no quota".to_owned() } else { format!("a quota of {}", limits.join(" and ")) }
}

async fn list(context: &Context, remote: Option<Remote>) -> Result<(), Failure> {
    let client = context.connection(remote.as_ref().and_then(|remote| remote.profile.as_deref())).await?.client;
    let path = remote.map_or_else(RemotePath::root, |remote| remote.path);
    let quotas = client.quotas().list(&path).all().await.map_err(|error| Failure::from(error).at(path.as_str()))?;
    let mut rows = Vec::from_iter(quotas.into_iter().map(|quota| Row { quota, owner: None }));
    if !path.is_root() {
        let limit = client.quotas().room(&path).await?.quota.filter(|limit| limit.holder == RoomHolder::Owner);
        rows.extend(limit.map(Row::of_owner));
    }
    let console = &context.console;
    let cells = |Row { quota, owner }: &Row| {
        let bytes =
            format_cells(quota.used_bytes, quota.limit_bytes, quota.room_bytes, |it| ByteCount::new(it).to_string());
        let files = format_cells(quota.used_files, quota.limit_files, quota.room_files, |it| it.to_string());
        let name = owner.as_ref().map_or_else(|| quota.path.clone(), |owner| format!("owner:{owner}"));
        [console.name_out(&name)].into_iter().chain(bytes).chain(files).collect()
    };
    console.list(&["PATH", "USED", "LIMIT", "ROOM", "FILES", "FILE LIMIT", "FILE ROOM"], &rows, cells)
}

/// The quota of a directory, of a bucket, or of the bucket's owner.
#[derive(Serialize)]
struct Row {
    #[serde(flatten)]
    quota: PathQuota,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
}

impl Row {
    /// An owner's quota covers several buckets, so its path is `/`.
    fn of_owner(limit: RoomLimit) -> Self {
        let quota = wire::PathQuota {
            path: "/".to_owned(),
            usage_hidden: limit.used.is_none(),
            limit_bytes: limit.limit,
            used_bytes: limit.used,
            room_bytes: Some(limit.room),
            ..Default::default()
        };
        Self { quota: quota.into(), owner: limit.name }
    }
}

/// A hidden figure is `-`.
fn format_cells(used: Option<u64>, limit: Option<u64>, room: Option<u64>, format: fn(u64) -> String) -> [String; 3] {
    let cell = |value: Option<u64>, absent: &str| value.map_or_else(|| absent.to_owned(), format);
    [cell(used, "-"), cell(limit, if room.is_some() { "-" } else { "none" }), cell(room, "unlimited")]
}

/// The storage limit of a user or bucket; `None` means unlimited.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Quota(pub(crate) Option<ByteCount>);

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(limit) => limit.fmt(f),
            None => f.write_str("none"),
        }
    }
}

impl FromStr for Quota {
    type Err = ParseByteCountError;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "none" { Ok(Self(None)) } else { text.parse().map(|limit| Self(Some(limit))) }
    }
}

impl<'de> serde::Deserialize<'de> for Quota {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        number_or_text(deserializer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn none_alone_removes_both_limits_and_a_size_alone_keeps_the_limit_on_files() {
        let files = |size: &str, files: Option<&str>| {
            to_change(size.parse().unwrap(), files.map(|text| parse_files(text).unwrap())).files.map(|it| it.max)
        };
        assert_eq!([files("none", None), files("1KiB", Some("none"))], [Some(None); 2]);
        assert_eq!([files("1KiB", None), files("none", Some("7"))], [None, Some(Some(7))]);
    }

    #[test]
    fn negative_limit_is_refused_with_the_spelling_of_no_limit() {
        for arguments in [&["set", "/lab/p", "-1"][..], &["set", "/lab/p", "1GiB", "--files", "-1"]] {
            let command = <SetArgs as clap::Args>::augment_args(clap::Command::new("set"));
            let error = command.try_get_matches_from(arguments).unwrap_err().to_string();
            assert!(error.contains("or `none` for no limit"), "{error}");
        }
    }

    #[test]
    fn limit_of_zero_or_below_the_usage_gets_a_warning() {
        let warning = |limit_bytes, limit_files| {
            let quota = wire::PathQuota { limit_bytes, limit_files, used_bytes: Some(5), ..Default::default() };
            find_warning(&PathQuota::from(quota))
        };
        assert!(warning(Some(0), None).unwrap().contains("`none`"));
        assert!(warning(None, Some(0)).unwrap().contains("`none`"));
        assert!(warning(Some(4), None).unwrap().starts_with("exceeds"));
        assert_eq!(warning(Some(5), Some(1)), None);
    }
}
