//! The settings for S3 clients that `dbfs key create --s3` prints, and the CA file that they name.
//!
//! boto3 and s3fs read `AWS_CA_BUNDLE`. pyarrow reads only `SSL_CERT_FILE`, which replaces the trusted CAs of the whole
//! process. The file therefore has those CAs first, and then the installation's.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use client::Client;
use client::access::KeyCredentials;
use client::names::GatewayState;
use common::tls::{self, SYSTEM_CA_FILES};
use proto::error::ErrorCode;
use serde_json::{Value, json};

use crate::certificates;
use crate::context::Context;
use crate::output::failure::Failure;
use crate::transfer::batch::shell_quote;

/// A gateway of release 0.4.0 reports no region. Signatures may name any.
const DEFAULT_REGION: &str = "us-east-1";
/// Begins the installation's part of a CA file.
const MARKER: &str = "# The CA of DBFS. `dbfs key create --s3` replaces everything from here on.\n";

/// The S3 API of a gateway.
pub(super) struct Endpoint {
    pub(super) url: String,
    region: String,
}

pub(super) struct S3Settings {
    endpoint: Endpoint,
    /// `None` if clients do not need the installation's CA.
    ca_file: Option<CaFile>,
}

struct CaFile {
    path: String,
    /// Whether the file also has the CAs that other connections need.
    has_other_cas: bool,
}

impl Endpoint {
    /// That of the first live gateway that serves S3.
    pub(super) async fn find(client: &Client) -> Result<Option<Self>, client::Error> {
        let gateways = Box::pin(client.monitoring().report()).await?.gateways;
        Ok(gateways.into_iter().filter(|gateway| gateway.state == GatewayState::Live).find_map(|gateway| {
            Some(Self { url: gateway.s3_url?, region: gateway.s3_region.unwrap_or_else(|| DEFAULT_REGION.to_owned()) })
        }))
    }

    pub(super) async fn require(client: &Client) -> Result<Self, Failure> {
        // After an election, this waits until the gateways have registered.
        client.connection().gateway_url().await?;
        Self::find(client).await?.ok_or_else(|| {
            Failure::of(ErrorCode::NoGateway, "no running gateway serves S3")
                .hint("ask an administrator to start a gateway with gateway.s3.listen")
        })
    }
}

impl S3Settings {
    /// Writes the CA file, if clients of `endpoint` need one.
    pub(super) async fn prepare(context: &Context, profile: Option<&str>, endpoint: Endpoint) -> Result<Self, Failure> {
        let ca_pem = context.target(profile)?.ca_pem;
        if !certificates::needs_own_ca(context, &endpoint.url, &ca_pem).await? {
            return Ok(Self { endpoint, ca_file: None });
        }
        let path = context.environment.profiles()?.path().with_file_name("certificates").join(file_name(&endpoint.url));
        let trusted_files = context.environment.get("SSL_CERT_FILE").into_iter().chain(SYSTEM_CA_FILES);
        let ca_file = CaFile::write(&path, &tls::extract_certificates(&ca_pem)?, trusted_files.map(PathBuf::from))
            .map_err(|error| Failure::local("cannot write", &path, &error))?;
        if !ca_file.has_other_cas {
            context.console.warn(
                "this machine has no file of public CAs, so SSL_CERT_FILE, which pyarrow needs, is left unset; install \
                 the package ca-certificates, or set SSL_CERT_FILE to the output of `python3 -m certifi`, and repeat \
                 the command",
            );
        }
        Ok(Self { endpoint, ca_file: Some(ca_file) })
    }

    pub(super) fn to_json(&self) -> Value {
        let ca_file = self.ca_file.as_ref().map(|file| &file.path);
        json!({ "endpoint_url": self.endpoint.url, "region": self.endpoint.region, "ca_file": ca_file })
    }

    /// Commands for a POSIX shell.
    pub(super) fn to_lines(&self, credentials: &KeyCredentials) -> Vec<String> {
        let mut variables = vec![
            ("AWS_ENDPOINT_URL", self.endpoint.url.as_str()),
            ("AWS_REGION", self.endpoint.region.as_str()),
            ("AWS_DEFAULT_REGION", self.endpoint.region.as_str()),
            ("AWS_ACCESS_KEY_ID", credentials.id()),
            ("AWS_SECRET_ACCESS_KEY", credentials.secret()),
        ];
        if let Some(file) = &self.ca_file {
            variables.push(("AWS_CA_BUNDLE", file.path.as_str()));
            variables.extend(file.has_other_cas.then_some(("SSL_CERT_FILE", file.path.as_str())));
        }
        let exports = variables.into_iter().map(|(name, value)| format!("export {name}={}", shell_quote(value)));
        // The gateway refuses a session token, and the other variable would override the endpoint.
        exports.chain(["unset AWS_SESSION_TOKEN AWS_ENDPOINT_URL_S3".to_owned()]).collect()
    }
}

