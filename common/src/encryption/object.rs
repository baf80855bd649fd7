//! Authenticated encryption for data that is written once and stored elsewhere, such as the files of a backup.
//!
//! An object is a random salt followed by frames. Each frame is sealed with AES-256-GCM and can be opened on its own,
//! so ranges can be read. Every frame but the last holds [`FRAME_BYTES`] of content. The last frame always holds less,
//! possibly nothing, so an object that ends with a full frame must have been truncated.
//!
//! Invariant: no nonce is used twice with one key. The key is derived from the salt, which is new for every
//! [`Sealer`], and the nonce is the index of the frame.
//!
//! The salt has 32 bytes. Each frame is sealed under the object key (`data_key.rs`), and is followed by its tag (16
//! bytes). The nonce is the frame's index (8 bytes, little endian) and 4 zero bytes.

use std::io::{self, Read};

use aws_lc_rs::aead::{Aad, LessSafeKey, NONCE_LEN, Nonce};

use super::data_key::{DataKey, TAG_BYTES, gcm_key};
use super::master_keys::derive;
use crate::random::Random;

/// The length of the salt at the start of an object.
pub const SALT_BYTES: usize = 32;
/// The plaintext length of a full frame.
pub const FRAME_BYTES: usize = crate::units::BLOCK_BYTES;
/// The stored length of a full frame.
pub const SEALED_FRAME_BYTES: usize = FRAME_BYTES + TAG_BYTES;

fn object_key(key: &DataKey, name: &str, salt: &[u8; SALT_BYTES]) -> LessSafeKey {
    gcm_key(&derive(&key.0, salt, &[b"dbfs object 1", name.as_bytes()]))
}

fn nonce(index: u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[..8].copy_from_slice(&index.to_le_bytes());
    Nonce::assume_unique_for_key(nonce)
}

/// Encrypts one object. The object is the concatenation of the results of all calls.
pub struct Sealer {
    key: LessSafeKey,
    /// The salt. Empty once it has been returned as the first bytes of the object.
    salt: Vec<u8>,
    /// The content of the incomplete frame.
    frame: Vec<u8>,
    index: u64,
}

impl Sealer {
    /// Begins an object that can be decrypted only with the same `name`.
    pub fn new(key: &DataKey, name: &str) -> Self {
        let salt = Random::system().bytes();
        let frame = Vec::with_capacity(SEALED_FRAME_BYTES);
        Self { key: object_key(key, name, &salt), salt: salt.to_vec(), frame, index: 0 }
    }

    /// Adds `content`, and returns the next bytes of the object.
    pub fn push(&mut self, mut content: &[u8]) -> Vec<u8> {
        let mut sealed = std::mem::take(&mut self.salt);
        while let Some((head, rest)) = content.split_at_checked(FRAME_BYTES - self.frame.len()) {
            self.frame.extend_from_slice(head);
            self.seal_frame(&mut sealed);
            content = rest;
        }
        self.frame.extend_from_slice(content);
        sealed
    }

    /// Returns the last bytes of the object.
    pub fn finish(mut self) -> Vec<u8> {
        let mut sealed = std::mem::take(&mut self.salt);
        self.seal_frame(&mut sealed);
        sealed
    }

    fn seal_frame(&mut self, sealed: &mut Vec<u8>) {
        let outcome = self.key.seal_in_place_append_tag(nonce(self.index), Aad::empty(), &mut self.frame);
        outcome.expect("a frame is shorter than the limit of AES-GCM");
        sealed.append(&mut self.frame);
        self.index += 1;
    }
}

/// Decrypts the frames of one object.
pub struct Opener(LessSafeKey);

impl Opener {
    /// `salt` is the start of the object.
    pub fn new(key: &DataKey, name: &str, salt: &[u8; SALT_BYTES]) -> Self {
        Self(object_key(key, name, salt))
    }

    /// Decrypts frame `index` in place, and returns its content. The frame starts at
    /// `SALT_BYTES + index * SEALED_FRAME_BYTES`.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] if the frame is damaged, incomplete, or from another position or object.
    pub fn open_frame<'a>(&self, index: u64, frame: &'a mut [u8]) -> io::Result<&'a mut [u8]> {
        let opened = self.0.open_in_place(nonce(index), Aad::empty(), frame);
        opened.map_err(|_| io::Error::new(io::ErrorKind::InvalidData, format!("frame {index} fails authentication")))
    }
}

/// Decrypts the whole object `input`, and passes the content of each frame to `consume`.
///
/// # Errors
/// Those of `input`, `consume` and [`Opener::open_frame`].
pub fn open(
    key: &DataKey,
    name: &str,
    mut input: impl Read,
    mut consume: impl FnMut(&mut [u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut salt = [0; SALT_BYTES];
    input.read_exact(&mut salt)?;
    let (opener, mut frame) = (Opener::new(key, name, &salt), Vec::with_capacity(SEALED_FRAME_BYTES));
    for index in 0.. {
        frame.clear();
        let length = input.by_ref().take(SEALED_FRAME_BYTES as u64).read_to_end(&mut frame)?;
        consume(opener.open_frame(index, &mut frame)?)?;
        if length < SEALED_FRAME_BYTES {
            break;
        }
    }
    Ok(())
}
