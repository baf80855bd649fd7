//! Every request takes effect once, between its call and its reply, and no acknowledged write is lost (P1, P2, P4).

use dbfs_tests::history::{Call, Reply};

use crate::commands::read_value;
use crate::world::World;

pub fn check(world: &mut World) {
    // A final read of each file reveals writes that were lost or repeated after the clients had moved on.
    let keys = 0..=world.clients.history.current_key();
    let leader = world.leader();
    let values: Result<Vec<Reply>, _> = world
        .call(leader, async |group| group.scan_local(|tables| keys.map(|key| read_value(tables, key)).collect()).await);
    let history = &mut world.clients.history;
    for (key, value) in values.unwrap().into_iter().enumerate() {
        let call = history.call(key, Call::Get);
        history.reply(call, value);
    }
    if let Some(violation) = history.violation() {
        panic!("the history is not linearizable: {violation}");
    }
}
