//! Reads and writes private keys, and maintains an identity whose certificate is issued on another machine.

use std::path::Path;

use rcgen::{KeyPair, PublicKeyData};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;

use super::certificate::{Error, digest_of_key, key_of, parse_certificates, read_text, write_file};
use crate::disk::ownership::{create_inheriting, is_shared_by_root};
use crate::disk::{create_directories, parent};
use crate::ids::Digest;

/// Returns the public key of the identity in `directory`, as a DER-encoded SubjectPublicKeyInfo. Creates the directory
/// and `node.key` if they are missing.
///
/// # Errors
/// The file cannot be read or written, or holds no key.
pub fn ensure_key(directory: &Path) -> Result<Vec<u8>, Error> {
    Ok(prepare_key(directory, false)?.subject_public_key_info())
}

/// Writes `ca.pem` and, if there is a chain, `node.pem` to `directory`. Unchanged files are not written.
///
/// # Errors
/// A text holds no certificate, the chain is for another key than `node.key`, or a file cannot be written.
pub fn install_certificate(directory: &Path, ca_pem: &str, chain_pem: Option<&str>) -> Result<(), Error> {
    let ca_path = directory.join("ca.pem");
    parse_certificates(&ca_path, ca_pem)?;
    let Some(chain_pem) = chain_pem else { return write_changed(&ca_path, ca_pem) };
    let certificate = directory.join("node.pem");
    let key = directory.join("node.key");
    let certified = parse_certificates(&certificate, chain_pem)?.first().and_then(key_of);
    if !read_keys(&key)?.iter().any(|key| Some(key_pair_digest(key)) == certified) {
        return Err(Error::OtherKey { key, certificate });
    }
    write_changed(&ca_path, ca_pem)?;
    write_changed(&certificate, chain_pem)
}

fn write_changed(path: &Path, pem: &str) -> Result<(), Error> {
    if read_text(path).is_ok_and(|there| there.trim_end() == pem.trim_end()) {
        return Ok(());
    }
    write_file(path, pem.as_bytes(), 0o644)
}

/// Returns the key for the next certificate of the identity in `directory`. A new key is stored beside the old one.
pub(super) fn prepare_key(directory: &Path, new_key: bool) -> Result<KeyPair, Error> {
    let path = directory.join("node.key");
    let mut keys = if path.exists() { read_keys(&path)? } else { Vec::new() };
    create_private(directory)?;
    // Two keys mean that a replacement was interrupted: continue with the new key.
    if keys.is_empty() || (new_key && keys.len() == 1) {
        keys.push(KeyPair::generate()?);
        write_keys(&path, &keys)?;
    }
    keys.pop().ok_or(Error::Pem { path, what: "private key" })
}

pub(super) fn create_private(directory: &Path) -> Result<(), Error> {
    create_inheriting(directory, || create_directories(directory, 0o700))
        .map_err(|source| Error::File { path: directory.to_owned(), source })
}

/// The digest of the public key of `key`, equal to [`key_of`] for a matching certificate.
pub(super) fn key_pair_digest(key: &KeyPair) -> Digest {
    digest_of_key(&key.subject_public_key_info())
}

pub(super) fn read_keys(path: &Path) -> Result<Vec<KeyPair>, Error> {
    parse_keys(path, &read_text(path)?)
}

pub(super) fn parse_keys(path: &Path, text: &str) -> Result<Vec<KeyPair>, Error> {
    let unusable = || Error::Pem { path: path.to_owned(), what: "private key" };
    let read =
        |key: Result<PrivateKeyDer<'_>, _>| KeyPair::try_from(&key.map_err(|_| unusable())?).map_err(|_| unusable());
    let keys: Vec<_> = PrivateKeyDer::pem_slice_iter(text.as_bytes()).map(read).collect::<Result<_, _>>()?;
    if keys.is_empty() { Err(unusable()) } else { Ok(keys) }
}

pub(super) fn write_keys(path: &Path, keys: &[KeyPair]) -> Result<(), Error> {
    let text: String = keys.iter().map(KeyPair::serialize_pem).collect();
    // A server that reads its identity files through a Unix group needs group access to its key too. The CA's key is
    // never shared.
    let is_shared = path.ends_with("node.key") && is_shared_by_root(parent(path));
    write_file(path, text.as_bytes(), if is_shared { 0o640 } else { 0o600 })
}

/// The public half of a key from [`ensure_key`]: an uncompressed point on the curve P-256.
pub(super) struct PublicKey<'a>(&'a [u8; 65]);

impl<'a> PublicKey<'a> {
    /// Parses a DER-encoded SubjectPublicKeyInfo. DER has one encoding per value, so encoding it again checks it.
    pub(super) fn parse(info: &'a [u8]) -> Result<Self, Error> {
        let key = info.last_chunk().map(Self).filter(|key| key.subject_public_key_info() == info);
        key.ok_or_else(|| Error::Pem { path: "the certificate request".into(), what: "ECDSA P-256 public key" })
    }
}

impl PublicKeyData for PublicKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
        &rcgen::PKCS_ECDSA_P256_SHA256
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::super::certificate::parse;
    use super::super::{Authority, CertificateContent, Identity, Role, certificate_in};
    use super::*;

    #[test]
    fn authority_in_memory_certifies_a_key_that_it_never_sees() {
        let directory = tempfile::tempdir().unwrap();
        let stored = Authority::open_or_create(directory.path()).unwrap();
        let windows = |text: &str| format!("\u{feff}{}", text.trim_end().replace('\n', "\r\n"));
        let authority = Authority::from_pem(&windows(stored.certificate_pem()), &windows(&stored.keys_pem())).unwrap();
        let ca_pem = authority.certificate_pem();
        assert_eq!(ca_pem, stored.certificate_pem());

        let own = directory.path().join("own");
        let key = ensure_key(&own).unwrap();
        assert_eq!(ensure_key(&own).unwrap(), key);
        let content = CertificateContent::new(Role::Gateway, &["files.example.org".to_owned()]);
        let chain = authority.sign(&content, &key).unwrap();
        install_certificate(&own, ca_pem, Some(&chain)).unwrap();
        assert_eq!(Identity::load(&own).unwrap().public_key(), digest_of_key(&key));
        assert!(stored.has_issued(&own).unwrap());
        assert!(authority.sign(&content, &key[1..]).is_err());

        let inodes = || ["ca.pem", "node.pem"].map(|name| own.join(name).metadata().unwrap().ino());
        let before = inodes();
        install_certificate(&own, ca_pem, Some(&chain)).unwrap();
        let foreign = authority.sign(&content, &ensure_key(&directory.path().join("other")).unwrap()).unwrap();
        assert!(matches!(install_certificate(&own, ca_pem, Some(&foreign)), Err(Error::OtherKey { .. })));
        assert!(matches!(install_certificate(&own, "", None), Err(Error::Pem { .. })));
        assert_eq!(inodes(), before);
    }

    #[test]
    fn each_certificate_has_its_own_serial_and_an_authority_key_identifier() {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::open_or_create(directory.path()).unwrap();
        let own = directory.path().join("own");
        let [first, second] = [(); 2].map(|()| {
            authority.issue(&Role::Gateway, &[], &own).unwrap();
            certificate_in(&own).unwrap()
        });
        let first = parse(&first).unwrap();
        assert_ne!(first.raw_serial(), parse(&second).unwrap().raw_serial());
        assert!(first.extensions().iter().any(|extension| extension.oid.to_id_string() == "2.5.29.35"));
    }
}
