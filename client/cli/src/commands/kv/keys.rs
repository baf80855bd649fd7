//! Reads and writes the keys of a store.
//!
//! Invariant: keys and values are bytes. Arguments, stdin, a piped `get` and JSON output carry them unchanged.

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::time::Duration;

use client::kv::{Batch, KEY_BYTES_MAX, Store, VALUE_BYTES_MAX};
use common::units::Span;
use futures::TryStreamExt;
use proto::error::ErrorCode;
use proto::kv::{TTL_MILLIS_MAX, check_size};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;

use super::encoding::{escaped, with_bytes};
use crate::commands::preflight::{parse_name, print_planned};
use crate::context::Context;
use crate::output::failure::{Exit, Failure};

/// A key in a store.
#[derive(Clone, Debug, clap::Args)]
struct Address {
    /// The name of the store
    #[arg(value_parser = parse_name)]
    store: String,
    /// The key, up to 4 KiB
    #[arg(allow_negative_numbers = true)]
    key: OsString,
}

#[derive(Clone, Debug, clap::Args)]
pub struct PutArgs {
    #[command(flatten)]
    address: Address,
    /// The value, up to 1 MiB, or - to read it from stdin
    #[arg(allow_negative_numbers = true)]
    value: OsString,
    /// Let the key expire after this time, for example 30s or 7d (default: never)
    #[arg(long, value_name = "DURATION", value_parser = parse_lifetime)]
    ttl: Option<Lifetime>,
    /// Set the key only if it does not exist
    #[arg(long, conflicts_with = "if_value")]
    if_absent: bool,
    /// Set the key only if it has this value
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    if_value: Option<OsString>,
    /// Print what would be set
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub struct GetArgs {
    #[command(flatten)]
    address: Address,
    /// Read from any replica, even without a majority. The value may be outdated
    #[arg(long)]
    stale: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub struct DeleteArgs {
    #[command(flatten)]
    address: Address,
    /// Print what would be deleted
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub struct ScanArgs {
    /// The name of the store
    #[arg(value_parser = parse_name)]
    store: String,
    /// Only keys that begin with this text
    #[arg(allow_negative_numbers = true)]
    prefix: Option<OsString>,
    /// Omit the values
    #[arg(long)]
    keys_only: bool,
    /// Read from any replica, even without a majority. The result may be outdated
    #[arg(long)]
    stale: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub struct IncrementArgs {
    #[command(flatten)]
    address: Address,
    /// The integer to add, which may be negative. A missing key counts as 0
    #[arg(default_value_t = 1, allow_negative_numbers = true)]
    by: i64,
    /// Print what would be changed
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub struct ExpireArgs {
    #[command(flatten)]
    address: Address,
    /// The time until the key expires, for example 30s or 7d, or `none`
    #[arg(value_name = "DURATION", value_parser = parse_lifetime)]
    ttl: Lifetime,
    /// Print what would be changed
    #[arg(short = 'n', long)]
    dry_run: bool,
}

/// `None` means that the key never expires.
#[derive(Clone, Copy, Debug)]
struct Lifetime(Option<Span>);

fn parse_lifetime(text: &str) -> Result<Lifetime, String> {
    match text.parse::<Span>() {
        Ok(span) if (1..=TTL_MILLIS_MAX).contains(&span.as_millis()) => Ok(Lifetime(Some(span))),
        Ok(_) => Err("it must be above zero and at most 100 years, or `none`".to_owned()),
        Err(_) if text == "none" => Ok(Lifetime(None)),
        Err(error) => Err(error.to_string()),
    }
}

impl Address {
    fn key(&self) -> &[u8] {
        self.key.as_bytes()
    }

    async fn open(&self, context: &Context) -> Result<Store, Failure> {
        check_length("key", self.key(), KEY_BYTES_MAX)?;
        Ok(context.connection(None).await?.client.open_store(&self.store).await?)
    }

    /// Adds the key to the JSON object `fields`.
    fn json(&self, fields: Value) -> Value {
        with_bytes(fields, "key", self.key())
    }

    fn missing(&self) -> Failure {
        Failure::of(ErrorCode::KvKeyNotFound, format!("store '{}' has no key '{}'", self.store, escaped(self.key())))
    }

    fn print_planned(&self, context: &Context, verb: &str) -> Result<(), Failure> {
        print_planned(&context.console, &self.store, &format!("{verb} {} in store {}", escaped(self.key()), self.store))
    }

    fn print_changed(&self, context: &Context, outcome: &str) -> Result<(), Failure> {
        context.console.answer(&self.json(json!({ "changed": true })), || format!("{} {outcome}", escaped(self.key())))
    }
}

pub(super) async fn put(context: &Context, args: PutArgs) -> Result<(), Failure> {
    let (address, key) = (&args.address, args.address.key());
    let value = if args.value == "-" { read_stdin(context).await? } else { args.value.into_vec() };
    check_length("value", &value, VALUE_BYTES_MAX)?;
    let store = address.open(context).await?;
    if args.dry_run {
        return address.print_planned(context, "set");
    }
    let expected = args.if_value.as_deref().map(OsStrExt::as_bytes);
    let stored = match (args.if_absent || expected.is_some(), args.ttl.and_then(|ttl| ttl.0).map(Span::get)) {
        (false, None) => store.put(key, value).await.map(|()| true),
        (false, Some(ttl)) => store.put_with_ttl(key, value, ttl).await.map(|()| true),
        (true, None) => store.compare_and_set(key, expected, value).await,
        (true, Some(ttl)) => store.compare_and_set_with_ttl(key, expected, value, ttl).await,
    };
    if !stored.map_err(write_failure)? {
        let reason = if args.if_absent { "already exists" } else { "does not have the expected value" };
        let message = format!("key '{}' of store '{}' {reason}", escaped(key), address.store);
        return Err(Failure::of(ErrorCode::KvCondition, message));
    }
    address.print_changed(context, "stored")
}

pub(super) async fn get(context: &Context, GetArgs { address, stale }: GetArgs) -> Result<(), Failure> {
    let (console, store) = (&context.console, address.open(context).await?);
    let store = if stale { store.stale() } else { store };
    let found = store.batch(Batch::new().get(address.key())).await?.results.pop();
    let (value, ttl) = found.and_then(|it| Some((it.value?, it.ttl))).ok_or_else(|| address.missing())?;
    if console.is_json() {
        console.document(&entry_json(address.key(), &value, ttl))
    } else if console.is_screen() {
        let lines = value.strip_suffix(b"\n").unwrap_or(&value);
        lines.split(|byte| *byte == b'\n').try_for_each(|line| console.line(&escaped(line)))
    } else {
        console.raw(&value)
    }
}

pub(super) async fn delete(context: &Context, DeleteArgs { address, dry_run }: DeleteArgs) -> Result<(), Failure> {
    let store = address.open(context).await?;
    if dry_run {
        return address.print_planned(context, "delete");
    }
    if !store.delete(address.key()).await.map_err(write_failure)? {
        return Err(address.missing());
    }
    address.print_changed(context, "deleted")
}

pub(super) async fn scan(context: &Context, args: ScanArgs) -> Result<(), Failure> {
    let (console, prefix) = (&context.console, args.prefix.unwrap_or_default().into_vec());
    let store = context.connection(None).await?.client.open_store(&args.store).await?;
    let store = if args.stale { store.stale() } else { store };
    if args.keys_only {
        let mut keys = store.scan_keys(prefix);
        while let Some(key) = keys.try_next().await? {
            console.item(&with_bytes(json!({}), "key", &key), || escaped(&key))?;
        }
        return Ok(());
    }
    let mut entries = store.scan(prefix);
    while let Some(entry) = entries.try_next().await? {
        if console.is_json() {
            console.object(&entry_json(&entry.key, &entry.value, entry.ttl))?;
        } else {
            // Keys and values are escaped even if stdout is a pipe, so that each entry is one line with one tab.
            console.raw(format!("{}\t{}\n", escaped(&entry.key), escaped(&entry.value)).as_bytes())?;
        }
    }
    Ok(())
}

pub(super) async fn increment(context: &Context, args: IncrementArgs) -> Result<(), Failure> {
    let (address, store) = (&args.address, args.address.open(context).await?);
    if args.dry_run {
        return address.print_planned(context, &format!("add {} to", args.by));
    }
    let sum = store.increment(address.key(), args.by).await.map_err(write_failure)?;
    context.console.answer(&address.json(json!({ "value": sum })), || sum.to_string())
}

pub(super) async fn expire(context: &Context, args: ExpireArgs) -> Result<(), Failure> {
    let (address, store) = (&args.address, args.address.open(context).await?);
    if args.dry_run {
        return address.print_planned(context, "change the expiry of");
    }
    if !store.expire(address.key(), args.ttl.0.map(Span::get)).await.map_err(write_failure)? {
        return Err(address.missing());
    }
    address.print_changed(context, &args.ttl.0.map_or("never expires".to_owned(), |ttl| format!("expires in {ttl}")))
}

fn entry_json(key: &[u8], value: &[u8], ttl: Option<Duration>) -> Value {
    let ttl_millis = ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX));
    with_bytes(with_bytes(json!({ "ttl_millis": ttl_millis }), "key", key), "value", value)
}

async fn read_stdin(context: &Context) -> Result<Vec<u8>, Failure> {
    context.console.check_stdin()?;
    let mut value = Vec::new();
    let read = tokio::io::stdin().take(VALUE_BYTES_MAX as u64 + 1).read_to_end(&mut value).await;
    read.map_err(|error| Failure::local("cannot read", "stdin".as_ref(), &error))?;
    if value.len() > VALUE_BYTES_MAX {
        let message = format!("the value on stdin exceeds the limit of {VALUE_BYTES_MAX} bytes");
        return Err(Failure::of(ErrorCode::TooLarge, message).hint("store large data as a file with `dbfs upload`"));
    }
    Ok(value)
}

fn check_length(part: &str, bytes: &[u8], bytes_max: usize) -> Result<usize, Failure> {
    check_size(part, bytes.len(), bytes_max).map_err(|error| Failure::of(ErrorCode::TooLarge, error.message))
}

/// Converts a write error. An unknown outcome must not get the exit status of a failed condition, because that status
/// means that nothing was changed.
fn write_failure(error: client::Error) -> Failure {
    let failure = Failure::from(error);
    if failure.code == ErrorCode::OutcomeUnknown { Failure { exit: Exit::Unavailable, ..failure } } else { failure }
}
