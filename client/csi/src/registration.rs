//! Registers the node plugin with kubelet, which calls every socket that appears in its registration directory.
//!
//! Kubelet sends the socket's percent-encoded path as the HTTP/2 `:authority`. The `http` crate refuses a `%` in a host
//! name, but accepts one in the user information before an `@`. Kubelet does not encode an `@`, so the socket has one
//! in its name. This needs Kubernetes 1.29: before grpc-go 1.57, the path was not encoded at all.

use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use common::shutdown::Shutdown;
use tonic::{Request, Response, Status};
use tower::util::BoxCloneService;

use crate::socket;

/// Generated from `registration.proto`.
#[allow(clippy::all, clippy::pedantic, clippy::restriction)]
pub mod v1 {
    include!("generated/pluginregistration.rs");
}

/// Announces the Node service at `socket` until `shutdown`. Kubelet must see that socket at the same path.
///
/// # Errors
/// Kubelet has refused the driver, or no socket can be created in `directory`.
pub(crate) async fn serve(directory: &Path, driver: &str, socket: &Path, shutdown: Shutdown) -> io::Result<()> {
    let info = v1::PluginInfo {
        r#type: "CSIPlugin".to_owned(),
        name: driver.to_owned(),
        endpoint: std::path::absolute(socket)?.display().to_string(),
        supported_versions: vec!["1.0.0".to_owned()],
    };
    let registration = Arc::new(Registration { info, refusal: OnceLock::new(), stop: shutdown.child() });
    let listener = socket::listen(&directory.join(format!("{driver}@reg.sock")))?;
    let service = v1::registration_server::RegistrationServer::from_arc(registration.clone());
    socket::serve(listener, BoxCloneService::new(service), registration.stop.clone()).await?;
    match registration.refusal.get() {
        Some(reason) => Err(io::Error::other(format!("kubelet refused the driver {driver}: {reason}"))),
        None => Ok(()),
    }
}

struct Registration {
    info: v1::PluginInfo,
    refusal: OnceLock<String>,
    stop: Shutdown,
}

#[tonic::async_trait]
impl v1::registration_server::Registration for Registration {
    async fn get_info(&self, _: Request<v1::InfoRequest>) -> Result<Response<v1::PluginInfo>, Status> {
        Ok(Response::new(self.info.clone()))
    }

    async fn notify_registration_status(
        &self,
        request: Request<v1::RegistrationStatus>,
    ) -> Result<Response<v1::RegistrationStatusResponse>, Status> {
        let status = request.into_inner();
        if status.plugin_registered {
            tracing::info!(driver = self.info.name, "registered with kubelet");
        } else {
            _ = self.refusal.set(status.error);
            self.stop.trigger();
        }
        Ok(Response::new(v1::RegistrationStatusResponse {}))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use common::time::Clock;
    use tonic::transport::{Channel, Endpoint};

    use super::v1::registration_client::RegistrationClient;
    use super::*;

    /// Waits for a socket in `directory`, and connects with the authority that kubelet 1.34 sends.
    async fn connect_as_kubelet(directory: &Path) -> RegistrationClient<Channel> {
        let entry = loop {
            match directory.read_dir().ok().and_then(|mut entries| entries.next()) {
                Some(entry) => break entry.unwrap(),
                None => Clock::real().sleep(Duration::from_millis(10)).await,
            }
        };
        let origin = format!("http://%2Fvar%2Flib%2Fkubelet%2Fplugins_registry%2F{}", entry.file_name().display());
        let endpoint = Endpoint::from_shared(format!("unix:{}", entry.path().display())).unwrap();
        RegistrationClient::new(endpoint.origin(origin.parse().unwrap()).connect().await.unwrap())
    }

    #[tokio::test]
    async fn registration_survives_a_deleted_socket_and_fails_on_a_refusal() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let kubelet = async {
            let mut plugin = connect_as_kubelet(directory).await;
            let info = plugin.get_info(v1::InfoRequest {}).await.unwrap().into_inner();
            assert_eq!([info.r#type, info.name, info.endpoint], ["CSIPlugin", "csi.dbfs", "/plugins/csi.sock"]);
            let accepted = v1::RegistrationStatus { plugin_registered: true, error: String::new() };
            plugin.notify_registration_status(accepted).await.unwrap();

            std::fs::remove_dir_all(directory).unwrap();
            let refused = v1::RegistrationStatus { plugin_registered: false, error: "too old".to_owned() };
            connect_as_kubelet(directory).await.notify_registration_status(refused).await.unwrap();
        };
        let plugin = serve(directory, "csi.dbfs", Path::new("/plugins/csi.sock"), Shutdown::new());
        let both = futures::future::join(plugin, kubelet);
        let (served, ()) = Clock::real().timeout(Duration::from_secs(60), both).await.unwrap();
        assert_eq!(served.unwrap_err().to_string(), "kubelet refused the driver csi.dbfs: too old");
        assert_eq!(directory.read_dir().unwrap().count(), 0);
    }
}
