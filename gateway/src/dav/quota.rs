//! The quota properties of folders (RFC 4331). `dav-server` would derive those of all folders from one total.

use std::collections::BTreeSet;

use axum::http::header;
use client::names::Entry;
use common::path::RemotePath;
use dav_server::fs::DavProp;

use super::dead_properties;
use super::target::Target;
use crate::auth::Caller;
use crate::problem::Problem;

/// The space of one folder.
#[derive(Clone, Copy)]
pub(super) struct Figures {
    used_bytes: u64,
    available_bytes: u64,
}

impl Figures {
    async fn read(caller: &Caller, path: &RemotePath) -> Result<Self, Problem> {
        let space = caller.mounts().space(dead_properties::locate(caller, path).await?.1).await?;
        Ok(Self { used_bytes: space.total_bytes.saturating_sub(space.free_bytes), available_bytes: space.free_bytes })
    }

    pub(super) fn properties(self, target: &Target) -> [DavProp; 2] {
        let agent = target.request.headers.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok());
        // The client of macOS misreads a shorter number.
        let width = if agent.is_some_and(|agent| agent.contains("WebDAVFS")) { 14 } else { 0 };
        let dav = |name: &str, value: String| DavProp::new(name.into(), "D".into(), "DAV:".into(), value);
        [
            dav("quota-used-bytes", format!("{:0width$}", self.used_bytes)),
            dav("quota-available-bytes", self.available_bytes.to_string()),
        ]
    }
}

/// The space of a requested folder, which the folders in it share unless they have limits of their own.
pub(super) struct FolderSpace {
    pub(super) figures: Figures,
    /// The paths of the directories that have a quota.
    limited: BTreeSet<String>,
}

impl FolderSpace {
    pub(super) async fn read(Target { caller, path, .. }: &Target, with_members: bool) -> Result<Self, Problem> {
        let figures = Figures::read(caller, path).await?;
        let quotas = if with_members && !path.is_root() { caller.quotas().list_all(path).await? } else { Vec::new() };
        Ok(Self { figures, limited: quotas.into_iter().map(|quota| quota.path).collect() })
    }

    /// `None` for a file, and for a folder that has vanished or is closed to the caller.
    pub(super) async fn of_member(&self, target: &Target, member: &Entry) -> Result<Option<Figures>, Problem> {
        if member.is_file() {
            return Ok(None);
        }
        // Each bucket has the quota of its owner, and its own disks.
        if !target.path.is_root() && !self.limited.contains(member.path.as_str()) {
            return Ok(Some(self.figures));
        }
        match Figures::read(&target.caller, &member.path).await {
            Err(problem) if problem.status.is_client_error() => Ok(None),
            figures => figures.map(Some),
        }
    }
}
