//! Removes the optional fields of a command that members at a lower feature level cannot read (P12).
//!
//! Features build every command for the latest level. A field that is part of a request's digest belongs in
//! `api/gate.rs` instead, so that a retry through an older supernode finds its reply (P4).

use consensus::FeatureLevel;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_mounts::Change as MountChange;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::recovery::Step;

use crate::model::levels;

pub(super) fn downgrade(command: &mut Command, level: FeatureLevel) {
    match command {
        Command::Delete(delete) if level < levels::FULL_RESTORES => {
            delete.part_of.clear();
            if level < levels::OBJECTS {
                delete.wall_millis = 0;
                delete.permanent = false;
            }
        }
        Command::AppendAudit(append) if level < levels::AUDIT_RULES => append.batch = None,
        Command::EmptyTrash(empty) if level < levels::TRASH_PARTS => empty.parts = false,
        Command::ChangeMounts(log::ChangeMounts { change: Some(MountChange::Register(request)), .. })
            if level < levels::PURGE_RULES =>
        {
            request.closed_removals.clear();
        }
        Command::ExpireTrash(expire) if level < levels::KEPT_SAVES => expire.trash_keep_millis = None,
        Command::Publish(publish) => {
            for item in &mut publish.items {
                item.replica.take_if(|_| level < levels::SAFEGUARDS);
                item.kept.take_if(|_| level < levels::SPACE_RULES);
                if let Some(kept) = item.kept.as_mut().filter(|_| level < levels::FOLD_RULES) {
                    kept.chunk_bytes = 0;
                }
            }
        }
        Command::Recovery(log::Recovery { step: Some(step), .. }) => match step {
            Step::RecordBackup(record) | Step::ForgetBackup(record) if level < levels::BACKUP_KEYS => {
                record.key_id = None;
                record.lacks_stores = false;
            }
            Step::AdoptCopies(copies) if level < levels::SAFEGUARDS => {
                copies.versions.iter_mut().for_each(|copy| copy.origin.clear())
            }
            _ => {}
        },
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use proto::backup::v1::BackupRecord;

    use super::*;
    use crate::core::fingerprint::of_request;
    use crate::machine::command_level::level_of;

    #[test]
    fn command_fits_every_level_since_its_first_and_changes_only_if_it_must() {
        let record = BackupRecord { key_id: Some("key".into()), lacks_stores: true, ..Default::default() };
        let backup = log::Recovery { step: Some(Step::RecordBackup(record)), ..Default::default() };
        let hinted = log::PublishItem {
            replica: Some(Default::default()),
            kept: Some(proto::names::v1::KeptContent { chunk_bytes: 1 << 20, ..Default::default() }),
            ..Default::default()
        };
        let closing = proto::mounts::v1::RegisterRequest { closed_removals: vec![1], ..Default::default() };
        let renewal = log::ChangeMounts { change: Some(MountChange::Register(closing)), ..Default::default() };
        let expiry = log::ExpireTrash { trash_keep_millis: Some(0), ..Default::default() };
        let commands = [
            (levels::MOUNTS, Command::ChangeMounts(renewal)),
            (FeatureLevel::FIRST, permanent_deletion()),
            (FeatureLevel::FIRST, Command::EmptyTrash(log::EmptyTrash { parts: true, ..Default::default() })),
            (FeatureLevel::FIRST, Command::Publish(log::Publish { items: vec![hinted], ..Default::default() })),
            (FeatureLevel::FIRST, Command::ExpireTrash(expiry)),
            (levels::BACKUPS, Command::Recovery(backup)),
        ];
        for (first, original) in commands {
            for level in (first.get()..=levels::LATEST.get()).map(FeatureLevel::new) {
                let mut command = original.clone();
                downgrade(&mut command, level);
                assert!(level_of(&command) <= level, "{command:?} at level {level}");
                assert_eq!(command == original, level_of(&original) <= level, "{command:?} at level {level}");
            }
        }
    }

    #[test]
    fn downgraded_deletion_keeps_its_digest() {
        let mut command = permanent_deletion();
        downgrade(&mut command, FeatureLevel::FIRST);
        assert_eq!(of_request(&command), of_request(&permanent_deletion()));
    }

    fn permanent_deletion() -> Command {
        Command::Delete(log::Delete { wall_millis: 1, permanent: true, ..Default::default() })
    }
}
