//! The JSON output of `dbfs webhook`. Its failures are in `rows.rs`.

use super::Contract;
use crate::webhooks::receiver::Receiver;

impl Contract {
    pub(super) fn check_webhooks(&mut self) {
        let receiver = Receiver::start();
        self.check_success("webhook --dry-run", &["webhook", "add", "-n", "jobs", &receiver.url()]);
        self.check_success("webhook add", &["webhook", "add", "jobs", &receiver.url()]);
        self.check_success("webhook list", &["webhook", "list"]);
        self.check_success("status", &["status"]);
        self.check_success("webhook resume", &["webhook", "resume", "jobs"]);
        self.check_success("webhook remove", &["webhook", "remove", "--yes", "jobs"]);
    }
}
