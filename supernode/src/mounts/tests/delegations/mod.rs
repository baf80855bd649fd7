//! Delegations in the state machine.

mod grants;
mod recalls;
mod unsent;

use proto::buckets::v1::change_snapshot_request::Action as SnapshotAction;
use proto::mounts::v1::DelegationKind::{self, Create, Read, WriteBack};
use proto::names_log::v1::change_access::Change as AccessChange;
use proto::names_log::v1::change_delegations::Change as DelegationChange;
use proto::rights::Rights;

use super::leases::{WRITERS, leased};
use super::*;
use crate::model::delegations::table;
use crate::model::upgrade::old_levels;

const NONE: DelegationKind = DelegationKind::None;
const DELEGATE: Writer<'_> = ("ada", 7, false);
const ROOT: &str = "/ada/up/d";

/// The files of [`leased`], with the shared mounts [`SHARED`] and [`DELEGATE`].
fn mounted() -> TestGroup {
    let mut group = leased();
    assert_eq!(group.mount(HOLDER, Step::End, ""), "ok");
    assert_eq!(group.mount(DELEGATE, Step::Begin, "/ada"), "ok");
    group
}

fn delegated(kind: DelegationKind) -> TestGroup {
    let mut group = mounted();
    assert!(group.delegate(DELEGATE, ROOT, kind).is_some());
    group
}

impl TestGroup {
    fn change_delegations(&mut self, user: &str, change: DelegationChange) -> Reply {
        let command =
            log::ChangeDelegations { caller: Some(self.caller(user)), trust_millis: 5000, change: Some(change) };
        self.run(Command::ChangeDelegations(command)).unwrap()
    }

    /// Returns the id of the new delegation.
    pub(super) fn delegate(&mut self, writer: Writer<'_>, path: &str, kind: DelegationKind) -> Option<u64> {
        let directory = self.inode(path).number;
        let asked = wire::DelegateRequest { mount_id: writer.1, directory, kind: kind.into(), accepts_read: false };
        match self.change_delegations(writer.0, DelegationChange::Grant(asked)) {
            Reply::Delegated(reply) => reply.delegation.map(|granted| granted.id),
            other => panic!("{other:?}"),
        }
    }

    /// The tests inspect the tables as this mount, which needs no recall.
    pub(super) fn last_holder(&self) -> u64 {
        if consensus::level_of_tables(&self.tables).unwrap() < old_levels::SAFEGUARDS {
            return 0;
        }
        table::holders(&self.tables).unwrap().last().map_or(0, |holder| holder.mount)
    }

    /// The kinds that the mount may keep.
    fn allowed(&self, writer: Writer<'_>) -> Vec<DelegationKind> {
        table::of_mount(&self.tables, writer.1).unwrap().iter().map(|row| row.allowed.0).collect()
    }

    fn obey_recalls(&mut self, writer: Writer<'_>) {
        let rows = table::of_mount(&self.tables, writer.1).unwrap();
        let delegations = rows.iter().map(|row| wire::Delegation { id: row.id, kind: row.allowed.0.into() }).collect();
        let returned = wire::ReturnDelegationsRequest { mount_id: writer.1, delegations, unsent: None };
        self.change_delegations(writer.0, DelegationChange::GiveBack(returned));
    }

    fn take_snapshot(&mut self) -> String {
        self.act_on_snapshot(SnapshotAction::Create(Default::default()))
    }

    fn act_on_snapshot(&mut self, action: SnapshotAction) -> String {
        self.change_snapshot("ada", "s", action).err().unwrap_or("ok".into())
    }
}