impl CaFile {
    /// Stores the CAs of the first of `trusted_files` that has any, and then `ca_pem`. That file may be `path` itself.
    fn write(path: &Path, ca_pem: &str, mut trusted_files: impl Iterator<Item = PathBuf>) -> std::io::Result<Self> {
        let others = trusted_files.find_map(|file| read_other_cas(&file));
        let path = std::path::absolute(path)?;
        if let Some(directory) = path.parent() {
            DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        }
        let content = format!("{}\n{MARKER}{ca_pem}", others.as_deref().unwrap_or_default().trim_end());
        client::durable::write(&path, content.as_bytes(), 0o644)?;
        Ok(Self { path: path.to_string_lossy().into_owned(), has_other_cas: others.is_some() })
    }
}

/// Omits the certificates that an earlier run has added, so that a replaced CA does not stay trusted.
fn read_other_cas(file: &Path) -> Option<String> {
    let text = String::from_utf8_lossy(&std::fs::read(file).ok()?).into_owned();
    text.split(MARKER).next().filter(|others| others.contains("CERTIFICATE-----")).map(str::to_owned)
}

/// The name depends only on the endpoint, so saved settings stay valid when the file gets a new CA.
fn file_name(url: &str) -> String {
    let is_unusual = |character: char| !character.is_ascii_alphanumeric() && !".-".contains(character);
    format!("{}.pem", url.trim_start_matches("https://").replace(is_unusual, "_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pem(name: &str) -> String {
        format!("-----BEGIN CERTIFICATE-----\n{name}\n-----END CERTIFICATE-----\n")
    }

    #[test]
    fn ca_file_keeps_the_trusted_cas_and_replaces_its_own() {
        let directory = tempfile::tempdir().unwrap();
        let system = directory.path().join("system.pem");
        let path = directory.path().join("new").join(file_name("https://[::1]:7090"));
        assert!(path.ends_with("new/___1__7090.pem"));
        let write = |ca| CaFile::write(&path, &pem(ca), [path.clone(), system.clone()].into_iter()).unwrap();
        assert!(!write("first").has_other_cas);

        std::fs::write(&system, pem("public").trim_end()).unwrap();
        assert!(write("second").has_other_cas);
        std::fs::remove_file(&system).unwrap();
        assert!(write("third").has_other_cas);
        assert_eq!(std::fs::read_to_string(&path).unwrap(), format!("{}{MARKER}{}", pem("public"), pem("third")));
    }

    #[test]
    fn shell_gets_the_exact_values_and_no_ssl_cert_file_without_public_cas() {
        let path = "/home/o'brien/a b/$HOME`id`.pem";
        let evaluate = |ca_file| {
            let endpoint = Endpoint { url: "https://[::1]:7090".to_owned(), region: "lab-1".to_owned() };
            let lines = S3Settings { endpoint, ca_file }.to_lines(&KeyCredentials::new("id", "a;b\"c"));
            let shown = "$AWS_ENDPOINT_URL|$AWS_SECRET_ACCESS_KEY|$AWS_SESSION_TOKEN|$AWS_CA_BUNDLE|$SSL_CERT_FILE";
            let script = format!("{}\nprintf %s \"{shown}\"", lines.join("\n"));
            let mut shell = std::process::Command::new("/bin/sh");
            let output = shell.args(["-c", &script]).env_clear().env("AWS_SESSION_TOKEN", "old").output().unwrap();
            String::from_utf8(output.stdout).unwrap()
        };
        let ca_file = |has_other_cas| Some(CaFile { path: path.to_owned(), has_other_cas });
        assert_eq!(evaluate(None), "https://[::1]:7090|a;b\"c|||");
        assert_eq!(evaluate(ca_file(false)), format!("https://[::1]:7090|a;b\"c||{path}|"));
        assert_eq!(evaluate(ca_file(true)), format!("https://[::1]:7090|a;b\"c||{path}|{path}"));
    }
}
