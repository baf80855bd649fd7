//! The certificate that a server shows to third-party clients, such as browsers and Redis clients.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::time::{Clock, WallTime};
use common::tls::{Reloadable, expiry_of, provider};
use parking_lot::Mutex;
use prometheus::Registry;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::metrics::{MetricTable, PublicCertificateMetrics};

const RELOAD_PERIOD: Duration = Duration::from_secs(5);

/// A certificate chain and its key, loaded from PEM files.
pub struct PublicCertificate {
    chain_file: PathBuf,
    key_file: PathBuf,
    config: Reloadable,
    expires: Option<WallTime>,
}

impl PublicCertificate {
    /// Loads `chain_file` and `key_file`. If these paths are empty, loads the process's certificate from
    /// `identity_dir`.
    ///
    /// # Errors
    /// A file is unreadable or malformed, or the key does not match the certificate.
    pub fn load(identity_dir: &Path, chain_file: &Path, key_file: &Path) -> Result<Self, String> {
        let (chain_file, key_file) = if key_file.as_os_str().is_empty() {
            (identity_dir.join("node.pem"), identity_dir.join("node.key"))
        } else {
            (chain_file.to_owned(), key_file.to_owned())
        };
        let (config, expires) = server_config(&chain_file, &key_file)?;
        Ok(Self { config: Reloadable::new(config), expires, chain_file, key_file })
    }

    /// The TLS configuration, which [`PublicCertificate::follow`] keeps current.
    pub fn config(&self) -> Reloadable {
        self.config.clone()
    }

    /// Reloads the files whenever they change. Keeps the current certificate if the new files are unusable. Reports
    /// its expiry in `registry`.
    pub async fn follow(self, clock: &Clock, registry: &Registry, failed: impl Fn()) {
        let expiry = Arc::new(Mutex::new(self.expires));
        let shown = Arc::clone(&expiry);
        let read = move |metrics: &PublicCertificateMetrics| {
            if let Some(expires) = *shown.lock() {
                metrics.expires.set([], expires.as_millis() as f64 / 1000.0);
            }
        };
        if let Err(error) = PublicCertificateMetrics::read_with(registry, &[], read) {
            tracing::warn!(%error, "cannot report the expiry of the certificate for clients");
        }
        let mut seen = None;
        loop {
            let content = Some([&self.chain_file, &self.key_file].map(|file| std::fs::read(file).ok()));
            if content != seen {
                seen = content;
                match server_config(&self.chain_file, &self.key_file) {
                    Ok((config, expires)) => {
                        self.config.replace(config);
                        *expiry.lock() = expires;
                    }
                    Err(error) => {
                        failed();
                        tracing::warn!(error, "cannot reload the certificate for clients; keeping the current one");
                    }
                }
            }
            clock.sleep(RELOAD_PERIOD).await;
        }
    }
}

/// Also returns the expiry of the certificate.
fn server_config(chain_file: &Path, key_file: &Path) -> Result<(ServerConfig, Option<WallTime>), String> {
    let chain: Vec<CertificateDer> = read_pem(chain_file, "certificate")?;
    // Try each key, because the file holds both the old and the new key during a key replacement.
    let config = read_pem::<PrivateKeyDer>(key_file, "unencrypted private key")?.into_iter().find_map(|key| {
        let builder = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions().ok()?;
        builder.with_no_client_auth().with_single_cert(chain.clone(), key).ok()
    });
    let config = config.ok_or_else(|| format!("{} is not the key of {}", key_file.display(), chain_file.display()))?;
    Ok((config, chain.first().and_then(expiry_of)))
}

fn read_pem<T: PemObject>(file: &Path, kind: &str) -> Result<Vec<T>, String> {
    let text = common::text::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
    let objects: Result<Vec<T>, _> = T::pem_slice_iter(text.as_bytes()).collect();
    objects.ok().filter(|all| !all.is_empty()).ok_or_else(|| format!("{} contains no PEM {kind}", file.display()))
}
