//! Maps a change to S3 events, and selects those that a rule asks for.

use proto::changes::v1::Change;
use proto::changes::v1::change::{Cause, Kind};
use proto::webhooks::v1::Rule;

const COPY: &str = "ObjectCreated:Copy";
const DELETE: &str = "ObjectRemoved:Delete";

/// Orders the events of one bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) sequence: u64,
    /// The second event of a move.
    pub(crate) is_source: bool,
}

pub(crate) struct Event<'a> {
    pub(crate) place: Place,
    /// Without `s3:`.
    pub(crate) name: &'static str,
    pub(crate) key: &'a str,
    pub(crate) change: &'a Change,
    /// The first rule that selects the event.
    pub(crate) rule: &'a Rule,
}

/// The receiver of such a rule was written for MinIO, whose events differ slightly from S3's.
pub(crate) fn is_for_minio(rule: &Rule) -> bool {
    rule.arn.starts_with("arn:minio:")
}

pub(crate) fn select<'a>(sequence: u64, change: &'a Change, rules: &'a [Rule]) -> Vec<Event<'a>> {
    // A file that only gains or loses an alias keeps its key.
    if change.key.is_empty() || change.key == change.from_key {
        return Vec::new();
    }
    let find = |key: &'a str, is_source: bool| {
        let mut for_key = rules.iter().filter(|rule| key.starts_with(rule.prefix()) && key.ends_with(rule.suffix()));
        for_key.find_map(|rule| {
            let name = if is_source { wanted(rule, DELETE) } else { name_for(rule, change) }?;
            Some(Event { place: Place { sequence, is_source }, name, key, change, rule })
        })
    };
    let source = if change.kind() == Kind::Moved { find(&change.from_key, true) } else { None };
    find(&change.key, false).into_iter().chain(source).collect()
}

/// The event type under which `rule` asks for `change`.
fn name_for(rule: &Rule, change: &Change) -> Option<&'static str> {
    match change.kind() {
        Kind::Created | Kind::Modified => match change.cause() {
            // S3 reports only the removal of the later version.
            Cause::Reveal => None,
            Cause::Form => wanted(rule, "ObjectCreated:Post"),
            Cause::Copy => wanted(rule, COPY),
            Cause::Multipart => wanted(rule, "ObjectCreated:CompleteMultipartUpload"),
            _ => wanted(rule, "ObjectCreated:Put"),
        },
        Kind::Moved => wanted(rule, COPY),
        Kind::Deleted | Kind::VersionDeleted => name_of_deletion(rule, change),
        // MinIO's types need their full name, because `ObjectCreated:*` promises new content in S3.
        Kind::Attributes => match change.cause() {
            Cause::TagsSet => wanted(rule, "ObjectTagging:Put").or(named(rule, "ObjectCreated:PutTagging")),
            Cause::TagsDeleted => wanted(rule, "ObjectTagging:Delete").or(named(rule, "ObjectCreated:DeleteTagging")),
            Cause::Retention => named(rule, "ObjectCreated:PutRetention"),
            Cause::LegalHold => named(rule, "ObjectCreated:PutLegalHold"),
            _ => None,
        },
        Kind::Rescan | Kind::Unspecified => None,
    }
}

fn name_of_deletion(rule: &Rule, change: &Change) -> Option<&'static str> {
    let adds_marker = change.kind() == Kind::Deleted && change.delete_marker;
    let removal = wanted(rule, if adds_marker { "ObjectRemoved:DeleteMarkerCreated" } else { DELETE });
    if change.cause() != Cause::Lifecycle {
        return removal;
    }
    let expiry = if adds_marker { "LifecycleExpiration:DeleteMarkerCreated" } else { "LifecycleExpiration:Delete" };
    wanted(rule, expiry).or(removal.filter(|_| is_for_minio(rule)))
}

/// Returns `name` if the rule has that type, or a wildcard for it.
fn wanted(rule: &Rule, name: &'static str) -> Option<&'static str> {
    let mut families = rule.events.iter().filter_map(|pattern| pattern.strip_prefix("s3:")?.strip_suffix('*'));
    if families.any(|family| name.starts_with(family)) { Some(name) } else { named(rule, name) }
}

fn named(rule: &Rule, name: &'static str) -> Option<&'static str> {
    rule.events.iter().any(|pattern| pattern.strip_prefix("s3:") == Some(name)).then_some(name)
}
