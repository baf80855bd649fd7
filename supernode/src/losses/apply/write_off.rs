//! Permanently deletes versions whose content is lost, and records each in the audit log.
//!
//! Invariant: this is the only command that overrides a compliance lock or changes a snapshot. It skips every version
//! that is not recorded as lost, and is refused while a recovery may still bring content back.

use common::error::Kind as ErrorKind;
use common::ids::{DirectoryId, VersionId};
use consensus::{FeatureLevel, SpaceUse};
use proto::error::ErrorCode;
use proto::loss::v1::{Holder, Kind, WriteOffReply};
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;

use crate::core::attributes;
use crate::core::node::Content;
use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::event::Topic;
use crate::model::audit::{audit_log, audit_record};
use crate::model::buckets::bucket;
use crate::model::command::{ApplyResult, Audit, Declaration, Effects, LogCommand, RpcReply, encode, largest};
use crate::model::error::ApplyError;
use crate::model::fields::caller;
use crate::model::mounts::lease::Leases;
use crate::model::names::history::{self, SelectedVersion};
use crate::model::names::slot::{self, Slot};
use crate::model::safeguard::{self, Target};
use crate::model::snapshots::lost;
use crate::model::trash::trash_item;
use crate::model::trash::trash_part::Part;
use crate::model::versions::references::{self, Name};
use crate::model::versions::{extents, loss, multipart, version};
use crate::model::write::delete::Deletion;
use crate::model::write::editor::{Editor, Exemption};
use crate::model::write::writer::{Timing, Writer};

impl LogCommand for log::WriteOff {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, source, holders } = self;
        let ids =
            holders.iter().map(|Holder { version, directory_id, name: _, in_snapshot: _ }| *version.max(directory_id));
        Declaration {
            level: FeatureLevel::FIRST,
            space: SpaceUse::Frees,
            largest_number: largest(*caller, ids.chain(source.as_ref().map(|source| source.wall_millis))),
            // Each version has its own record.
            audit: Audit::None,
            effects: Effects::WATCHED,
            reply: RpcReply::built(|_, reply, proposed| match reply {
                Reply::Worked(worked) => Ok(Some(encode(&WriteOffReply { written_off: worked.count }))),
                _ => Ok(proposed),
            }),
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let tables = at.tables;
        let admin = caller(at, self.caller)?;
        check(admin, Action::Administer("write off lost content"))?;
        if !safeguard::allows(tables, Target::LostVersion)? {
            return Err(unconfirmed_recovery().into());
        }
        let timing =
            Timing { wall_millis: self.source.as_ref().map_or(0, |source| source.wall_millis), ..Timing::default() };
        let writer_in = |id| {
            bucket::by_id(tables, id)?
                .map(|bucket| Writer::exempt_from_rights(at, bucket, admin.id, timing))
                .transpose()
        };
        // One lease refuses the whole command, so all of them are checked before the first deletion.
        let mut admitted = Vec::new();
        for holder in &self.holders {
            if loss::of_version(tables, VersionId::new(holder.version))?.is_some()
                && let Some(Name { kind: Kind::Current, path, bucket, .. }) =
                    references::name_of(tables, holder, at.now)?
                && let Some(writer) = writer_in(bucket)?
            {
                admitted.push(writer.admit(Leases::Entry(&path), &[])?);
            }
        }
        admitted.iter().try_for_each(Editor::end_leases)?;
        let mut count = 0;
        for holder in &self.holders {
            let id = VersionId::new(holder.version);
            let Some((cause, name)) = loss::of_version(tables, id)?.zip(references::name_of(tables, holder, at.now)?)
            else {
                continue;
            };
            let lock = version::by_id(tables, id)?.map(|row| row.attributes()).unwrap_or_default();
            let locked = if attributes::check_unlocked("", &lock, at.now, false).is_err() { " locked" } else { "" };
            let Some(writer) = writer_in(name.bucket)? else { continue };
            if delete(&writer.admit(Leases::Exempt, &[Exemption::ObjectLock])?, holder, &name)? {
                // This comes last, because the deletion of a current file saves its entry.
                version::by_id(tables, id)?.map_or(Ok(()), |row| lost::remove(tables, &row))?;
                let detail = format!("version={id} cause={}{locked}", cause.name());
                let event = Topic::Settings.event("heal.write-off", &name.path, "", &detail);
                let user = self.caller.unwrap_or_default();
                audit_log::append(tables, audit_record::add_caller(at, user, self.source.clone(), event)?)?;
                count += 1;
            }
        }
        Ok(Reply::Worked(log::Worked { count, more: false, bytes: 0 }))
    }
}

pub(in crate::losses) fn unconfirmed_recovery() -> Refusal {
    let message = "a recovery is not confirmed yet, and may still bring the content back";
    Refusal::new(ErrorKind::Conflict, ErrorCode::RecoveryUnconfirmed, message)
        .hint("review it with `dbfs backup report`, then run `dbfs backup confirm`")
}

/// Makes the version due for release, or the lost parts of a multipart upload. Returns whether it did.
fn delete(editor: &Editor<'_>, holder: &Holder, name: &Name) -> Result<bool, ApplyError> {
    let tables = editor.at.tables;
    let id = VersionId::new(holder.version);
    let directory = DirectoryId::new(holder.directory_id);
    match name.kind {
        Kind::Current => {
            let rest = slot::key_of_alias(tables, directory, &holder.name)?.unwrap_or_else(|| holder.name.clone());
            let below_bucket = name.path.splitn(3, '/').nth(2).unwrap_or_default();
            let key = format!("{}{rest}", below_bucket.strip_suffix(&holder.name).unwrap_or_default());
            let slot = Slot::of_key(tables, &editor.bucket, &key)?;
            if slot.current != Some(id) {
                return Ok(false);
            }
            editor.delete_file(&slot, id, Deletion::Permanent)?;
        }
        Kind::Earlier => {
            let Some(record) = history::by_version(tables, id)? else { return Ok(false) };
            let slot = Slot::of_key(tables, &editor.bucket, &record.key)?;
            editor.delete_version(&slot, &SelectedVersion::from_record(tables, record)?, Deletion::Permanent)?;
        }
        Kind::Trash if holder.directory_id == 0 => {
            trash_item::delete_permanently(tables, version::referenced(tables, id)?.trash_id, editor.at.now)?;
        }
        Kind::Trash => {
            let part = Part { parent: directory, name: holder.name.clone(), content: Content::Version(id) };
            editor.delete_trash_part(&part, "")?;
        }
        Kind::Snapshot => {}
        Kind::Upload => {
            let Some(upload) = multipart::by_id(tables, holder.version)? else { return Ok(false) };
            for part in extents::all(tables, id)? {
                if loss::of_version(tables, part.blob)?.is_some() {
                    extents::take(tables, id, part.number)?;
                    upload.discard_part(tables, part.blob)?;
                }
            }
        }
    }
    Ok(true)
}
