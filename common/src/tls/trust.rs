//! Selects the installation's own CAs from a file of certificates.
//!
//! Invariant (P9): the issuers of our CA are not trusted. If a company CA has signed ours, tools such as cert-manager
//! store the whole chain in one file. Trusting that whole chain would let anyone with a certificate from the company CA
//! claim a role.
//!
//! Trusting only the first certificate would break CA rotation, during which the file holds two of our own CAs.

use rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;

use super::certificate::{key_of, parse};

/// Returns the certificates in `all` that did not issue any other certificate in `all`. Keeps their order.
///
/// The exception is a rotation, in which the old CA cross-signs the new one and stays trusted. The new CA is then the
/// first certificate, and is self-signed.
pub fn own_authorities(all: &[CertificateDer<'static>]) -> Vec<CertificateDer<'static>> {
    let successor = all.first().filter(|first| all.len() > 1 && is_signed_by(first, first)).and_then(key_of);
    let issued: Vec<_> = all.iter().filter(|one| successor.is_none() || key_of(one) != successor).collect();
    all.iter().filter(|one| !issued.iter().any(|other| is_issuer_of(one, other))).cloned().collect()
}

/// Whether `issuer` issued `certificate`, judged by either the issuer name or the signature. Both tests are needed. The
/// signature test misses an issuer whose algorithm we cannot verify. The name test cannot tell apart the CAs that
/// `dbfs cert` creates, because they all have the same name.
fn is_issuer_of(issuer: &CertificateDer<'_>, certificate: &CertificateDer<'_>) -> bool {
    if key_of(issuer) == key_of(certificate) {
        return false;
    }
    let is_named = parse(issuer).zip(parse(certificate)).is_some_and(|(issuer, certificate)| {
        let named = certificate.issuer().as_raw();
        named == issuer.subject().as_raw() && named != certificate.subject().as_raw()
    });
    is_named || is_signed_by(certificate, issuer)
}

fn is_signed_by(certificate: &CertificateDer<'_>, issuer: &CertificateDer<'_>) -> bool {
    let (Some(certificate), Ok(issuer)) = (parse(certificate), EndEntityCert::try_from(issuer)) else {
        return false;
    };
    let message: &[u8] = certificate.tbs_certificate.as_ref();
    let signature: &[u8] = &certificate.signature_value.data;
    let mut algorithms = webpki::ALL_VERIFICATION_ALGS.iter();
    algorithms.any(|algorithm| issuer.verify_signature(*algorithm, message, signature).is_ok())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

    use super::super::certificate::{parse_certificates, read_text, write_file};
    use super::super::{Authority, Identity, Role, to_pem};
    use super::*;

    struct Ca {
        certificate: CertificateDer<'static>,
        issuer: Issuer<'static, KeyPair>,
    }

    fn ca(name: &str, parent: Option<&Ca>) -> Ca {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let certificate = match parent {
            Some(parent) => params.signed_by(&key, &parent.issuer),
            None => params.self_signed(&key),
        };
        Ca { certificate: certificate.unwrap().der().clone(), issuer: Issuer::new(params, key) }
    }

    fn file(all: &[&Ca]) -> Vec<CertificateDer<'static>> {
        all.iter().map(|one| one.certificate.clone()).collect()
    }

    #[test]
    fn issuers_of_our_authority_are_not_trusted() {
        let root = ca("root", None);
        let company = ca("company", Some(&root));
        let (ours, next, alone) = (ca("dbfs", Some(&company)), ca("dbfs", Some(&company)), ca("dbfs", None));
        let namesake = ca("company", Some(&company));
        let cases: [(&[&Ca], &[&Ca]); 7] = [
            (&[&ours], &[&ours]),
            (&[&ours, &company], &[&ours]),
            (&[&ours, &company, &root], &[&ours]),
            (&[&root, &company, &ours], &[&ours]),
            (&[&namesake, &company], &[&namesake]),
            (&[&ours, &company, &next, &company], &[&ours, &next]),
            (&[&alone, &ours, &company], &[&alone, &ours]),
        ];
        for (at, (given, trusted)) in cases.into_iter().enumerate() {
            assert_eq!(own_authorities(&file(given)), file(trusted), "case {at}");
        }
    }

    #[test]
    fn intermediate_authority_issues_and_rotates_without_trusting_its_issuer() {
        let company = ca("company", None);
        let ours = ca("dbfs", Some(&company));
        let directory = tempfile::tempdir().unwrap();
        let (place, own) = (directory.path(), directory.path().join("own"));
        let chain = to_pem(&ours.certificate) + &to_pem(&company.certificate);
        write_file(&place.join("ca.pem"), chain.as_bytes(), 0o644).unwrap();
        write_file(&place.join("ca.key"), ours.issuer.key().serialize_pem().as_bytes(), 0o600).unwrap();
        let authority = Authority::open(place).unwrap();
        authority.issue(&Role::Supernode, &[], &own).unwrap();
        assert_eq!(read_text(&own.join("ca.pem")).unwrap(), to_pem(&ours.certificate));
        // An identity trusts only our CA, even if its `ca.pem` holds the whole chain.
        write_file(&own.join("ca.pem"), chain.as_bytes(), 0o644).unwrap();
        assert_eq!(Identity::load(&own).unwrap().roots.len(), 1);

        let trusted = |authority: &Authority| {
            own_authorities(&parse_certificates(Path::new("ca.pem"), authority.certificate_pem()).unwrap())
        };
        let prepared = authority.add_successor().unwrap();
        assert_eq!(trusted(&prepared).len(), 2);
        let switched = trusted(&prepared.switch_to_successor().unwrap());
        assert_eq!((switched.len(), switched.last()), (3, Some(&ours.certificate)));
    }
}
