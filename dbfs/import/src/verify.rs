//! Compares the digests of the received content with the source's ETag and checksum.

use proto::objects::PARTS_MAX;
use proto::objects::v1::{Attributes, Checksum, Digests};

use super::error::Error;
use super::report::Outcome;

const MD5_DIGITS: usize = 32;

/// The number of parts in an ETag of S3's usual form; 0 for a plain MD5.
pub(super) fn parts_of_etag(etag: &str) -> Option<u32> {
    let (md5, suffix) = etag.split_at_checked(MD5_DIGITS)?;
    match suffix {
        _ if !md5.bytes().all(|byte| byte.is_ascii_hexdigit()) => None,
        "" => Some(0),
        _ => suffix.strip_prefix('-')?.parse().ok().filter(|parts| (1..=PARTS_MAX).contains(parts)),
    }
}

/// The source's statements about the content of a version.
pub(super) struct Evidence<'a> {
    pub(super) etag: &'a str,
    pub(super) checksum: Option<&'a Checksum>,
    /// The ETag need not be an MD5, even if it looks like one.
    pub(super) etag_may_differ: bool,
}

impl Evidence<'_> {
    /// One match suffices, because MinIO keeps outdated checksums. Removes a checksum that the source does not have
    /// from `digests`.
    pub(super) fn verify(&self, digests: &mut Digests, parts: u32) -> Result<Outcome, Error> {
        let checksum_differs = digests.checksum.take_if(|computed| Some(&*computed) != self.checksum).is_some();
        let attributes = Attributes { digests: Some(digests.clone()), parts, ..Attributes::default() };
        let computed = proto::objects::etag(Some(&attributes), &[]);
        if digests.checksum.is_some() || computed.eq_ignore_ascii_case(self.etag) {
            return Ok(Outcome::Copied);
        }
        if checksum_differs {
            return Err(Error::Omitted("its content does not match its checksum".to_owned()));
        }
        match parts_of_etag(self.etag) {
            Some(listed) if listed != parts => Ok(Outcome::Unverified("the source does not reveal its parts")),
            Some(_) if !self.etag_may_differ => {
                Err(Error::Omitted(format!("its content does not match its ETag: {computed} instead of {}", self.etag)))
            }
            _ => Ok(Outcome::Unverified("its ETag is not the MD5 of its content, and it has no checksum")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checksum(value: u8) -> Checksum {
        Checksum { algorithm: 1, value: vec![value; 4].into(), composite: false }
    }

    #[test]
    fn content_is_refused_only_if_evidence_contradicts_it_and_none_confirms_it() {
        let right = "AA".repeat(16);
        let wrong = "bb".repeat(16);
        for (etag, parts, stated, etag_may_differ, expected) in [
            (right.clone(), 0, None, false, "Copied"),
            (format!("{right}-2"), 2, None, true, "Copied"),
            (right, 0, Some(2), false, "Copied"),
            (wrong.clone(), 0, Some(1), false, "Copied"),
            (wrong.clone(), 0, None, false, "match its ETag"),
            (format!("{wrong}-2"), 2, None, false, "match its ETag"),
            (wrong.clone(), 0, Some(2), true, "match its checksum"),
            (format!("{wrong}-2"), 0, None, false, "Unverified"),
            (wrong, 0, None, true, "Unverified"),
            ("0x8D".to_owned(), 0, None, false, "Unverified"),
        ] {
            let mut digests = Digests { md5: vec![0xaa; 16].into(), checksum: stated.map(|_| checksum(1)) };
            let stated = stated.map(checksum);
            let evidence = Evidence { etag: &etag, checksum: stated.as_ref(), etag_may_differ };
            let verdict = format!("{:?}", evidence.verify(&mut digests, parts));
            assert!(verdict.contains(expected), "{etag}: {verdict}");
            assert!(digests.checksum.is_none() || digests.checksum == stated);
        }
    }
}
