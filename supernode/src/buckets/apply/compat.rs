//! Declares `SetBucket`, and describes the other commands that `ConfigureBucket` has superseded.

use consensus::{FeatureLevel, SpaceUse};
use proto::buckets::v1::BucketConfig;
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;

use crate::buckets::api::compat::describe;
use crate::buckets::audit::details;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_record::bucket_event;
use crate::model::audit::event::Event;
use crate::model::command::{
    ApplyResult, Audit, Declaration, Effects, EncodedReply, LogCommand, RpcReply, encode, largest,
};
use crate::model::fields::caller;
use crate::model::upgrade::bucket_commands::{of_copies, set_copies};

impl LogCommand for log::SetBucket {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, ref name, copies: _ } = *self;
        Declaration {
            level: FeatureLevel::FIRST,
            space: SpaceUse::Frees,
            largest_number: largest(caller, []),
            audit: Audit::of(caller, move |_| Ok(bucket_change(name, &of_copies(self)))),
            effects: Effects::WATCHED,
            reply: RpcReply::built(move |at, _, _| bucket_reply(at, caller, name)),
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        set_copies(at, self).map(Reply::Done)
    }
}

pub(crate) fn bucket_change(name: &str, config: &BucketConfig) -> Event {
    bucket_event("bucket.set", name, &details(config).join(" "))
}

pub(crate) fn bucket_reply(at: ApplyContext<'_>, claimed: Option<log::Caller>, name: &str) -> EncodedReply {
    Ok(Some(encode(&describe(at.tables, caller(at, claimed)?, name)?)))
}
