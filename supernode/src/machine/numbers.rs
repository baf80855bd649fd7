//! Checks the numbers in a command before it is applied.
//!
//! Invariant: no command is applied with an integer that the tables cannot hold. The failing SQL statement would stop
//! every member, and would fail again at every restart. Every command is destructured in full, so a new field does not
//! compile until this file decides how to check it.

use proto::buckets::v1::change_snapshot_request::Action as SnapshotAction;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;
use raft_server::row::NUMBER_MAX;

use crate::core::refusal::Refusal;

/// Checks every integer field of `command`. Errors: `Invalid` if a value is too large.
pub(super) fn check(command: &log::Command) -> Result<(), Refusal> {
    let mut largest = LargestNumber::default();
    if let Some(log::Dedupe { user_id, key: _, key_born_millis, command_digest: _, request_digest: _, rpc_reply: _ }) =
        &command.dedupe
    {
        largest.observe(None, &[*user_id, *key_born_millis]);
    }
    if let Some(body) = &command.body {
        largest.visit_body(body);
    }
    match largest.0 <= NUMBER_MAX {
        true => Ok(()),
        false => Err(Refusal::number_too_large(largest.0)),
    }
}

/// The largest number found. Time windows and limits are excluded because they are never stored: they are only
/// compared, or clamped where they are used.
#[derive(Default)]
struct LargestNumber(u64);

impl LargestNumber {
    fn observe(&mut self, caller: Option<log::Caller>, numbers: &[u64]) {
        let log::Caller { user_id, token_generation, login_id } = caller.unwrap_or_default();
        let of_caller = user_id.max(token_generation).max(login_id);
        self.0 = numbers.iter().copied().fold(self.0.max(of_caller), u64::max);
    }

    fn visit_opening(&mut self, opening: Option<&log::Opening>) {
        if let Some(log::Opening { upload_id, upload, generation }) = opening {
            self.observe(None, &[*upload_id, *generation]);
            upload.iter().for_each(|upload| self.visit_open_upload(upload));
        }
    }

    fn visit_open_upload(&mut self, upload: &log::OpenUpload) {
        let log::OpenUpload {
            caller,
            idempotency_key: _,
            key_born_millis,
            path: _,
            size_hint,
            condition,
            metadata: _,
            cluster_id: _,
            command_digest: _,
            open_per_user_max: _,
            failed_per_user_max: _,
            source: _,
            // The id of a multipart upload is clamped where it is looked up.
            write: _,
        } = upload;
        // An oversized `size_hint` is refused by a separate check, with a different error.
        let size = size_hint.filter(|size| *size <= NUMBER_MAX).unwrap_or(0);
        let version = condition.and_then(|condition| condition.if_version);
        self.observe(*caller, &[*key_born_millis, size, version.unwrap_or(0)]);
    }

    fn visit_put_file(&mut self, put: &log::PutFile) {
        let log::PutFile {
            upload,
            content: _,
            digest: _,
            modified_wall_millis,
            trash_keep_millis: _,
            copies: _,
            inline_bytes_max: _,
        } = put;
        self.observe(None, &[*modified_wall_millis]);
        upload.iter().for_each(|upload| self.visit_open_upload(upload));
    }

    fn visit_publish(&mut self, publish: &log::Publish) {
        let log::Publish {
            cluster_id: _,
            generation,
            items,
            // `publish.rs` checks each of these ids before it looks the id up.
            outcomes_recorded: _,
            trash_keep_millis: _,
        } = publish;
        self.observe(None, &[*generation]);
        for item in items {
            // `publish.rs` checks the integer fields of each item.
            let log::PublishItem {
                upload_id: _,
                size: _,
                digest: _,
                modified_wall_millis: _,
                replica: _,
                kept: _,
                opening,
            } = item;
            self.visit_opening(opening.as_ref());
        }
    }

    fn visit_progress(&mut self, progress: &log::SaveProgress) {
        let log::SaveProgress { caller, upload_id, from_offset: _, to_offset, header: _, parts: _ } = progress;
        self.observe(*caller, &[*upload_id, *to_offset]);
    }

