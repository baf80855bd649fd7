//! Stores small files inline, with one command per file. The commands of all callers share log entries.

use std::collections::BTreeMap;

use common::ids::UploadId;
use common::units::ByteCount;
use consensus::Member;
use futures::future::try_join_all;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;

use super::open_upload::{build_open_command, propose, read_upload_status};
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::context::{batch, convert};
use crate::core::refusal::Refusal;

pub(crate) async fn handle(call: Call, request: wire::PutFilesRequest) -> Result<wire::PutFilesReply, RpcError> {
    let (call, context) = (&call, &call.context);
    let session = LoginSession::authenticate(call).await?;
    context.require_leader()?;
    batch::check_count(&request.files)?;
    if !session.was_valid_recently(context).await {
        session.check(context).await?;
    }
    let (bytes_max, copies) = (context.inline_file_bytes_max(), context.group.copies());
    let repeats_singly = request.repeats_singly;
    let put = |file: wire::FilePut| async move {
        let call = call.of_item(&file.request_id);
        let (status, refusal) = match put(&call, session, file, (bytes_max, copies)).await {
            // This refusal lasts as long as a site is down, so it must not fail other files of any client.
            Err(error) if error.code == ErrorCode::NotEnoughClusters => (None, Some(error.into())),
            result => batch::split_upload_outcome(result, repeats_singly)?,
        };
        Ok::<_, RpcError>(wire::PutOutcome { status, refusal })
    };
    let outcomes = context.group.together(try_join_all(request.files.into_iter().map(put))).await?;
    let status = context.group.status();
    let voters = || status.members.iter().filter(|member| member.voter);
    Ok(wire::PutFilesReply {
        outcomes,
        durability: Some(wire::Durability {
            copies: u32::try_from(copies).unwrap_or(u32::MAX),
            reduced: copies < 2,
            hosts: least_spread(voters().map(|member| &member.host), copies),
            zones: least_spread(voters().map(|member| &member.zone), copies),
        }),
        places: voters().map(place).collect(),
    })
}

async fn put(
    call: &Call,
    session: LoginSession,
    file: wire::FilePut,
    (bytes_max, copies): (ByteCount, usize),
) -> Result<wire::UploadStatus, RpcError> {
    let context = &call.context;
    let size = ByteCount::new(file.content.len() as u64);
    if size > bytes_max {
        return Err(Refusal::not_inline("it exceeds the size limit for inline files").into());
    }
    if blake3::hash(&file.content).as_bytes() != file.digest.as_ref() {
        return Err(Refusal::invalid(ErrorCode::Digest, "the content does not match the digest in the request").into());
    }
    let path = convert::parse_path(&file.path)?;
    let opening = wire::OpenUploadRequest {
        idempotency_key: file.idempotency_key,
        key_born_millis: file.key_born_millis,
        path: file.path,
        size_hint: Some(size.get()),
        condition: file.condition,
        metadata: file.metadata,
        purpose: file.purpose,
        repeatable: true,
        ..wire::OpenUploadRequest::default()
    };
    let upload = build_open_command(context, session, &path, opening)?;
    if !file.content.is_empty() && upload.write.as_ref().is_some_and(|write| write.is_later_part()) {
        return Err(Refusal::not_inline("it is a part of a multipart upload").into());
    }
    let command = |upload| {
        Command::PutFile(log::PutFile {
            upload: Some(upload),
            content: file.content,
            digest: file.digest,
            modified_wall_millis: context.clock.wall().as_millis(),
            trash_keep_millis: context.config.timings.trash_keep.as_millis(),
            copies: u32::try_from(copies).unwrap_or(u32::MAX),
            inline_bytes_max: context.config.limits.inline_total_bytes_max.get(),
        })
    };
    match propose(call, session, upload, command).await? {
        stored if stored.made && stored.path == path.as_str() => Ok(wire::UploadStatus {
            upload_id: stored.upload_id,
            state: wire::UploadState::Published.into(),
            ..wire::UploadStatus::default()
        }),
        // The idempotency key was used before, either by an earlier try of this request or to open an ordinary upload.
        // Or the version of a mount or a link was published at another path, which a mount learns from the entry.
        known => read_upload_status(context, session.user_id(), UploadId::new(known.upload_id)).await,
    }
}

fn place(member: &Member) -> wire::GroupPlace {
    wire::GroupPlace {
        node_id: member.node_id.get(),
        node: member.name.clone(),
        host: member.host.clone(),
        zone: member.zone.clone(),
    }
}

/// Returns the fewest failure domains that a set of voters can span. `copies` is the size of the set. `places` lists
/// the failure domain (host or zone) of each voter.
fn least_spread<'a>(places: impl Iterator<Item = &'a String>, copies: usize) -> u32 {
    let mut voters: BTreeMap<&String, usize> = BTreeMap::new();
    places.for_each(|place| *voters.entry(place).or_default() += 1);
    let mut counts: Vec<usize> = voters.into_values().collect();
    counts.sort_unstable_by(|one, other| other.cmp(one));
    let mut left = copies;
    let needed = counts.iter().take_while(|count| {
        let needs = left > 0;
        left = left.saturating_sub(**count);
        needs
    });
    u32::try_from(needed.count()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn least_spread_is_the_worst_case_number_of_hosts() {
        let spread = |places: &[&str], copies| {
            let places: Vec<String> = places.iter().map(|place| (*place).to_owned()).collect();
            least_spread(places.iter(), copies)
        };
        assert_eq!(spread(&["a", "b", "c"], 2), 2);
        assert_eq!(spread(&["a", "a", "c"], 2), 1);
        assert_eq!(spread(&["a", "a", "b", "b", "c"], 3), 2);
        assert_eq!(spread(&["a"], 1), 1);
    }
}
