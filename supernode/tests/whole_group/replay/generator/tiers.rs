//! S3 tiers, and the tier policies of buckets.

use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body;
use proto::tier::v1::{self as wire, change::Change};

use super::draw::Draw;

pub fn change(draw: &Draw) -> Body {
    let name = draw.unless_fault("cold", "none").to_owned();
    let change = match draw.below(9) {
        0..3 => {
            let location = wire::Location { prefix: draw.one_of(["a", "b"]).to_owned(), ..Default::default() };
            Change::Add(wire::AddTier { name, location: Some(location), replace: draw.chance(50) })
        }
        3 => Change::Remove(name),
        4 => Change::Verify(name),
        5 => Change::TakeOver(wire::TakeOver { name, force: draw.chance(50) }),
        6..8 => Change::Policy(wire::SetPolicy {
            bucket: draw.bucket().to_owned(),
            tier: Some(name),
            moves: draw.maybe(50, || draw.chance(50)),
            after_millis: draw.maybe(50, || draw.span_millis()),
        }),
        _ => {
            return Body::ForgetTier(log::ForgetTier {
                tier_id: draw.id("SELECT tier_id FROM tiers", []),
                policy_revision: draw.id("SELECT value FROM counters WHERE name = 'tier_policy'", []),
            });
        }
    };
    Body::ChangeTiers(log::ChangeTiers {
        caller: draw.admin(),
        change: Some(wire::Change { change: Some(change) }),
        tier_id: draw.one_of(1..4),
        secret: draw.digest(),
        is_empty: draw.chance(50),
    })
}
