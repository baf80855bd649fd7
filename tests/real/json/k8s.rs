//! The JSON output of the commands that need the Kubernetes API. Their failures are in `rows.rs`.

use super::page::Page;
use super::values;
use crate::k8s::init::Namespace;
use crate::k8s::restart::StatefulSet;

/// The commands that succeed only in this module's test.
pub(super) const COMMANDS: [&str; 2] = ["k8s-init", "k8s-restart"];

#[test]
fn hooks_print_json_as_documented() {
    let page = Page::read();
    page.check("k8s init", &values(&Namespace::default().init(&["--json"]).ok().out)[0]);
    let restarted = StatefulSet::with_one_outdated_pod().restart(&["--json"]).ok();
    page.check("k8s restart", &values(&restarted.out)[0]);
    values(&restarted.err).iter().for_each(|note| page.check("note", note));
}
