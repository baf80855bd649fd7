//! The overlay: connecting to the installation through any node, and reading through a node's cache.

use prost::Message;

generated!(pub, "overlay");

/// The first byte of an encoded [`v1::CacheRead`]. It distinguishes the message from a grant, whose first byte is a
/// small format version number.
const CACHE_READ_TAG: u8 = 0xCA;

impl v1::CacheRead {
    /// Encodes the message for the `grant` field of a get.
    pub fn to_grant(&self) -> Vec<u8> {
        [vec![CACHE_READ_TAG], self.encode_to_vec()].concat()
    }

    /// Wraps a sealed grant, so that the node reads the chunk from its tier instead of its disks.
    pub fn tier_grant(sealed: Vec<u8>) -> Vec<u8> {
        Self { tier_grant: sealed.into(), ..Self::default() }.to_grant()
    }

    /// Wraps a sealed grant, so that the node reads the chunk from its fragments.
    pub fn decode_grant(sealed: Vec<u8>) -> Vec<u8> {
        Self { tier_grant: sealed.into(), decode: true, ..Self::default() }.to_grant()
    }

    /// Wraps a sealed grant, so that the node returns the chunk's block checksums.
    pub fn checksums_grant(sealed: Vec<u8>) -> Vec<u8> {
        Self { checksums_grant: sealed.into(), ..Self::default() }.to_grant()
    }

    /// Decodes the `grant` field of a get. Returns `None` if it holds anything else.
    pub fn from_grant(grant: &[u8]) -> Option<Self> {
        Self::decode(grant.strip_prefix(&[CACHE_READ_TAG])?).ok()
    }
}
