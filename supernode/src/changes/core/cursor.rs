//! A position in a feed, encrypted with the feed's secret.
//!
//! Invariant (P9): two cursors do not reveal how many changes lie between them, or whether any do.

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

/// The position and its authentication tag.
const SEALED_BYTES: usize = 8 + 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    nonce: [u8; NONCE_LEN],
    sealed: [u8; SEALED_BYTES],
}

impl Cursor {
    /// Ignores letter case, and the byte order mark and white space that a file adds.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut bytes = [0; NONCE_LEN + SEALED_BYTES];
        hex::decode_to_slice(text.trim_start_matches('\u{feff}').trim(), &mut bytes).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk()?;
        Some(Self { nonce: *nonce, sealed: sealed.try_into().ok()? })
    }

    pub(crate) fn to_text(self) -> String {
        hex::encode(self.nonce) + &hex::encode(self.sealed)
    }
}

pub(crate) struct CursorKey(LessSafeKey);

impl CursorKey {
    pub(crate) fn new(secret: &[u8; 32]) -> Self {
        Self(LessSafeKey::new(UnboundKey::new(&AES_256_GCM_SIV, secret).expect("the key has 256 bits")))
    }

    /// `nonce` is random.
    pub(crate) fn seal(&self, position: u64, nonce: [u8; NONCE_LEN]) -> Cursor {
        let mut sealed = position.to_be_bytes().to_vec();
        self.0
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut sealed)
            .expect("the message is short");
        Cursor { nonce, sealed: sealed.try_into().expect("the tag has 16 bytes") }
    }

    /// Returns `None` for the cursor of another feed or timeline.
    pub(crate) fn open(&self, mut cursor: Cursor) -> Option<u64> {
        let nonce = Nonce::assume_unique_for_key(cursor.nonce);
        let position = self.0.open_in_place(nonce, Aad::empty(), &mut cursor.sealed).ok()?;
        Some(u64::from_be_bytes(*position.first_chunk()?))
    }
}
