//! Adds a new key, which signs tickets from now on. The previous key stays valid until its tickets have expired.

use common::ids::KeyId;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use zeroize::Zeroizing;

use crate::core::refusal::Refusal;
use crate::model::access::key::{self, SEED_BYTES, Secret, Seed};
use crate::model::apply_context::ApplyContext;
use crate::model::counter;
use crate::model::error::ApplyError;

pub(crate) fn apply(at: ApplyContext<'_>, command: log::RotateSigningKey) -> Result<log::KeyMade, ApplyError> {
    let secret = <[u8; SEED_BYTES]>::try_from(&*command.seed)
        .map_err(|_| Refusal::invalid(ErrorCode::Seed, format!("a signing key's seed has {SEED_BYTES} bytes")))?;
    let current = key::all(at.tables)?.first().map(|seed| seed.id.get());
    if current != command.replaces {
        return Ok(log::KeyMade { key_id: None });
    }
    let seed = Seed {
        id: KeyId::new(counter::SIGNING_KEY.next(at.tables)?),
        secret: Secret(Zeroizing::new(secret)),
        made: at.now,
    };
    key::rotate(at.tables, &seed)?;
    Ok(log::KeyMade { key_id: Some(seed.id.get()) })
}
