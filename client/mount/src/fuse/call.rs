//! One request of the kernel, and its line in the log of `dbfs mount -vv`.
//!
//! While that log is off, a call builds no path, reads no clock and allocates nothing here.

use std::ffi::{OsStr, OsString};
use std::ops::Range;
use std::path::PathBuf;

use common::time::Instant;
use fuser::{INodeNo, Request};
use tracing::Level;

use crate::error::{Error, Result};
use crate::filesystem::Filesystem;
use crate::state::node::NodeId;

#[must_use = "a call is logged when it is finished"]
pub(super) struct Call {
    pub(super) request_id: u64,
    /// The caller's thread. It is 0 for the kernel itself, and outside the mount's PID namespace.
    pub(super) thread: u32,
    record: Option<Box<Record>>,
}

/// Paths are resolved when the call begins, because it may move or evict its node.
struct Record {
    filesystem: Filesystem,
    begun: Instant,
    operation: &'static str,
    node: INodeNo,
    path: PathBuf,
    destination: Option<PathBuf>,
    attribute: Option<OsString>,
    range: Option<Range<u64>>,
}

impl Call {
    pub(super) fn begin(filesystem: &Filesystem, request: &Request, operation: &'static str, node: INodeNo) -> Self {
        let record = tracing::enabled!(Level::DEBUG).then(|| {
            Box::new(Record {
                filesystem: filesystem.clone(),
                begun: filesystem.context.now(),
                operation,
                node,
                path: path_of(filesystem, node),
                destination: None,
                attribute: None,
                range: None,
            })
        });
        Self { request_id: request.request_id().0, thread: request.pid(), record }
    }

    /// The call is about the entry `name` of its node.
    pub(super) fn with_name(self, name: &OsStr) -> Self {
        self.with(|record| record.path.push(name))
    }

    pub(super) fn with_destination(self, parent: INodeNo, name: &OsStr) -> Self {
        self.with(|record| record.destination = Some(path_of(&record.filesystem, parent).join(name)))
    }

    pub(super) fn with_attribute(self, name: &OsStr) -> Self {
        self.with(|record| record.attribute = Some(name.to_owned()))
    }

    pub(super) fn with_range(self, offset: u64, length: u64) -> Self {
        self.with(|record| record.range = Some(offset..offset.saturating_add(length)))
    }

    fn with(mut self, add: impl FnOnce(&mut Record)) -> Self {
        if let Some(record) = &mut self.record {
            add(record);
        }
        self
    }

    /// Logs `outcome`, and passes it to `reply`. The line is therefore written by the time the program continues.
    pub(super) fn finish<T>(self, outcome: Result<T>, reply: impl FnOnce(Result<T>)) {
        if let Some(record) = self.record {
            record.log(self.thread, outcome.as_ref().err());
        }
        reply(outcome);
    }
}

impl Record {
    /// The `Debug` form of a name is quoted, and escapes control characters and bytes that are not UTF-8.
    fn log(&self, thread: u32, error: Option<&Error>) {
        tracing::debug!(
            path = ?self.path,
            to = self.destination.as_ref().map(tracing::field::debug),
            attribute = self.attribute.as_ref().map(tracing::field::debug),
            range = self.range.as_ref().map(tracing::field::debug),
            result = %error.map_or_else(|| "ok".to_owned(), Error::errno_name),
            reason = error.map(Error::reason),
            duration = %format_args!("{:.3}ms", self.filesystem.context.now().since(self.begun).as_secs_f64() * 1000.0),
            thread,
            node = self.node.0,
            "{}",
            self.operation
        );
    }
}

/// The node's last known path in DBFS.
fn path_of(filesystem: &Filesystem, node: INodeNo) -> PathBuf {
    match NodeId(node.0) {
        NodeId::ROOT => filesystem.context.options.path.as_str().into(),
        id => filesystem.context.state().tree.location(id).as_ref().map_or("?", |it| it.path.as_str()).into(),
    }
}
