//! Request digests, which ensure that a stored reply is returned only for the command that first used its idempotency
//! key (P4).
//!
//! The proposer computes the digest and the log carries it: members compare bytes, and need not agree on how a
//! command is encoded. Values that the proposer added are left out, because a retry may go through another supernode.

use std::collections::{BTreeMap, HashMap};

use prost::Message;
use prost::bytes::Bytes;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;

/// The digest of the command of a request other than an upload. The list of commands is closed. Any other command has
/// an empty digest, so a wrapper of `context/retries.rs` must identify its request by [`of_rpc`].
pub(crate) fn of_request(body: &Command) -> Bytes {
    let mut body = body.clone();
    match &mut body {
        Command::CreateUser(command) => {
            clear_login(&mut command.caller);
            // Exclude the password hash: it is salted, so a retry produces a different hash.
            command.password_hash.clear();
            command.wall_millis = 0;
        }
        Command::SetPassword(command) => {
            clear_login(&mut command.caller);
            command.password_hash.clear();
        }
        Command::SetRole(command) => clear_login(&mut command.caller),
        Command::SetUserEnabled(command) => clear_login(&mut command.caller),
        Command::SetQuota(command) => clear_login(&mut command.caller),
        Command::Logout(command) => {
            clear_login(&mut command.caller);
            command.expires_millis = 0;
        }
        Command::SaveProgress(command) => clear_login(&mut command.caller),
        Command::SetBucket(command) => clear_login(&mut command.caller),
        Command::ConfigureBucket(command) => {
            clear_login(&mut command.caller);
            (command.wall_millis, command.source) = (0, None);
        }
        Command::ChangeSnapshot(command) => {
            clear_login(&mut command.caller);
            (command.wall_millis, command.trash_keep_millis) = (0, 0);
        }
        Command::ChangeReplication(command) => clear_login(&mut command.caller),
        Command::ChangeWebhook(command) => clear_login(&mut command.caller),
        Command::ChangeTiers(command) => {
            clear_login(&mut command.caller);
            (command.tier_id, command.secret, command.is_empty) = (0, Bytes::new(), false);
        }
        Command::WriteOff(command) => {
            clear_login(&mut command.caller);
            command.source = None;
        }
        Command::RetireCluster(command) => clear_login(&mut command.caller),
        Command::MakeDirectory(command) => {
            clear_login(&mut command.caller);
            command.wall_millis = 0;
        }
        Command::Rename(command) => {
            clear_login(&mut command.caller);
            command.wall_millis = 0;
            command.trash_keep_millis = 0;
        }
        Command::Delete(command) => {
            clear_login(&mut command.caller);
            // The trash retention comes from the configuration. The caller only chooses whether it is zero (permanent
            // deletion).
            command.trash_keep_millis = command.trash_keep_millis.min(1);
            (command.wall_millis, command.permanent) = (0, false);
            command.part_of.clear();
        }
        Command::ChangeObjects(command) => {
            clear_login(&mut command.caller);
            (command.wall_millis, command.trash_keep_millis, command.source) = (0, 0, None);
        }
        Command::ChangeFiles(command) => {
            clear_login(&mut command.caller);
            *command =
                log::ChangeFiles { caller: command.caller, request: command.request.take(), ..Default::default() };
        }
        Command::ChangeMounts(command) => {
            clear_login(&mut command.caller);
            command.lease_millis = 0;
        }
        Command::RestoreTrash(command) => {
            clear_login(&mut command.caller);
            command.wall_millis = 0;
        }
        Command::ChangeAccess(command) => {
            clear_login(&mut command.caller);
            command.wall_millis = 0;
            command.change.iter_mut().for_each(clear_proposed_values);
        }
        Command::EmptyTrash(_) | Command::ChangeMachines(_) => {}
        _ => return Bytes::new(),
    }
    let command = log::Command { body: Some(body), ..log::Command::default() };
    digest(&command)
}

/// Clears the values that differ between attempts. The match is exhaustive, because a forgotten value would make the
/// supernodes refuse every retry.
fn clear_proposed_values(change: &mut Change) {
    match change {
        Change::CreateKey(key) => (key.key_id, key.secret) = (0, Bytes::new()),
        Change::CreateShare(share) => {
            (share.key_id, share.key_secret) = (0, Bytes::new());
            // The hash is salted, so only its constant first character tells that there is a password.
            share.password_hash.truncate(1);
        }
        Change::CreateStore(store) | Change::ReplaceStore(store) => {
            (store.store_id, store.cluster_id) = (0, Bytes::new())
        }
        Change::CreateBucket(_) | Change::UpdateBucket(_) | Change::DeleteBucket(_) => {}
        Change::RemoveUser(_) | Change::HandOverUser(_) | Change::RelinkUser(_) | Change::Grant(_) => {}
        Change::CreateGroup(_) | Change::DeleteGroup(_) | Change::Members(_) | Change::UserDefaults(_) => {}
        Change::RevokeKey(_) | Change::RevokeShare(_) | Change::CountDownload(_) => {}
        Change::UpdateStore(_) | Change::DropStore(_) | Change::RestoreStore(_) => {}
        Change::PurgeStore(_) | Change::KeepSurvivors(_) => {}
    }
}