    fn visit_losses(&mut self, log::RecordLosses { findings, check }: &log::RecordLosses) {
        // The ids of the locations and the round are only compared.
        for log::LossFinding { version, stored_as: _, cause: _ } in findings {
            self.observe(None, &[*version]);
        }
        if let Some(log::LossCheck { cluster_id: _, round: _, position }) = check {
            self.observe(None, &[*position]);
        }
    }

    fn visit_snapshot(&mut self, command: &log::ChangeSnapshot) {
        let log::ChangeSnapshot { caller, wall_millis, trash_keep_millis: _, request } = command;
        let until = match request.as_ref().and_then(|request| request.action.as_ref()) {
            Some(SnapshotAction::Create(lock) | SnapshotAction::Lock(lock)) => lock.until_wall_millis(),
            Some(SnapshotAction::Delete(_) | SnapshotAction::Restore(_)) | None => 0,
        };
        self.observe(*caller, &[*wall_millis, until]);
    }

    fn visit_write_off(&mut self, log::WriteOff { caller, source, holders }: &log::WriteOff) {
        self.observe(*caller, &[source.as_ref().map_or(0, |source| source.wall_millis)]);
        for proto::loss::v1::Holder { version, directory_id, name: _, in_snapshot: _ } in holders {
            self.observe(None, &[*version, *directory_id]);
        }
    }

    fn visit_folds(&mut self, log::LeaseFolds { cluster_id: _, running: _, begun }: &log::LeaseFolds) {
        begun.iter().for_each(|position| self.observe(None, &[position.chain_id, position.sequence]));
    }

    fn visit_machines(&mut self, command: &log::ChangeMachines) {
        let log::ChangeMachines { caller, wall_millis, login_expires_millis, change } = command;
        self.observe(*caller, &[*wall_millis, *login_expires_millis]);
        if let Some(log::change_machines::Change::Update(log::UpdateMachine { login: Some(login), .. })) = change {
            self.observe(None, &[login.user_id, login.login_id]);
        }
    }

