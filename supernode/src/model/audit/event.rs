//! An audit record together with its topic, from which `class.rs` derives its class.
//!
//! Invariant: the audit log accepts only an [`Event`], so the code that writes a record must name its topic. The topic
//! of an action is replicated state, like the strings of its record.

use proto::audit::v1::{Record, Source};

#[derive(Clone, Copy)]
pub(crate) enum Topic {
    /// Logins, downloads and mounts.
    Reads,
    /// Changes of files and directories.
    Data,
    /// Like `Data`, but classed as `Administration` below the level `AUDIT_RULES`.
    OtherData,
    /// Changes of permissions and settings. Their class depends on whether an administrator has acted.
    Settings,
    /// Changes that need an administrator, although the record's user may not be one, or may just have given up the
    /// role. Nobody else may be able to cause such an event.
    Administration,
}

pub(crate) struct Event {
    pub(crate) topic: Topic,
    pub(crate) record: Record,
}

impl Topic {
    pub(crate) fn event(self, action: &str, path: &str, target: &str, detail: &str) -> Event {
        let record = Record {
            action: action.into(),
            path: path.into(),
            target: target.into(),
            detail: detail.into(),
            ..Record::default()
        };
        Event { topic: self, record }
    }
}

impl Event {
    /// The event of a command that names no change. It is stored only as a denial.
    pub(crate) fn empty() -> Self {
        Self { topic: Topic::Settings, record: Record::default() }
    }

    /// The event of a request without a command of its own. The log carries only its record, which a supernode of any
    /// release may have queued, so the name of the action decides.
    pub(crate) fn of_queued(record: Record) -> Self {
        let topic = match record.action.as_str() {
            "login" | "logout" | "download" | "share.open" | "share.download" | "mount.begin" | "mount.end" => {
                Topic::Reads
            }
            "upload" | "mkdir" | "link" | "move" | "delete" | "attributes" | "trash.restore" | "trash.empty"
            | "trash.purge" => Topic::Data,
            "copy" | "expire" | "object.tags" | "object.lock" | "multipart.create" | "multipart.abort"
            | "grant.move" | "grant.pause" | "grant.resume" => Topic::OtherData,
            "user.role" | "user.remove" | "machine.join" => Topic::Administration,
            _ => Topic::Settings,
        };
        Self { topic, record }
    }

    pub(crate) fn with_user(mut self, user: String) -> Self {
        self.record.user = user;
        self
    }

    pub(crate) fn with_source(mut self, source: Option<Source>) -> Self {
        self.record.source = source;
        self
    }

    /// Dates an event that has no request of its own.
    pub(crate) fn with_time(self, wall_millis: u64) -> Self {
        self.with_source(Some(Source { wall_millis, ..Source::default() }))
    }
}
