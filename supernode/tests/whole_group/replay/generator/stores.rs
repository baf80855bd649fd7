//! Key-value stores and their undo window.

use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body;

use super::clusters;
use super::draw::{Draw, USERS};

pub fn change(draw: &Draw) -> Body {
    let name = "store".to_owned();
    let dropped_id = draw.id("SELECT store_id FROM kv_dropped", []);
    let store = log::CreateStore {
        name: name.clone(),
        owner: draw.one_of(USERS).to_owned(),
        store_id: 1 + draw.below(1000),
        cluster_id: clusters::id(draw),
        shards: 1,
        replicas: 1,
        quota_bytes: None,
    };
    let change = match draw.below(14) {
        0..3 => Change::CreateStore(store),
        3..6 => Change::DropStore(name),
        6..8 => {
            let new_name = draw.one_of(["store", "restored", "ada"]).to_owned();
            Change::RestoreStore(log::RestoreStore { name, store_id: dropped_id, new_name })
        }
        8 => Change::PurgeStore(log::PurgeStore { name, dropped_id: draw.maybe(50, || dropped_id) }),
        9 => Change::ReplaceStore(store),
        10 => Change::UpdateStore(log::UpdateStore { name, quota_bytes: draw.maybe(50, || 1000) }),
        11 => Change::KeepSurvivors(log::KeepSurvivors { name, dropped_id: store.store_id }),
        12 => {
            let store_ids = vec![draw.id("SELECT store_id FROM kv_tombstones", [])];
            return Body::ForgetStores(log::ForgetStores { cluster_id: store.cluster_id, store_ids });
        }
        _ => return Body::ExpireStores(log::ExpireStores { window_millis: draw.span_millis() }),
    };
    Body::ChangeAccess(log::ChangeAccess {
        caller: draw.admin(),
        wall_millis: draw.wall_millis(),
        change: Some(change),
    })
}
