//! `dbfs csi controller`: creates, expands and deletes dynamic volumes for the provisioner and the resizer.
//!
//! The controller has no state of its own: every operation continues from the state that it finds on the supernodes.
//! This file validates the requests, and `volume.rs` changes the installation.

mod login;
mod operations;
mod parameters;
pub(super) mod restore_keys;
mod volume;
mod volume_id;

#[cfg(test)]
mod fuzz;

use std::sync::Arc;

use cli::context::Context;
use cli::output::failure::{Exit, Failure};
use common::random::Random;
use common::time::Clock;
use proto::error::ErrorCode;
use server::seams::Seams;
use tokio::sync::{Semaphore, watch};
use tonic::{Request, Response, Status};

use login::{Credentials, Session};
use operations::Operations;
use parameters::Capacity;
use volume::Volume;
use volume_id::VolumeId;

use crate::socket::{Listener, Routes, serve_plugin};
use crate::v1::controller_service_capability::{Rpc, Type, rpc};
use crate::v1::{self, Reply};
use crate::volume::{PATH, mount_flags};

/// Each creation makes the leader hash a password, which competes with logins.
const CREATIONS_AT_ONCE_MAX: usize = 2;

/// Serves until the shutdown, also while the supernodes are unreachable. Becomes ready with its first login.
pub(super) async fn serve(context: &Context, listener: Listener, driver: &str, seams: &Seams) -> Result<(), Failure> {
    let credentials = Credentials::read(context)?;
    let (sender, session) = watch::channel(Err("the supernodes have not answered yet".to_owned()));
    let controller = Controller {
        driver: driver.to_owned(),
        seed: credentials.seed.clone(),
        session,
        operations: Operations::default(),
        creations: Arc::new(Semaphore::new(CREATIONS_AT_ONCE_MAX)),
        clock: seams.clock.clone(),
        random: seams.random.clone(),
    };
    let routes = Routes::new(v1::controller_server::ControllerServer::new(controller));
    let server = serve_plugin(listener, driver, routes, seams.shutdown.clone());
    let served = tokio::select! {
        served = server => served,
        never = Box::pin(login::maintain(context, &credentials, &sender, seams)) => match never {},
    };
    served
        .map_err(|error| Failure::new(Exit::Other, ErrorCode::LocalFile, format!("cannot create the socket: {error}")))
}

struct Controller {
    driver: String,
    seed: String,
    session: watch::Receiver<Session>,
    operations: Operations,
    creations: Arc<Semaphore>,
    clock: Clock,
    random: Random,
}

impl Controller {
    async fn open(&self, id: &VolumeId) -> Result<Volume, Status> {
        Ok(Volume { client: login::wait_for_client(self.session.clone(), &self.clock).await?, id: id.clone() })
    }

    fn parse_id(&self, text: &str) -> Result<VolumeId, Status> {
        if text.is_empty() {
            return Err(Status::invalid_argument("the volume id is missing"));
        }
        VolumeId::parse(&self.driver, text)
            .ok_or_else(|| Status::not_found(format!("{text:?} is not a dynamic volume of {}", self.driver)))
    }
}

#[tonic::async_trait]
impl v1::controller_server::Controller for Controller {
    async fn create_volume(&self, request: Request<v1::CreateVolumeRequest>) -> Reply<v1::CreateVolumeResponse> {
        let request = request.into_inner();
        if request.name.is_empty() || request.volume_capabilities.is_empty() {
            return Err(Status::invalid_argument("the name or the volume capabilities are missing"));
        }
        if request.volume_content_source.is_some() {
            return Err(Status::invalid_argument("a volume cannot be cloned or restored; omit the claim's dataSource"));
        }
        if !request.mutable_parameters.is_empty() {
            return Err(Status::invalid_argument("a volume cannot have a VolumeAttributesClass"));
        }
        check_capabilities(&request.volume_capabilities)?;
        let capacity = Capacity::try_from(request.capacity_range.unwrap_or_default())?;
        let settings = parameters::parse(&request.parameters).map_err(Status::invalid_argument)?;

        let id = VolumeId::of_name(&self.driver, &request.name);
        let volume = self.open(&id).await?;
        let seed = self.seed.clone();
        let random = self.random.clone();
        let creations = self.creations.clone();
        let creation = async move {
            let _permit = creations.acquire().await;
            volume.create(capacity, settings, &seed, &random).await
        };
        let volume = v1::Volume {
            capacity_bytes: self.operations.run("create", &id, Box::pin(creation)).await?.get().cast_signed(),
            volume_id: id.to_string(),
            volume_context: [(PATH.to_owned(), id.path().to_string())].into(),
        };
        Ok(Response::new(v1::CreateVolumeResponse { volume: Some(volume) }))
    }

