//! The installation's CA certificate, which S3 and WebDAV clients may have to trust.

use common::{task, text, tls};
use serde::Serialize;
use utoipa::ToSchema;

use crate::auth::Caller;
use crate::extract::Json;
use crate::problem::Problem;

#[derive(Serialize, ToSchema)]
pub(super) struct CaCertificate {
    /// The certificate as PEM. During a rotation, there are several.
    ca_pem: String,
    /// Whether this gateway serves HTTPS with a certificate from this CA. A proxy may still present another one.
    signs_gateway: bool,
}

/// Returns the CA certificate of the installation.
#[utoipa::path(get, path = "/api/v1/ca", tag = "keys",
    responses((status = OK, description = "The certificate", body = CaCertificate)))]
pub(super) async fn get_ca(caller: Caller) -> Result<Json<CaCertificate>, Problem> {
    let config = &caller.exchange.gateway.config;
    let file = config.identity_dir.join("ca.pem");
    let read = task::spawn_blocking(move || tls::extract_certificates(&text::read(&file).ok()?).ok()).await;
    let ca_pem = read.ok().flatten().ok_or_else(|| Problem::internal("the gateway cannot read its ca.pem"))?;
    let signs_gateway = config.tls.enabled && config.tls.certificate_file.as_os_str().is_empty();
    Ok(Json(CaCertificate { ca_pem, signs_gateway }))
}