    fn visit_body(&mut self, body: &Command) {
        match body {
            Command::CreateUser(_)
            | Command::SetPassword(_)
            | Command::SetRole(_)
            | Command::SetUserEnabled(_)
            | Command::SetQuota(_)
            | Command::Logout(_)
            | Command::SetBucket(_)
            | Command::RotateSigningKey(_) => self.visit_account(body),
            Command::OpenUpload(upload) => self.visit_open_upload(upload),
            Command::PutFile(put) => self.visit_put_file(put),
            Command::SaveProgress(progress) => self.visit_progress(progress),
            Command::Publish(publish) => self.visit_publish(publish),
            Command::AbortUpload(log::AbortUpload { caller, upload_id, opening }) => {
                self.observe(*caller, &[*upload_id]);
                self.visit_opening(opening.as_ref());
            }
            Command::RecordUploads(log::RecordUploads { openings }) => {
                openings.iter().for_each(|opening| self.visit_opening(Some(opening)));
            }
            Command::Forget(log::Forget {
                // The stored value is capped at the time at which the command is applied.
                keys_refused_before_millis: _,
                upload_ids,
                keys_limit: _,
                closed_up_to,
            }) => {
                self.observe(None, upload_ids);
                self.observe(None, &[*closed_up_to]);
            }
            Command::ReserveUploads(log::ReserveUploads { count: _, closed_up_to }) => {
                self.observe(None, &[*closed_up_to])
            }
            // `model/buckets/update.rs` checks the numbers in the configuration.
            Command::ConfigureBucket(command) => self.observe(command.caller, &[command.wall_millis]),
            Command::ChangeSnapshot(command) => self.visit_snapshot(command),
            Command::MaintainSnapshots(command) => self.observe(None, &[command.bucket_id, command.wall_millis]),
            Command::ChangeAccess(command) => self.visit_access(command),
            Command::ChangeTiers(log::ChangeTiers { caller, change: _, tier_id, secret: _, is_empty: _ }) => {
                self.observe(*caller, &[*tier_id])
            }
            // The ids in the changes are only compared, or clamped where they are looked up.
            Command::ChangeObjects(command) => self.observe(command.caller, &[command.wall_millis]),
            Command::ChangeFiles(command) => self.observe(command.caller, &[command.wall_millis]),
            // These commands check their ids, and clamp their times.
            Command::ChangeMounts(log::ChangeMounts { caller, lease_millis: _, change: _ })
            | Command::ChangeDelegations(log::ChangeDelegations { caller, trust_millis: _, change: _ }) => {
                self.observe(*caller, &[])
            }
            Command::ExpireObjects(command) => self.observe(None, &[command.bucket_id, command.wall_millis]),
            Command::ForgetTier(log::ForgetTier { tier_id, policy_revision: _ }) => self.observe(None, &[*tier_id]),
            Command::ChangeWebhook(log::ChangeWebhook { caller, change: _ }) => self.observe(*caller, &[]),
            Command::AdvanceWebhook(command) => self.observe(None, &[command.bucket_id, command.to]),
            Command::ChangeMachines(command) => self.visit_machines(command),
            Command::DateKeys(log::DateKeys { wall_millis }) => self.observe(None, &[*wall_millis]),
            Command::SsoLogin(it) => self.observe(None, &[it.quota_bytes.unwrap_or(0), it.wall_millis]),
            Command::RequireEncryption(log::RequireEncryption { required: _ }) => self.observe(None, &[]),
            Command::ForgetStores(log::ForgetStores { cluster_id: _, store_ids }) => self.observe(None, store_ids),
            Command::ExpireTrash(log::ExpireTrash { limit: _, purge, trash_keep_millis: _ }) => {
                let log::PurgeForDisks { bucket_id, bytes: _, wall_millis, scope: _ } =
                    purge.clone().unwrap_or_default();
                self.observe(None, &[bucket_id, wall_millis]);
            }
            Command::ExpireStores(log::ExpireStores { window_millis: _ }) | Command::StoreReply(log::Done {}) => {}
            // `change_replication.rs` checks the limit, and `location.rs` checks the ids of damaged files.
            Command::ChangeReplication(log::ChangeReplication { caller, change: _ }) => self.observe(*caller, &[]),
            Command::PlanCopies(log::PlanCopies { conditions: _, scan_limit: _, verdicts }) => {
                verdicts.iter().for_each(|verdict| self.observe(None, &[verdict.version]));
            }
            Command::TrimPatches(log::TrimPatches { is_urgent: _ })
            | Command::TrimChanges(log::TrimChanges { bucket_id: _, through: _ })
            | Command::LeaseCopies(log::LeaseCopies { cluster_id: _, running: _ })
            | Command::CloseUploads(log::CloseUploads {})
            | Command::AppendAudit(log::AppendAudit { records: _, batch: _ })
            | Command::TrimAudit(log::TrimAudit { bytes_max: _ })
            | Command::ExpireSessions(log::ExpireSessions { idle_millis: _, limit: _, reserving_millis: _ })
            | Command::BeginMoves(log::BeginMoves { cluster_id: _, kept_bytes_max: _, lease_millis: _ })
            | Command::SettleRetired(log::SettleRetired { limit: _ })
            | Command::AbandonedUploads(log::AbandonedUploads {
                cluster_id: _,
                // `abandoned_uploads.rs` checks each id before the lookup.
                upload_ids: _,
            }) => {}
            Command::RetireCluster(log::RetireCluster { caller, name: _ }) => self.observe(*caller, &[]),
            Command::MakeDirectory(_)
            | Command::Rename(_)
            | Command::Delete(_)
            | Command::RestoreTrash(_)
            | Command::EmptyTrash(_) => self.visit_tree(body),
            Command::Recovery(log::Recovery { cluster_id: _, step }) => {
                self.observe(None, crate::backups::apply::numbers(step))
            }
            Command::LeaseFolds(command) => self.visit_folds(command),
            Command::RecordLosses(command) => self.visit_losses(command),
            Command::WriteOff(command) => self.visit_write_off(command),
            Command::ReleasesRecorded(log::ReleasesRecorded { cluster_id: _, sequence }) => {
                self.observe(None, &[*sequence])
            }
            // The node ids of members are stored inside a message, not as numbers.
            Command::RegisterCluster(log::RegisterCluster {
                cluster_id: _,
                name: _,
                generation,
                site: _,
                members: _,
            }) => self.observe(None, &[*generation]),
        }
    }

