//! The `ReadMeter` RPC, which supernodes and chunkservers serve to supernodes.

use common::error::Kind;
use common::tls::Role;
use proto::error::{ErrorCode, RpcError};
use proto::load::v1::meters_server::Meters;
use proto::load::v1::{MeterReading, ReadMeterRequest};
use tonic::{Request, Response, Status};

use crate::admission::Admission;
use crate::control::Peer;
use crate::dispatch::Dispatcher;

pub struct MeterService {
    pub dispatcher: Dispatcher,
    /// A lane that clients cannot fill, because their load matters most when the server is overloaded.
    pub lane: Admission,
}

#[tonic::async_trait]
impl Meters for MeterService {
    async fn read_meter(&self, request: Request<ReadMeterRequest>) -> Result<Response<MeterReading>, Status> {
        let is_supernode = Peer::of(&request).is_some_and(|peer| peer.has_role(&Role::Supernode));
        let meter = self.dispatcher.load.clone();
        let handler = move |_| async move {
            if !is_supernode {
                return Err(RpcError::new(Kind::Denied, ErrorCode::Certificate, "only supernodes may call this"));
            }
            Ok(meter.read())
        };
        self.dispatcher.serve(&self.lane, "ReadMeter", request, handler).await
    }
}
