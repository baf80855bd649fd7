//! The commands that the leader proposes for the whole installation, without a caller.

use proto::audit::v1::{BatchId, Record};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body;

use super::draw::{Draw, USERS};

pub fn change(draw: &Draw) -> Body {
    match draw.below(5) {
        0 => Body::RotateSigningKey(log::RotateSigningKey {
            seed: draw.digest(),
            replaces: draw.row("SELECT key_id FROM signing_keys", []),
        }),
        1 => Body::RequireEncryption(log::RequireEncryption { required: draw.chance(50) }),
        2 => Body::StoreReply(log::Done {}),
        _ => Body::AppendAudit(log::AppendAudit {
            records: draw.batch(|| record(draw)),
            batch: draw.maybe(50, || BatchId { node_id: 1, number: draw.below(10) }),
        }),
    }
}

fn record(draw: &Draw) -> Record {
    Record {
        source: draw.source(),
        user: draw.one_of(USERS).to_owned(),
        action: draw.one_of(["login", "download", "share.open", "node.order", "backup.create"]).to_owned(),
        path: draw.path.clone(),
        denied: draw.chance(20),
        ..Default::default()
    }
}
