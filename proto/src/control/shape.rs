//! Computes the decoded size of a request without decoding it. The encoded size does not predict the decoded size,
//! because two bytes on the wire can become a list element of 120 bytes.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// A list that grows one element at a time can have twice the capacity that it needs.
const LIST_GROWTH: usize = 2;

/// The memory layout of a message type: its fixed size, and the fields that contain lists.
struct Shape {
    /// The size of the decoded message without its lists.
    bytes: usize,
    /// By field number.
    fields: &'static [(u32, Field)],
}

enum Field {
    /// A message that is stored inline in its parent.
    Message(Shape),
    Messages(Shape),
    /// Repeated numbers, packed or not.
    Numbers,
    /// Repeated strings, bytes or map entries. Holds the size of each element without its content.
    Values(usize),
}

include!(concat!(env!("CARGO_MANIFEST_DIR"), "/src/generated/request_shapes.rs"));

/// The memory that the decoded `message` needs in addition to its encoded bytes; `None` if `message` is malformed.
/// `path` is the gRPC path of the call. Returns 0 for an unknown path.
pub fn decoded_bytes(path: &str, message: &[u8]) -> Option<usize> {
    shape_of(path).map_or(Some(0), |shape| shape.decoded_bytes(message))
}

/// Whether a request at `path` is one message and not a stream.
pub fn is_single(path: &str) -> bool {
    shape_of(path).is_some()
}

impl Shape {
    fn decoded_bytes(&self, mut message: &[u8]) -> Option<usize> {
        let mut bytes = self.bytes;
        while !message.is_empty() {
            let (number, wire_type) = decode_key(&mut message).ok()?;
            let mut content: &[u8] = &[];
            if wire_type == WireType::LengthDelimited {
                let length = usize::try_from(decode_varint(&mut message).ok()?).ok()?;
                (content, message) = message.split_at_checked(length)?;
            } else {
                skip_field(wire_type, number, &mut message, DecodeContext::default()).ok()?;
            }
            let Some((_, field)) = self.fields.iter().find(|(known, _)| *known == number) else { continue };
            // Reject an unexpected wire type. prost decodes a map entry regardless of its wire type, so it would see
            // fields that this function does not count.
            if wire_type != WireType::LengthDelimited && !matches!(field, Field::Numbers) {
                return None;
            }
            let taken = match field {
                Field::Message(shape) => shape.decoded_bytes(content)?,
                Field::Messages(shape) => shape.decoded_bytes(content)?.saturating_mul(LIST_GROWTH),
                Field::Numbers => count_numbers(content).saturating_mul(LIST_GROWTH * size_of::<u64>()),
                Field::Values(size) => LIST_GROWTH * size,
            };
            bytes = bytes.saturating_add(taken);
        }
        Some(bytes)
    }
}

/// An upper bound on the 8-byte words that the `packed` numbers decode to. A varint ends with its only byte below 0x80,
/// and fixed-size numbers keep their size. An unpacked number has no content.
fn count_numbers(packed: &[u8]) -> usize {
    let varints = packed.iter().filter(|byte| **byte < 0x80).count();
    varints.max(packed.len().div_ceil(size_of::<u64>())).max(1)
}

/// Like [`decoded_bytes`] for a known `path`, which it looks up only once.
#[cfg(test)]
pub(crate) fn predictor(path: &str) -> impl Fn(&[u8]) -> Option<usize> + use<> {
    let shape = shape_of(path).unwrap();
    |message| shape.decoded_bytes(message)
}

/// An encoded request for `path` with `count` elements in each of its lists.
#[cfg(test)]
pub(crate) fn example(path: &str, count: usize) -> Vec<u8> {
    shape_of(path).map(|shape| shape.example(count)).unwrap_or_default()
}

#[cfg(test)]
impl Shape {
    fn example(&self, count: usize) -> Vec<u8> {
        let mut message = Vec::new();
        for (number, field) in self.fields {
            let (count, content) = match field {
                Field::Message(shape) => (1, shape.example(count)),
                Field::Messages(shape) => (count, shape.example(count)),
                Field::Numbers => (1, vec![1; count]),
                Field::Values(_) => (count, Vec::new()),
            };
            for _ in 0..count {
                prost::encoding::encode_key(*number, WireType::LengthDelimited, &mut message);
                prost::encoding::encode_varint(content.len() as u64, &mut message);
                message.extend(&content);
            }
        }
        message
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::files::v1::{ChunkReceipt, ChunkRequest, PlanChunksRequest, ReceiptCopy, SealRequest};

    #[test]
    fn decoded_size_includes_the_elements_of_repeated_fields() {
        let seal = "/dbfs.files.v1.Files/Seal";
        let size = |request: &SealRequest| decoded_bytes(seal, &request.encode_to_vec()).unwrap();
        let empty = SealRequest { receipts: vec![ChunkReceipt::default(); 1000], ..SealRequest::default() };
        assert!(size(&empty) >= 1000 * size_of::<ChunkReceipt>());
        let copies = ChunkReceipt { copies: vec![ReceiptCopy::default(); 1000], ..ChunkReceipt::default() };
        let nested = SealRequest { receipts: vec![copies], ..SealRequest::default() };
        assert!(size(&nested) >= 1000 * size_of::<ReceiptCopy>());
        let without = SealRequest { ticket: vec![0; 9999].into(), ..SealRequest::default() };
        assert!(size(&without) < 1000, "bytes are not copied");
        let avoided = ChunkRequest { avoid_nodes: vec![1; 1000], ..ChunkRequest::default() };
        let plan = PlanChunksRequest { chunks: vec![avoided], ..PlanChunksRequest::default() };
        assert!(decoded_bytes("/dbfs.files.v1.Files/PlanChunks", &plan.encode_to_vec()).unwrap() >= 8000);
    }

    #[test]
    fn malformed_message_is_refused_and_streams_have_no_shape() {
        assert_eq!(decoded_bytes("/dbfs.files.v1.Files/Seal", &[0x1a, 9, 0]), None);
        // This map entry claims to be an 8-byte number. Skipping those 8 bytes would leave later entries uncounted.
        let hidden = [0x31, 0, 0x32, 0, 0x32, 0, 0x32, 0, 0];
        assert_eq!(decoded_bytes("/dbfs.names.v1.Names/OpenUpload", &hidden), None);
        assert!(is_single("/dbfs.names.v1.Names/Hello") && !is_single("/dbfs.raft.v1.Raft/Append"));
    }
}