    fn visit_access(&mut self, command: &log::ChangeAccess) {
        let log::ChangeAccess { caller, wall_millis, change } = command;
        let limit = change.as_ref().and_then(|change| match change {
            Change::CreateBucket(log::CreateBucket { name: _, owner: _, quota_bytes }) => *quota_bytes,
            Change::UpdateBucket(log::UpdateBucket {
                name: _,
                owner: _,
                sets_quota: _,
                quota_bytes,
                audit_reads: _,
                max_file_size,
                allowed_extensions: _,
            }) => max_file_size.and_then(|limit| limit.bytes).max(*quota_bytes),
            // `access_keys.rs` checks the id and caps the expiry.
            Change::CreateKey(_) | Change::RevokeKey(_) | Change::RevokeShare(_) | Change::CountDownload(_) => None,
            Change::CreateShare(share) => share.max_downloads,
            Change::CreateStore(log::CreateStore {
                name: _,
                owner: _,
                store_id,
                cluster_id: _,
                shards: _,
                replicas: _,
                quota_bytes,
            }) => Some(*store_id).max(*quota_bytes),
            Change::ReplaceStore(store) => Some(store.store_id).max(store.quota_bytes),
            Change::RestoreStore(store) => Some(store.store_id),
            Change::PurgeStore(store) => store.dropped_id,
            Change::KeepSurvivors(store) => Some(store.dropped_id),
            Change::UpdateStore(log::UpdateStore { name: _, quota_bytes }) => *quota_bytes,
            Change::DeleteBucket(_)
            | Change::DropStore(_)
            | Change::RemoveUser(_)
            | Change::RelinkUser(_)
            | Change::CreateGroup(_)
            | Change::DeleteGroup(_)
            | Change::Members(_)
            | Change::Grant(_) => None,
        });
        self.observe(*caller, &[*wall_millis, limit.unwrap_or(0)]);
    }

    fn visit_account(&mut self, body: &Command) {
        match body {
            Command::CreateUser(log::CreateUser {
                caller,
                name: _,
                password_hash: _,
                admin: _,
                quota_bytes,
                wall_millis,
                bootstrap: _,
            }) => self.observe(*caller, &[quota_bytes.unwrap_or(0), *wall_millis]),
            Command::SetPassword(log::SetPassword { caller, user_id, password_hash: _ })
            | Command::SetRole(log::SetRole { caller, user_id, admin: _ })
            | Command::SetUserEnabled(log::SetUserEnabled { caller, user_id, enabled: _ }) => {
                self.observe(*caller, &[*user_id])
            }
            Command::SetQuota(log::SetQuota { caller, user_id, quota_bytes }) => {
                self.observe(*caller, &[*user_id, quota_bytes.unwrap_or(0)])
            }
            Command::Logout(log::Logout { caller, user_id, login_id, expires_millis }) => {
                self.observe(*caller, &[*user_id, login_id.unwrap_or(0), *expires_millis])
            }
            Command::SetBucket(log::SetBucket { caller, name: _, copies: _ }) => self.observe(*caller, &[]),
            Command::RotateSigningKey(log::RotateSigningKey { seed: _, replaces }) => {
                self.observe(None, &[replaces.unwrap_or(0)])
            }
            _ => {}
        }
    }

    fn visit_tree(&mut self, body: &Command) {
        match body {
            Command::MakeDirectory(log::MakeDirectory { caller, path: _, wall_millis, metadata: _, existing: _ }) => {
                self.observe(*caller, &[*wall_millis])
            }
            Command::Rename(log::Rename { caller, from: _, to: _, replace: _, trash_keep_millis: _, wall_millis }) => {
                self.observe(*caller, &[*wall_millis])
            }
            Command::Delete(log::Delete {
                caller,
                path: _,
                recursive: _,
                if_version,
                trash_keep_millis: _,
                wall_millis,
                permanent: _,
                part_of: _,
            }) => self.observe(*caller, &[if_version.unwrap_or(0), *wall_millis]),
            Command::RestoreTrash(log::RestoreTrash { caller, trash_id, to: _, wall_millis, part: _ }) => {
                self.observe(*caller, &[*trash_id, *wall_millis])
            }
            Command::EmptyTrash(log::EmptyTrash { caller, path: _, trash_ids, parts: _ }) => {
                self.observe(*caller, trash_ids)
            }
            _ => {}
        }
    }
}