/// The digest of an encoded `request` to the RPC at `path`.
pub(crate) fn of_rpc(path: &str, request: &[u8]) -> [u8; 32] {
    blake3::Hasher::new().update(path.as_bytes()).update(&[0]).update(request).finalize().into()
}

/// Encodes `message` with the entries of its `map` in key order. A plain encoding has them in random order. Protobuf
/// merges concatenated messages, so the result decodes to `message`.
pub(crate) fn encode_in_order<M: Message + Default>(
    mut message: M,
    map: fn(&mut M) -> &mut HashMap<String, String>,
) -> Bytes {
    let entries = BTreeMap::from_iter(std::mem::take(map(&mut message)));
    let mut encoded = message.encode_to_vec();
    for (key, value) in entries {
        let mut part = M::default();
        map(&mut part).insert(key, value);
        encoded.extend(part.encode_to_vec());
    }
    encoded.into()
}

/// The digest of a request to open an upload. It excludes the expected size, which is only a hint and may change when
/// the upload is resumed.
pub(crate) fn of_upload(upload: &log::OpenUpload) -> Bytes {
    digest(&log::OpenUpload {
        path: upload.path.clone(),
        condition: upload.condition,
        metadata: upload.metadata.clone(),
        write: upload.write.clone(),
        ..log::OpenUpload::default()
    })
}

/// Clears the login of `caller`, because a retry may come with a newer token.
fn clear_login(caller: &mut Option<log::Caller>) {
    if let Some(caller) = caller {
        caller.token_generation = 0;
        caller.login_id = 0;
    }
}

fn digest(message: &impl Message) -> Bytes {
    Bytes::copy_from_slice(blake3::hash(&message.encode_to_vec()).as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delete(path: &str, generation: u64, keep: u64) -> Bytes {
        of_request(&Command::Delete(log::Delete {
            caller: Some(log::Caller { user_id: 1, token_generation: generation, login_id: generation }),
            path: path.to_owned(),
            trash_keep_millis: keep,
            ..log::Delete::default()
        }))
    }

    #[test]
    fn retry_at_another_supernode_has_the_same_fingerprint() {
        assert_eq!(delete("/a", 1, 7), delete("/a", 2, 9));
        assert_ne!(delete("/a", 1, 7), delete("/b", 1, 7));
        assert_ne!(delete("/a", 1, 7), delete("/a", 1, 0), "a permanent deletion");
        let password = |hash: &str, name: &str| {
            of_request(&Command::CreateUser(log::CreateUser {
                name: name.to_owned(),
                password_hash: hash.to_owned(),
                wall_millis: hash.len() as u64,
                ..log::CreateUser::default()
            }))
        };
        assert_eq!(password("a", "ada"), password("bc", "ada"));
        assert_ne!(password("a", "ada"), password("a", "bob"));
    }

    #[test]
    fn ordered_encoding_is_repeatable_and_decodes_to_the_message() {
        let entry = || proto::names::v1::Entry {
            path: "/a".into(),
            metadata: (0..20).map(|number| (number.to_string(), "v".repeat(number))).collect(),
            ..Default::default()
        };
        let encode = || encode_in_order(entry(), |entry| &mut entry.metadata);
        assert_eq!(encode(), encode());
        assert_eq!(Message::decode(encode()), Ok(entry()));
    }

    #[test]
    fn upload_fingerprint_covers_path_condition_and_metadata() {
        let absent = Some(log::Condition { if_absent: true, ..log::Condition::default() });
        let of_upload = |path: &str, condition, metadata: &[log::Metadata]| {
            of_upload(&log::OpenUpload {
                path: path.into(),
                condition,
                metadata: metadata.to_vec(),
                ..Default::default()
            })
        };
        let first = of_upload("/a", absent, &[]);
        assert_eq!(first, of_upload("/a", absent, &[]));
        assert_ne!(first, of_upload("/b", absent, &[]));
        assert_ne!(first, of_upload("/a", None, &[]));
        let metadata = log::Metadata { key: "k".to_owned(), value: "v".to_owned() };
        assert_ne!(first, of_upload("/a", absent, &[metadata]));
    }
}
