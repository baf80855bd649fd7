//! Calls every method of every service, and every request of the bulk protocol, as every kind of caller. Each caller
//! has exactly the access that `docs/reference/permissions.md` lists (P9).

pub(crate) mod callers;
pub(crate) mod calls;
mod machines;
mod mounts;
mod objects;
mod sharing;
mod stores;
mod table;

use std::time::Duration;

use common::error::Kind;
use common::time::Clock;
use common::tls::Role;
use dbfs_tests::{Installation, Shape, eventually};
use proto::error::RpcError;
use tonic::Code;

use callers::Caller;
use calls::World;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outcome {
    /// The permission check passed, whether or not the request then succeeded.
    Allowed,
    /// Access was denied, or the object was hidden from the caller.
    Refused,
    NotServed,
}

/// Retries `method` until the result is not a transient error.
async fn outcome(world: &World, caller: &Caller, port: &tonic::transport::Channel, method: &str) -> Outcome {
    eventually(&format!("{method} to answer {}", caller.name), async || {
        let Err(status) = calls::call(world, caller, port.clone(), method).await else {
            return Ok(Outcome::Allowed);
        };
        if status.code() == Code::Unimplemented {
            return Ok(Outcome::NotServed);
        }
        let error = RpcError::from(status);
        // `E_TICKET_KEY` counts as a refusal, because an empty ticket or one with an unknown key always gets this code.
        if error.code == "E_TICKET_KEY" || error.code == "E_GRANT_EXPIRED" {
            return Ok(Outcome::Refused);
        }
        match error.kind {
            Kind::Denied | Kind::NotFound => Ok(Outcome::Refused),
            Kind::Retry | Kind::NotLeader | Kind::Busy => Err(error),
            _ => Ok(Outcome::Allowed),
        }
    })
    .await
}

#[test]
fn every_limit_has_its_row() {
    table::check_limits();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn access_of_every_caller_matches_the_rights_table() {
    table::check_frames();
    let grants = table::grants();
    let methods = table::methods();
    let mut installation = Installation::start(Shape { supernodes: 1, clusters: 1, nodes: 1 });
    let (world, callers) = calls::prepare(&mut installation).await;
    let mut wrong = Vec::new();
    for caller in &callers {
        let supernode = caller.channel(&world.supernode, &Role::Supernode);
        let node = caller.channel(&world.node, &Role::Chunkserver("alpha".to_owned()));
        for (method, rights) in &methods {
            for (port, right) in [(&supernode, &rights.at_supernode), (&node, &rights.at_chunkserver)] {
                let expected = match right.as_str() {
                    "none" => Outcome::NotServed,
                    "anyone" => Outcome::Allowed,
                    right if caller.has_rights(right) => Outcome::Allowed,
                    _ => Outcome::Refused,
                };
                let found = outcome(&world, caller, port, method).await;
                if found != expected {
                    wrong.push(format!("{method} needs '{right}', and {} is {found:?}", caller.name));
                }
            }
        }
        for operation in world.operations() {
            let right = grants.get(table::name(operation)).expect("permissions.md has a row for each grant");
            let done = calls::transfer(&world, caller, operation).await;
            let is_refused = done.as_ref().is_err_and(|error| matches!(error.kind(), Kind::Denied | Kind::Stale));
            if is_refused == caller.has_rights(right) || (done.is_err() && !is_refused) {
                wrong.push(format!("{operation:?} needs '{right}', and {} gets {done:?}", caller.name));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert_eq!(grants.len(), world.operations().len(), "permissions.md has a row for each grant, and no other");
    let log = std::fs::read_to_string(&installation.process("alpha-1").log).unwrap();
    let is_alarm = |line: &str| line.contains("ERROR") && line.contains("refused a message that impersonates a member");
    assert!(log.lines().any(is_alarm), "the non-member with a certificate of the cluster raises an alarm");
    // A certificate of another installation fails the handshake, so that no method is reached.
    let foreign = Caller::of_another_installation(&installation);
    for (address, role) in [(&world.supernode, Role::Supernode), (&world.node, Role::Chunkserver("alpha".to_owned()))] {
        for method in methods.keys() {
            let status = call_rejected(&world, &foreign, address, &role, method).await;
            assert_ne!(status.code(), Code::Unimplemented, "{method}");
            assert_eq!(RpcError::from(status).code, "E_TRANSPORT", "{method}");
        }
    }
    for operation in world.operations() {
        assert!(calls::transfer(&world, &foreign, operation).await.is_err(), "{operation:?}");
    }
}

/// The error of a call whose handshake the server rejects. A bare channel has no deadline, and a call that races with
/// the rejection may never end, so such a call is repeated on a new channel.
async fn call_rejected(world: &World, caller: &Caller, address: &str, role: &Role, method: &str) -> tonic::Status {
    let clock = Clock::real();
    for _ in 0..5 {
        let call = Box::pin(calls::call(world, caller, caller.channel(address, role), method));
        if let Some(outcome) = clock.timeout(Duration::from_secs(20), call).await {
            return outcome.unwrap_err();
        }
    }
    panic!("{method} neither fails nor succeeds");
}
