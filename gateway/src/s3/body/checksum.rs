//! Computes S3's checksums, and combines the checksums of parts. Also handles checksum headers and XML fields.

use aws_lc_rs::digest;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use crc_fast::CrcAlgorithm;
use proto::objects::v1::{Checksum, ChecksumAlgorithm as Algorithm, Part};

use crate::s3::call::Call;
use crate::s3::error::{Code, Error, Result};
use crate::s3::xml::write::Writer;

pub(in crate::s3) const HEADER_PREFIX: &str = "x-amz-checksum-";

/// The XML element for each algorithm.
pub(in crate::s3) const ELEMENTS: [(Algorithm, &str); 5] = [
    (Algorithm::Crc32, "ChecksumCRC32"),
    (Algorithm::Crc32c, "ChecksumCRC32C"),
    (Algorithm::Crc64nvme, "ChecksumCRC64NVME"),
    (Algorithm::Sha1, "ChecksumSHA1"),
    (Algorithm::Sha256, "ChecksumSHA256"),
];

pub(in crate::s3) struct Hasher(Algorithm, State);

enum State {
    Crc(Box<crc_fast::Digest>),
    Sha(digest::Context),
}

/// The CRC of `algorithm`, with its length in bytes.
const fn crc(algorithm: Algorithm) -> Option<(CrcAlgorithm, usize)> {
    match algorithm {
        Algorithm::Crc32 => Some((CrcAlgorithm::Crc32IsoHdlc, 4)),
        Algorithm::Crc32c => Some((CrcAlgorithm::Crc32Iscsi, 4)),
        Algorithm::Crc64nvme => Some((CrcAlgorithm::Crc64Nvme, 8)),
        Algorithm::Sha1 | Algorithm::Sha256 | Algorithm::Unspecified => None,
    }
}

fn from_crc(algorithm: Algorithm, value: u64) -> Checksum {
    let skipped = 8 - crc(algorithm).map_or(0, |(_, length)| length);
    let value: Vec<u8> = value.to_be_bytes().into_iter().skip(skipped).collect();
    Checksum { algorithm: algorithm.into(), value: value.into(), composite: false }
}

impl Hasher {
    pub(in crate::s3) fn new(algorithm: Algorithm) -> Self {
        let state = match crc(algorithm) {
            Some((crc, _)) => State::Crc(Box::new(crc_fast::Digest::new(crc))),
            None if algorithm == Algorithm::Sha1 => State::Sha(digest::Context::new(&digest::SHA1_FOR_LEGACY_USE_ONLY)),
            None => State::Sha(digest::Context::new(&digest::SHA256)),
        };
        Self(algorithm, state)
    }

    pub(in crate::s3) fn update(&mut self, bytes: &[u8]) {
        match &mut self.1 {
            State::Crc(state) => state.update(bytes),
            State::Sha(state) => state.update(bytes),
        }
    }

    pub(in crate::s3) fn finish(self) -> Checksum {
        match self.1 {
            State::Crc(state) => from_crc(self.0, state.finalize()),
            State::Sha(state) => {
                Checksum { algorithm: self.0.into(), value: state.finish().as_ref().to_vec().into(), composite: false }
            }
        }
    }
}

/// Whether the checksum of a whole object can be computed from the checksums of its parts.
pub(in crate::s3) const fn is_combinable(algorithm: Algorithm) -> bool {
    crc(algorithm).is_some()
}

/// Computes an object's checksum from the size and checksum of each part. `kind` gives only the algorithm and type.
pub(in crate::s3) fn combine_parts<'a>(kind: &Checksum, parts: impl Iterator<Item = (u64, &'a [u8])>) -> Checksum {
    let Some((crc, _)) = crc(kind.algorithm()).filter(|_| !kind.composite) else {
        let mut hasher = Hasher::new(kind.algorithm());
        parts.for_each(|(_, value)| hasher.update(value));
        return Checksum { composite: true, ..hasher.finish() };
    };
    let number = |value: &[u8]| value.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
    let parts = parts.filter(|(size, _)| *size > 0);
    from_crc(
        kind.algorithm(),
        parts.fold(0, |all, (size, value)| crc_fast::checksum_combine(crc, all, number(value), size)),
    )
}

/// Like [`combine_parts`], for stored parts. `None` if a part has no checksum with the algorithm of `kind`.
pub(in crate::s3) fn of_parts<'a>(kind: &Checksum, parts: impl IntoIterator<Item = &'a Part>) -> Option<Checksum> {
    let values = parts.into_iter().map(|part| {
        let checksum = part.digests.as_ref()?.checksum.as_ref().filter(|it| it.algorithm == kind.algorithm)?;
        Some((part.size, checksum.value.as_ref()))
    });
    let values: Vec<(u64, &[u8])> = values.collect::<Option<_>>()?;
    Some(combine_parts(kind, values.into_iter()))
}