    async fn delete_volume(&self, request: Request<v1::DeleteVolumeRequest>) -> Reply<v1::DeleteVolumeResponse> {
        match self.parse_id(&request.get_ref().volume_id) {
            Ok(id) => {
                let volume = self.open(&id).await?;
                let now = self.clock.wall();
                self.operations.run("delete", &id, Box::pin(async move { volume.delete(now).await })).await?;
            }
            // The specification requires success for an unknown volume.
            Err(status) if status.code() == tonic::Code::NotFound => {
                tracing::warn!(reason = status.message(), "nothing was deleted");
            }
            Err(status) => return Err(status),
        }
        Ok(Response::new(v1::DeleteVolumeResponse {}))
    }

    async fn controller_expand_volume(
        &self,
        request: Request<v1::ControllerExpandVolumeRequest>,
    ) -> Reply<v1::ControllerExpandVolumeResponse> {
        let request = request.into_inner();
        let range = request.capacity_range.filter(|range| *range != v1::CapacityRange::default());
        let capacity = Capacity::try_from(range.ok_or_else(|| Status::invalid_argument("the capacity is missing"))?)?;
        let id = self.parse_id(&request.volume_id)?;
        let volume = self.open(&id).await?;
        let size = self.operations.run("expand", &id, Box::pin(async move { volume.expand(capacity).await })).await?;
        Ok(Response::new(v1::ControllerExpandVolumeResponse {
            capacity_bytes: size.get().cast_signed(),
            node_expansion_required: false,
        }))
    }

    async fn validate_volume_capabilities(
        &self,
        request: Request<v1::ValidateVolumeCapabilitiesRequest>,
    ) -> Reply<v1::ValidateVolumeCapabilitiesResponse> {
        let v1::ValidateVolumeCapabilitiesRequest { volume_id, volume_capabilities } = request.into_inner();
        if volume_capabilities.is_empty() {
            return Err(Status::invalid_argument("the volume capabilities are missing"));
        }
        self.open(&self.parse_id(&volume_id)?).await?.require_bucket().await?;
        let mut response = v1::ValidateVolumeCapabilitiesResponse::default();
        match check_capabilities(&volume_capabilities) {
            Ok(()) => {
                response.confirmed = Some(v1::validate_volume_capabilities_response::Confirmed { volume_capabilities });
            }
            Err(status) => response.message = status.message().to_owned(),
        }
        Ok(Response::new(response))
    }

    async fn controller_get_capabilities(
        &self,
        _: Request<v1::ControllerGetCapabilitiesRequest>,
    ) -> Reply<v1::ControllerGetCapabilitiesResponse> {
        let capabilities = [rpc::Type::CreateDeleteVolume, rpc::Type::ExpandVolume, rpc::Type::SingleNodeMultiWriter]
            .map(|it| v1::ControllerServiceCapability { r#type: Some(Type::Rpc(Rpc { r#type: it.into() })) });
        Ok(Response::new(v1::ControllerGetCapabilitiesResponse { capabilities: capabilities.into() }))
    }
}

fn check_capabilities(capabilities: &[v1::VolumeCapability]) -> Result<(), Status> {
    capabilities.iter().try_for_each(|capability| mount_flags(Some(capability)).map(drop))
}
