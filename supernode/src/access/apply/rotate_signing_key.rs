//! Adds a new key, which signs tickets from now on. The previous key stays valid until its tickets have expired.

use common::ids::KeyId;
use consensus::{FeatureLevel, SpaceUse};
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use zeroize::Zeroizing;

use crate::core::refusal::Refusal;
use crate::model::access::key::{self, SEED_BYTES, Secret, Seed};
use crate::model::apply_context::ApplyContext;
use crate::model::command::{ApplyResult, Declaration, Effects, LogCommand};
use crate::model::counter;

impl LogCommand for log::RotateSigningKey {
    fn declare(&self) -> Declaration<'_> {
        let Self { seed: _, replaces } = *self;
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, replaces, Effects::WATCHED)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let secret = <[u8; SEED_BYTES]>::try_from(&*self.seed)
            .map_err(|_| Refusal::invalid(ErrorCode::Seed, format!("a signing key's seed has {SEED_BYTES} bytes")))?;
        let current = key::all(at.tables)?.first().map(|seed| seed.id.get());
        if current != self.replaces {
            return Ok(Reply::KeyMade(log::KeyMade { key_id: None }));
        }
        let seed = Seed {
            id: KeyId::new(counter::SIGNING_KEY.next(at.tables)?),
            secret: Secret(Zeroizing::new(secret)),
            made: at.now,
        };
        key::rotate(at.tables, &seed)?;
        Ok(Reply::KeyMade(log::KeyMade { key_id: Some(seed.id.get()) }))
    }
}
