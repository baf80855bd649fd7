//! One request of the kernel, and its line in the logs of `dbfs mount -vv` and `dbfs call-log`.
//!
//! A line never has content, the target of a symbolic link, or the value of an extended attribute. While both logs are
//! off, a call builds no path, reads no clock and allocates nothing here.

use std::ffi::{OsStr, OsString};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use common::time::Instant;
use fuser::{INodeNo, Request};
use tracing::Level;

use super::call_log::{CallFile, CallLog};
use super::caller::{Process, process_of};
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

/// Paths and the process are resolved when the call begins, because it may move or evict its node, or outlast its
/// caller.
struct Record {
    filesystem: Filesystem,
    file: Option<Arc<CallFile>>,
    user: Option<u32>,
    process: Option<Process>,
    begun: Instant,
    operation: &'static str,
    node: INodeNo,
    path: PathBuf,
    destination: Option<PathBuf>,
    attribute: Option<OsString>,
    range: Option<Range<u64>>,
}

impl Call {
    pub(super) fn begin(
        filesystem: &Filesystem,
        log: &CallLog,
        request: &Request,
        operation: &'static str,
        node: INodeNo,
    ) -> Self {
        let file = log.file();
        let record = (file.is_some() || tracing::enabled!(Level::DEBUG)).then(|| {
            Box::new(Record {
                filesystem: filesystem.clone(),
                file,
                user: request.uid(),
                process: process_of(request.pid()),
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

    /// Logs `outcome`, and passes it to `reply`. The line is therefore written or queued before the program continues.
    pub(super) fn finish<T>(self, outcome: Result<T>, reply: impl FnOnce(Result<T>)) {
        if let Some(record) = self.record {
            let error = outcome.as_ref().err();
            let result = error.map_or_else(|| "ok".to_owned(), Error::errno_name);
            record.log(self.thread, &result, error.map(Error::reason));
        }
        reply(outcome);
    }

    /// Logs a speculative read that the mount does not serve. That is no error, because no program sees it.
    pub(super) fn finish_as_declined(self) {
        if let Some(record) = self.record {
            record.log(self.thread, "declined", None);
        }
    }
}

impl Record {
    /// The `Debug` form of a name is quoted, and escapes control characters and bytes that are not UTF-8.
    fn log(&self, thread: u32, result: &str, reason: Option<&str>) {
        let context = &self.filesystem.context;
        let duration = format!("{:.3}ms", context.now().since(self.begun).as_secs_f64() * 1000.0);
        tracing::debug!(
            path = ?self.path,
            to = self.destination.as_ref().map(tracing::field::debug),
            attribute = self.attribute.as_ref().map(tracing::field::debug),
            range = self.range.as_ref().map(tracing::field::debug),
            %result,
            reason,
            %duration,
            uid = self.user,
            pid = self.process.as_ref().map(|process| process.id),
            process = self.process.as_ref().map(|process| process.name.as_str()),
            thread,
            node = self.node.0,
            "{}",
            self.operation
        );
        let Some(file) = &self.file else { return };
        let fields = [
            Some(format!("{} path={:?}", self.operation, self.path)),
            self.destination.as_ref().map(|path| format!("to={path:?}")),
            self.attribute.as_ref().map(|name| format!("attribute={name:?}")),
            self.range.as_ref().map(|range| format!("range={range:?}")),
            Some(format!("result={result}")),
            reason.map(|reason| format!("reason={reason:?}")),
            Some(format!("duration={duration}")),
            self.user.map(|user| format!("uid={user}")),
            self.process.as_ref().map(|process| format!("pid={} process={:?}", process.id, process.name)),
            Some(format!("thread={thread} node={}", self.node.0)),
        ];
        file.append(context.clock.wall(), &Vec::from_iter(fields.into_iter().flatten()).join(" "));
    }
}

/// The node's last known path in DBFS.
fn path_of(filesystem: &Filesystem, node: INodeNo) -> PathBuf {
    match NodeId(node.0) {
        NodeId::ROOT => filesystem.context.options.path.as_str().into(),
        id => filesystem.context.state().tree.location(id).as_ref().map_or("?", |it| it.path.as_str()).into(),
    }
}
