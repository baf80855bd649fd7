//! Tests of the quotas of directories, on the tables of a single member. `mounts/tests/quotas/` has those that need a
//! mount, and the model.

mod access;
mod lifetime;
mod room;
mod writes;

use proto::buckets::v1::{Limit, PathQuota};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;

use super::read;
use crate::machine::fixture::{TestGroup, ok};

/// A group whose directory `/ada/p` has a limit of 100 bytes, and the file `f` of 60 bytes.
pub(crate) fn with_project() -> TestGroup {
    let mut group = TestGroup::new();
    ok(group.try_put("ada", "/ada/p/f", 60));
    ok(group.set_path_quota("ada", "/ada/p", Some(100), None));
    group
}

impl TestGroup {
    /// Sets both limits. Returns `ok`, or the code of the refusal.
    pub(crate) fn set_path_quota(&mut self, user: &str, path: &str, bytes: Option<u64>, files: Option<u64>) -> String {
        self.code(Command::SetPathQuota(log::SetPathQuota {
            caller: Some(self.caller(user)),
            path: path.to_owned(),
            bytes: Some(Limit { max: bytes }),
            files: Some(Limit { max: files }),
        }))
    }

    /// All pages of the listing at `path`.
    pub(crate) fn path_quotas(&self, user: &str, path: &str) -> Vec<PathQuota> {
        let mut quotas = Vec::new();
        let mut token = String::new();
        loop {
            let page = read::list(self.context(), self.as_caller(user), &path.parse().unwrap(), &token).unwrap();
            quotas.extend(page.quotas);
            token = page.next_page_token;
            if token.is_empty() {
                return quotas;
            }
        }
    }

    /// Each quota in the bucket `ada`, as `PATH USED/LIMIT` in bytes.
    pub(crate) fn byte_quotas(&self) -> Vec<String> {
        let describe = |it: PathQuota| format!("{} {}/{}", it.path, it.used_bytes(), it.limit_bytes());
        self.path_quotas("ada", "/ada").into_iter().map(describe).collect()
    }
}
