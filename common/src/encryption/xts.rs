//! XTS-AES-256 (IEEE 1619) from AWS-LC. aws-lc-rs has no safe interface to this mode, so this file calls the C library
//! that aws-lc-rs links. Callers see safe functions only.
#![allow(unsafe_code, reason = "four calls into AWS-LC, audited in this file alone")]

use std::ffi::c_int;
use std::ptr::{self, NonNull};

use aws_lc_sys::{
    EVP_CIPHER_CTX, EVP_CIPHER_CTX_free, EVP_CIPHER_CTX_new, EVP_Cipher, EVP_CipherInit_ex, EVP_aes_256_xts,
};

/// Two AES-256 keys.
pub(super) const KEY_BYTES: usize = 64;
/// The length of an AES block, which is also the minimum length of a data unit.
pub(super) const BLOCK_BYTES: usize = 16;
/// The maximum length of a data unit.
const UNIT_BYTES_MAX: usize = BLOCK_BYTES << 20;

#[derive(Clone, Copy)]
pub(super) enum Direction {
    Decrypt = 0,
    Encrypt = 1,
}

/// An expanded key for one direction. Dropping it erases the key.
pub(super) struct Context {
    raw: NonNull<EVP_CIPHER_CTX>,
    direction: c_int,
}

impl Context {
    pub(super) fn new(key: &[u8; KEY_BYTES], direction: Direction) -> Self {
        aws_lc_rs::init();
        // SAFETY: the function has no preconditions.
        let raw = NonNull::new(unsafe { EVP_CIPHER_CTX_new() }).expect("there is memory for a cipher context");
        let context = Self { raw, direction: direction as c_int };
        // SAFETY: the context is valid, and `key` has the length that the cipher requires. The library copies the key.
        let code = unsafe {
            let (cipher, engine) = (EVP_aes_256_xts(), ptr::null_mut());
            EVP_CipherInit_ex(raw.as_ptr(), cipher, engine, key.as_ptr(), ptr::null(), context.direction)
        };
        assert_eq!(code, 1, "the halves of a derived key differ");
        context
    }

    /// Encrypts or decrypts one data unit in place.
    pub(super) fn apply(&mut self, tweak: [u8; BLOCK_BYTES], unit: &mut [u8]) {
        let (start, length) = (unit.as_mut_ptr(), unit.len());
        // SAFETY: `unit` is valid for reads and writes of its length.
        unsafe { self.apply_raw(tweak, start, start, length) }
    }

    /// Encrypts or decrypts the data unit `from` into `to`, which has the same length.
    pub(super) fn apply_into(&mut self, tweak: [u8; BLOCK_BYTES], from: &[u8], to: &mut [u8]) {
        assert_eq!(from.len(), to.len(), "XTS preserves the length");
        // SAFETY: both slices have this length, and a shared and an exclusive borrow cannot overlap.
        unsafe { self.apply_raw(tweak, from.as_ptr(), to.as_mut_ptr(), from.len()) }
    }

    /// Safety: `from` is readable and `to` is writable for `length` bytes. They are equal or do not overlap.
    unsafe fn apply_raw(&mut self, tweak: [u8; BLOCK_BYTES], from: *const u8, to: *mut u8, length: usize) {
        assert!((BLOCK_BYTES..=UNIT_BYTES_MAX).contains(&length), "the data unit has a valid length");
        let raw = self.raw.as_ptr();
        // SAFETY: the context has a cipher and a key, and the null arguments leave both unchanged. The library copies
        // the tweak.
        let is_done = unsafe {
            EVP_CipherInit_ex(raw, ptr::null(), ptr::null_mut(), ptr::null(), tweak.as_ptr(), self.direction) == 1
                && EVP_Cipher(raw, to, from, length) > 0
        };
        assert!(is_done, "XTS accepts every data unit of a valid length");
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        // SAFETY: allocated in `new`, and freed once.
        unsafe { EVP_CIPHER_CTX_free(self.raw.as_ptr()) }
    }
}
