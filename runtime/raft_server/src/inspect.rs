//! The `Inspect` RPC: each server reports its own version, feature levels, wall clock and master key id.

use consensus::{Group, Machine};
use proto::server::v1::server_server::Server;
use proto::server::v1::{InspectReply, InspectRequest};
use tonic::{Request, Response, Status};

use server::admission::Admission;
use server::dispatch::Dispatcher;

pub struct InspectService<M: Machine> {
    pub group: Group<M>,
    pub dispatcher: Dispatcher,
    /// Admits the requests of clients.
    pub lane: Admission,
}

#[tonic::async_trait]
impl<M: Machine> Server for InspectService<M> {
    async fn inspect(&self, request: Request<InspectRequest>) -> Result<Response<InspectReply>, Status> {
        let (group, clock) = (self.group.clone(), self.dispatcher.clock.clone());
        let handler = |_| async move {
            let status = group.status();
            let unreachable = group.member_faults(status.node_id).unreachable;
            Ok(InspectReply {
                version: env!("CARGO_PKG_VERSION").to_owned(),
                node_id: status.node_id.get(),
                unreachable_members: unreachable.iter().map(|node| node.get()).collect(),
                feature_level: status.level.get(),
                feature_level_known: status.member(status.node_id).map_or(0, |own| own.level.get()),
                not_serving_because: group.check_floor().err().map(|error| error.to_string()).unwrap_or_default(),
                wall_time_millis: clock.wall().as_millis(),
                master_key_id: group.master_keys().map(|keys| keys.current().to_string()).unwrap_or_default(),
            })
        };
        self.dispatcher.serve(&self.lane, "Inspect", request, handler).await
    }
}
