//! Sets the target of a mount's open upload.

use common::ids::UploadId;
use common::lifecycle::Session as State;
use proto::mounts::v1::SetTarget;
use raft_server::row::NUMBER_MAX;

use super::request::{Applied, Request, parse_metadata};
use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::model::error::ApplyError;
use crate::model::uploads::session;
use crate::uploads::apply::mount_target;

pub(super) fn set_target(Request { at, caller, .. }: Request<'_>, new: &SetTarget) -> Result<Applied, ApplyError> {
    let id = UploadId::new(new.upload_id.min(NUMBER_MAX));
    let found = session::by_id(at.tables, id)?.filter(|upload| upload.state == State::Open);
    let (owner, login) = found.as_ref().map(|upload| (upload.user, upload.login)).unzip();
    check(caller, Action::Upload { id, owner, login })?;
    let mut metadata = found.map(|upload| upload.metadata.0).unwrap_or_default();
    let write = metadata.write.as_mut().and_then(|write| write.mount.as_mut()).ok_or_else(|| Refusal::no_upload(id))?;
    new.target.iter().try_for_each(mount_target::validate)?;
    write.target.clone_from(&new.target);
    metadata.entries = parse_metadata(at, &new.metadata)?;
    session::set_metadata(at.tables, id, metadata)?;
    Ok(Applied::default())
}
