//! Removes the optional fields of a command that members of the previous release cannot read (P12).
//!
//! Features build every command for the latest level. No field that is removed here may be part of a request's digest,
//! or a retry through a supernode of the previous release would not find its reply (P4).

use consensus::FeatureLevel;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_mounts::Change as MountChange;
use proto::names_log::v1::command::Body as Command;

use crate::model::levels;

pub(super) fn downgrade(command: &mut Command, level: FeatureLevel) {
    if level > levels::PREVIOUS_LEVEL {
        return;
    }
    match command {
        Command::Delete(delete) => delete.part_of.clear(),
        Command::AppendAudit(append) => append.batch = None,
        Command::ChangeMounts(log::ChangeMounts { change: Some(MountChange::Register(request)), .. }) => {
            request.closed_removals.clear();
        }
        Command::ExpireTrash(expire) => expire.trash_keep_millis = None,
        Command::Publish(publish) => {
            for kept in publish.items.iter_mut().flat_map(|item| &mut item.kept) {
                kept.chunk_bytes = 0;
            }
        }
        Command::RegisterCluster(register) => downgrade_members(&mut register.members, level),
        _ => {}
    }
}

pub(super) fn downgrade_members(members: &mut [log::Member], level: FeatureLevel) {
    if level < levels::SITES {
        for member in members {
            member.host.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::fingerprint::of_request;
    use crate::model::command;

    #[test]
    fn command_fits_the_previous_level_and_is_unchanged_at_the_latest() {
        let item = log::PublishItem {
            kept: Some(proto::names::v1::KeptContent { chunk_bytes: 1 << 20, ..Default::default() }),
            ..Default::default()
        };
        let closing = proto::mounts::v1::RegisterRequest { closed_removals: vec![1], ..Default::default() };
        let renewal = log::ChangeMounts { change: Some(MountChange::Register(closing)), ..Default::default() };
        let member = log::Member { host: "a1".into(), ..Default::default() };
        for original in [
            Command::RegisterCluster(log::RegisterCluster { members: vec![member], ..Default::default() }),
            Command::ChangeMounts(renewal),
            deletion_of_part(),
            Command::Publish(log::Publish { items: vec![item], ..Default::default() }),
            Command::ExpireTrash(log::ExpireTrash { trash_keep_millis: Some(0), ..Default::default() }),
        ] {
            let mut command = original.clone();
            downgrade(&mut command, levels::LATEST);
            assert_eq!(command, original);
            assert!(command::of(&command).declare().level > levels::PREVIOUS_LEVEL, "{command:?}");
            downgrade(&mut command, levels::PREVIOUS_LEVEL);
            assert!(command::of(&command).declare().level <= levels::PREVIOUS_LEVEL, "{command:?}");
        }
    }

    #[test]
    fn command_that_fits_the_previous_level_is_unchanged() {
        let item = log::PublishItem {
            replica: Some(Default::default()),
            kept: Some(Default::default()),
            ..Default::default()
        };
        for original in [
            Command::Delete(log::Delete { wall_millis: 1, permanent: true, ..Default::default() }),
            Command::Publish(log::Publish { items: vec![item], ..Default::default() }),
        ] {
            let mut command = original.clone();
            downgrade(&mut command, levels::PREVIOUS_LEVEL);
            assert_eq!(command, original);
        }
    }

    #[test]
    fn downgraded_deletion_keeps_its_digest() {
        let mut command = deletion_of_part();
        downgrade(&mut command, levels::PREVIOUS_LEVEL);
        assert_eq!(of_request(&command), of_request(&deletion_of_part()));
    }

    fn deletion_of_part() -> Command {
        Command::Delete(log::Delete { part_of: "/ada/d".into(), ..Default::default() })
    }
}
