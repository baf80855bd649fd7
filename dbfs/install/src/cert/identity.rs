//! Issues, finds and checks identity directories for `dbfs cert` and `dbfs node join`.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use cli::context::Context;
use cli::output::failure::{Exit, Failure};
use common::private::check_private;
use common::tls::{Authority, CertificateContent, certificate_in, expected_name, fingerprint};
use proto::error::ErrorCode;
use serde_json::json;
use walkdir::WalkDir;

use crate::local::provision::create_for_server;

#[derive(Clone, Debug, clap::Args)]
pub(super) struct CaDirectory {
    /// The CA's directory
    #[arg(id = "directory", long = "ca-dir", value_name = "DIR", env = "DBFS_CA_DIR")]
    pub(super) path: PathBuf,
}

/// Opens the CA in `directory`. Fails if there is none.
pub(crate) fn open_authority(directory: &Path) -> Result<Authority, Failure> {
    if !directory.join("ca.key").exists() {
        let message = format!("there is no CA in {}", directory.display());
        return Err(Failure::new(Exit::NotFound, ErrorCode::Identity, message)
            .hint("pass the directory that contains ca.key, or create a CA with `dbfs cert init --ca-dir DIR`"));
    }
    Ok(Authority::open_or_create(directory)?)
}

/// Prints the path and the fingerprint of the CA in `directory`.
pub(super) fn print_authority(context: &Context, directory: &Path, authority: &Authority) -> Result<(), Failure> {
    let certificate = directory.join("ca.pem");
    let fingerprint = fingerprint(authority.certificate_pem())?;
    context
        .console
        .answer(&ca_json(&certificate, &fingerprint), || format!("{}\n  {fingerprint}", certificate.display()))
}

pub(super) fn ca_json(certificate: &Path, fingerprint: &str) -> serde_json::Value {
    json!({ "ca": certificate.display().to_string(), "fingerprint": fingerprint })
}

/// Issues an identity from the CA in `ca` and writes it to `to`, readable only by its owner.
pub(crate) fn issue(ca: &Path, content: &CertificateContent, to: &Path) -> Result<(), Failure> {
    let authority = open_authority(ca)?;
    expected_name(&content.role)?;
    create_for_server(to)?;
    check_private(to)?;
    Ok(authority.issue_with(content, false, to)?)
}

/// Reads the certificate of the identity in `directory`.
pub(super) fn read(directory: &Path) -> Result<CertificateContent, Failure> {
    check_private(directory)?;
    let certificate = certificate_in(directory)
        .map_err(|error| Failure::new(Exit::NotFound, ErrorCode::Identity, common::error::chain(&error)))?;
    CertificateContent::read(&certificate).ok_or_else(|| {
        let message = format!("the certificate in {} was not issued by `dbfs cert issue`", directory.display());
        Failure::of(ErrorCode::Identity, message).hint("issue a new one with `dbfs cert issue`")
    })
}

/// Fails unless the identity in `directory` was issued by `authority` or trusts it.
pub(super) fn check_trust(authority: &Authority, directory: &Path) -> Result<(), Failure> {
    if authority.has_issued(directory)? || authority.is_trusted_in(directory)? {
        return Ok(());
    }
    let message = format!("{} does not trust this CA, so the other servers may not either", directory.display());
    Err(Failure::of(ErrorCode::Rotation, message)
        .hint("use the CA that issued the identity, or rotate the CA: see `dbfs cert rotate --help`"))
}

/// Finds all identities in and below `directory`, sorted by name. Tolerates files that a running server removes during
/// the search.
pub(super) fn find_below(directory: &Path) -> Result<Vec<PathBuf>, Failure> {
    let mut found = Vec::new();
    for entry in WalkDir::new(directory).sort_by_file_name() {
        let entry = match entry.map_err(|error| (error.depth(), std::io::Error::from(error))) {
            Ok(entry) => entry,
            Err((1.., error)) if error.kind() == ErrorKind::NotFound => continue,
            Err((_, error)) => return Err(Failure::local("cannot search", directory, &error)),
        };
        if entry.file_name() == "node.pem" {
            found.extend(entry.path().parent().map(Path::to_owned));
        }
    }
    if found.is_empty() {
        let message = format!("no identity found in {}", directory.display());
        return Err(Failure::new(Exit::NotFound, ErrorCode::Identity, message));
    }
    Ok(found)
}
