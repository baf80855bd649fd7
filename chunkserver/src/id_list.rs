//! Converts lists of attempts or replicas to and from their wire form.

use prost::bytes::Bytes;

/// Encodes ids that are given as byte arrays.
pub(crate) fn encode<const LENGTH: usize>(ids: impl IntoIterator<Item = [u8; LENGTH]>) -> Vec<Bytes> {
    ids.into_iter().map(|id| id.to_vec().into()).collect()
}

/// Decodes ids, skipping malformed ones.
pub(crate) fn decode<Id: for<'a> TryFrom<&'a [u8]>>(wire: &[Bytes]) -> Vec<Id> {
    wire.iter().filter_map(|bytes| Id::try_from(bytes.as_ref()).ok()).collect()
}
