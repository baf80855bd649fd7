//! Reads the CA certificate from its secret, for the pods that do not sign.
//!
//! A kubelet may read every entry of a secret that one of its pods names, whichever entries the pod mounts. So those
//! pods get a copy, which must never contain a key.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cli::output::failure::Failure;
use proto::error::ErrorCode;
use serde_json::Value;

use super::release::{Purpose, Release};
use crate::k8s::api::Api;
use crate::k8s::object::{name, text};

pub(super) async fn read(api: &Api<'_>, release: &Release) -> Result<String, Failure> {
    let ca = release.secrets.iter().find(|secret| secret.purpose == Purpose::Ca);
    let Some((ca, key)) = ca.and_then(|ca| Some((ca, ca.keys.first()?))) else {
        return Err(Failure::usage("--ca-config-map needs a release with a CA"));
    };
    match api.find(&format!("secrets/{}", ca.name)).await? {
        Some(secret) => extract(&secret, key),
        None => Err(Failure::of(ErrorCode::NotFound, format!("the secret {} was deleted", ca.name))),
    }
}

pub(super) fn extract(secret: &Value, key: &str) -> Result<String, Failure> {
    let decoded = STANDARD.decode(text(secret, &format!("/data/{key}"))).unwrap_or_default();
    let pem = String::from_utf8(decoded).unwrap_or_default();
    let problem = if pem.contains("PRIVATE KEY") {
        "contains a private key"
    } else if pem.contains("-----BEGIN CERTIFICATE-----") {
        return Ok(pem);
    } else {
        "contains no certificate"
    };
    Err(Failure::of(ErrorCode::Config, format!("{key} in the secret {} {problem}", name(secret)))
        .hint("store only the CA certificate there, as PEM"))
}
