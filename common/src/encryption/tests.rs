//! Tests of the key formats and the ciphers.

use std::path::Path;

use super::object::{self, FRAME_BYTES, SALT_BYTES, SEALED_FRAME_BYTES, Sealer};
use super::{Cipher, DataKey, Domain, Error, MasterKeys, key_file};
use crate::disk::{PAGE_BYTES, SECTOR_BYTES};

const HEX: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";
const OTHER: &str = "ff0102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

fn keys(text: &str) -> MasterKeys {
    MasterKeys::read(text.as_bytes()).unwrap()
}

fn fixed_key() -> DataKey {
    DataKey(keys(HEX).current_secret().clone())
}

#[test]
fn key_text_from_any_editor_is_read_and_invalid_text_is_not_quoted() {
    let base64 = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=\n".to_owned();
    let commented = format!("\u{feff}# current\r\n\r\n  {} # note\r\n", HEX.to_uppercase());
    let utf16 = format!("\u{feff}{HEX}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [base64.into_bytes(), commented.into_bytes(), utf16] {
        assert_eq!(MasterKeys::read(bytes.as_slice()), Ok(keys(HEX)));
    }
    let invalid = [("# none\n".to_owned(), "no key"), (format!("{OTHER}\n{}", &HEX[2..]), "line 2")];
    for (text, reason) in invalid.into_iter().chain([("\0".repeat(32), "not text"), (HEX.repeat(2000), "longer")]) {
        let error = MasterKeys::read(text.as_bytes()).unwrap_err();
        assert!(error.contains(reason) && !error.contains("0a0b"), "{error}");
    }
}

#[test]
fn either_key_file_unlocks_and_a_wrong_master_key_is_not_damage() {
    let (old, rotated) = (keys(HEX), keys(&format!("{OTHER}\n{HEX}")));
    let key = DataKey::generate();
    let intact = key_file::encode(&key, &old);
    let unlock = |copies: [&[u8]; 2], keys: Option<&MasterKeys>| {
        let unlocked = key_file::unlock(Path::new("d"), &copies.map(|copy| Ok(copy.to_vec())), keys)?.unwrap();
        assert_eq!(unlocked.key.0, key.0);
        Ok(unlocked.is_current)
    };
    assert_eq!(unlock([&intact, &intact], Some(&old)), Ok(true));
    assert_eq!(unlock([&intact, &intact], Some(&rotated)), Ok(false));
    for at in 0..intact.trim_ascii_end().len() {
        let mut damaged = intact.clone();
        damaged[at] ^= 1;
        assert_eq!(unlock([&damaged, &intact], Some(&old)), Ok(false), "byte {at}");
        assert!(matches!(unlock([&damaged, &damaged], Some(&old)), Err(Error::DataKey { .. })), "byte {at}");
        assert!(matches!(unlock([&damaged, &intact], Some(&keys(OTHER))), Err(Error::Wrong { .. })), "byte {at}");
        assert!(matches!(unlock([&damaged, &intact], None), Err(Error::Missing { .. })), "byte {at}");
    }
}

#[test]
fn torn_page_decrypts_to_old_new_and_unwritten_sectors() {
    let (cipher, domain) = (Cipher::new(&DataKey::generate()), Domain::new(1));
    let [mut torn, mut new] = [[1; PAGE_BYTES], [2; PAGE_BYTES]];
    cipher.encrypt(domain, 8192, &mut torn);
    cipher.encrypt(domain, 8192, &mut new);
    torn[..SECTOR_BYTES].copy_from_slice(&new[..SECTOR_BYTES]);
    torn[SECTOR_BYTES..2 * SECTOR_BYTES].fill(0);
    cipher.decrypt(domain, 8192, &mut torn);
    assert_eq!(torn.as_slice(), [2, 0, 1, 1, 1, 1, 1, 1].map(|byte| [byte; SECTOR_BYTES]).concat());
}

/// The expected values come from another implementation of HKDF, XTS and GCM.
#[test]
fn formats_match_known_answers() {
    assert_eq!(keys(HEX).current().to_string(), "8d6bb13c8c0e23a4");
    let mut bytes = [7; PAGE_BYTES + 24];
    Cipher::new(&fixed_key()).encrypt(Domain::new(2), 32, &mut bytes);
    assert_eq!(
        hex::encode(&bytes[PAGE_BYTES - 8..]),
        "2cf3bb14411e94aaedf9497e6309ffbcf877de40d34aebbcf43d555369c480b3"
    );
    let wrapped: super::WrappedKey = "8d6bb13c8c0e23a4-040404040404040404040404-\
        ad15d538a3395b24ded9a15e523ad2f8eadf3ac26f28980f234abcf26ce5b10fde953a0458f50e617c46f206db14d6d5"
        .parse()
        .unwrap();
    let key = wrapped.unwrap_with(Some(&keys(HEX)), Path::new("d")).unwrap();
    let sealed = hex::decode("d63a825bf78e0df5a4383227120f41b74d21a9d91af891").unwrap();
    assert_eq!(open(&key, "name", &[&[9; SALT_BYTES], sealed.as_slice()].concat()), Some(b"content".to_vec()));
}

fn open(key: &DataKey, name: &str, sealed: &[u8]) -> Option<Vec<u8>> {
    let mut content = Vec::new();
    object::open(key, name, sealed, |frame| std::io::Write::write_all(&mut content, frame)).ok().map(|()| content)
}

#[test]
fn object_that_is_altered_truncated_reordered_or_renamed_is_refused() {
    let key = fixed_key();
    let seal = |content: &[u8]| {
        let mut sealer = Sealer::new(&key, "a");
        let sealed: Vec<u8> = content.chunks(50_000).flat_map(|piece| sealer.push(piece)).collect();
        [sealed, sealer.finish()].concat()
    };
    for length in [0, 1, FRAME_BYTES, 2 * FRAME_BYTES + 1] {
        let content = vec![5; length];
        assert_eq!(open(&key, "a", &seal(&content)), Some(content));
    }
    let sealed = seal(&vec![5; 2 * FRAME_BYTES]);
    assert_ne!(sealed[SALT_BYTES..][..16], seal(&[5; 16])[SALT_BYTES..][..16], "the key stream is reused");
    let (mut altered, mut reordered) = (sealed.clone(), sealed.clone());
    altered[100] ^= 1;
    reordered[SALT_BYTES..][..2 * SEALED_FRAME_BYTES].rotate_left(SEALED_FRAME_BYTES);
    for bad in [&altered[..], &reordered, &sealed[..SALT_BYTES + SEALED_FRAME_BYTES]] {
        assert_eq!(open(&key, "a", bad), None);
    }
    assert_eq!(open(&key, "b", &sealed), None);
}