pub(in crate::s3) fn name(algorithm: Algorithm) -> &'static str {
    algorithm.as_str_name().trim_start_matches("CHECKSUM_ALGORITHM_")
}

pub(in crate::s3) fn header_name(algorithm: Algorithm) -> String {
    format!("{HEADER_PREFIX}{}", name(algorithm).to_ascii_lowercase())
}

pub(in crate::s3) fn parse_algorithm(name: &str) -> Result<Algorithm> {
    let known = Algorithm::from_str_name(&format!("CHECKSUM_ALGORITHM_{}", name.to_ascii_uppercase()));
    known
        .filter(|it| *it != Algorithm::Unspecified)
        .ok_or_else(|| Error::unsupported(format_args!("the checksum {name}")))
}

/// Formats an object's checksum as S3 shows it. `parts` is the object's number of parts.
pub(in crate::s3) fn text(checksum: &Checksum, parts: u32) -> String {
    let value = BASE64_STANDARD.encode(&checksum.value);
    if checksum.composite { format!("{value}-{parts}") } else { value }
}

pub(in crate::s3) const fn kind(checksum: &Checksum) -> &'static str {
    if checksum.composite { "COMPOSITE" } else { "FULL_OBJECT" }
}

impl Writer {
    /// Adds the value of a checksum. `parts` is the object's number of parts.
    pub(in crate::s3) fn checksum(&mut self, checksum: Option<&Checksum>, parts: u32) -> &mut Self {
        match ELEMENTS.iter().find(|(algorithm, _)| checksum.map(Checksum::algorithm) == Some(*algorithm)) {
            Some((_, element)) => self.optional(element, checksum.map(|it| text(it, parts))),
            None => self,
        }
    }

    pub(in crate::s3) fn checksum_type(&mut self, checksum: Option<&Checksum>) -> &mut Self {
        self.optional("ChecksumType", checksum.map(kind))
    }

    pub(in crate::s3) fn checksum_algorithm_and_type(&mut self, checksum: Option<&Checksum>) -> &mut Self {
        self.optional("ChecksumAlgorithm", checksum.map(|it| name(it.algorithm()))).checksum_type(checksum)
    }
}

/// The checksum that the request's headers give.
pub(in crate::s3) fn from_headers(call: &Call) -> Result<Option<Checksum>> {
    let names = call.headers.keys().filter_map(|name| name.as_str().strip_prefix(HEADER_PREFIX));
    let mut names = names.filter(|name| !["algorithm", "mode", "type"].contains(name));
    let Some(algorithm) = names.next().map(parse_algorithm).transpose()? else { return Ok(None) };
    if names.next().is_some() {
        return Err(Error::request("a request can have only one checksum header"));
    }
    let text = call.header(&header_name(algorithm)).unwrap_or_default();
    // A composite checksum may be followed by its number of parts.
    let value = BASE64_STANDARD.decode(text.split('-').next().unwrap_or_default()).map_err(|_| mismatch())?;
    Ok(Some(Checksum { algorithm: algorithm.into(), value: value.into(), composite: false }))
}

/// The algorithm of the checksum that the request asks the server to compute.
pub(in crate::s3) fn requested_algorithm(call: &Call) -> Result<Option<Algorithm>> {
    let name = call.header("x-amz-checksum-algorithm").or(call.header("x-amz-sdk-checksum-algorithm"));
    name.map(parse_algorithm).transpose()
}

pub(in crate::s3) fn mismatch() -> Error {
    Error::new(Code::BadDigest, "the content does not match its checksum")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checksum(algorithm: Algorithm, bytes: &[u8]) -> Checksum {
        let mut hasher = Hasher::new(algorithm);
        hasher.update(bytes);
        hasher.finish()
    }

    #[test]
    fn crcs_of_parts_combine_to_the_standard_check_values() {
        let parts: [&[u8]; 3] = [b"1234", b"56789", b""];
        for (algorithm, check) in [
            (Algorithm::Crc32, "cbf43926"),
            (Algorithm::Crc32c, "e3069283"),
            (Algorithm::Crc64nvme, "ae8b14860a799888"),
        ] {
            let (whole, values) =
                (checksum(algorithm, b"123456789"), parts.map(|part| checksum(algorithm, part).value));
            assert_eq!(hex::encode(&whole.value), check);
            let sizes = parts.iter().map(|part| part.len() as u64);
            assert_eq!(combine_parts(&whole, sizes.zip(values.iter().map(AsRef::as_ref))), whole);
        }
    }
}
