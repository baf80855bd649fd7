//! The driver's name, and the Identity service, which is the same on the controller and on the nodes.

use tonic::{Request, Response};

use crate::v1::plugin_capability::{Service, Type, VolumeExpansion, service, volume_expansion};
use crate::v1::{self, Reply};

pub(crate) const DEFAULT_NAME: &str = "csi.dbfs";
const NAME_BYTES_MAX: usize = 63;

/// Checks a driver name, which is also the name of a Kubernetes object and of a directory.
///
/// # Errors
/// A message with the rule.
pub(crate) fn parse_driver_name(text: &str) -> Result<String, String> {
    let is_label = |label: &str| {
        !label.is_empty()
            && label.trim_matches('-') == label
            && label.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
    };
    if text.len() <= NAME_BYTES_MAX && text.split('.').all(is_label) {
        return Ok(text.to_owned());
    }
    Err(format!("expected a lower-case domain name of at most {NAME_BYTES_MAX} characters, such as {DEFAULT_NAME}"))
}

pub(crate) struct Identity {
    pub(crate) driver: String,
}

#[tonic::async_trait]
impl v1::identity_server::Identity for Identity {
    async fn get_plugin_info(&self, _: Request<v1::GetPluginInfoRequest>) -> Reply<v1::GetPluginInfoResponse> {
        let vendor_version = env!("CARGO_PKG_VERSION").to_owned();
        Ok(Response::new(v1::GetPluginInfoResponse { name: self.driver.clone(), vendor_version }))
    }

    async fn get_plugin_capabilities(
        &self,
        _: Request<v1::GetPluginCapabilitiesRequest>,
    ) -> Reply<v1::GetPluginCapabilitiesResponse> {
        let types = [
            Type::Service(Service { r#type: service::Type::ControllerService.into() }),
            Type::VolumeExpansion(VolumeExpansion { r#type: volume_expansion::Type::Online.into() }),
        ];
        let capabilities = types.map(|it| v1::PluginCapability { r#type: Some(it) }).into();
        Ok(Response::new(v1::GetPluginCapabilitiesResponse { capabilities }))
    }

    /// Succeeds during an outage of the servers too, because restarting the driver would not help.
    async fn probe(&self, _: Request<v1::ProbeRequest>) -> Reply<v1::ProbeResponse> {
        Ok(Response::new(v1::ProbeResponse {}))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn driver_names_are_lower_case_domain_names() {
        for name in [DEFAULT_NAME, "second-1.csi.dbfs", &"a".repeat(63)] {
            assert_eq!(parse_driver_name(name).unwrap(), name);
        }
        for name in ["", "..", "a/b", "a.", "a.-b", "CSI.dbfs", "a_b", &"a".repeat(64)] {
            assert!(parse_driver_name(name).is_err(), "{name}");
        }
    }
}
