//! Rows with the name of an access key, and with the id and secret that an administrator chose for it.
//!
//! A chosen id is an alias: tokens, tickets and revocations still use the key's [`AccessKeyId`].

use raft_server::row::{self, Column, sql};
use rusqlite::types::ToSqlOutput;
use rusqlite::{Connection, Row};
use zeroize::Zeroizing;

use crate::core::key_id::AccessKeyId;
use crate::model::access::access_key::AccessKey;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::CHOSEN_KEYS);

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct KeyDetails in key_details {
        pub(crate) id: AccessKeyId = key_id,
        pub(crate) name: String,
        pub(crate) chosen_id: Option<String>,
        /// Empty without a chosen id.
        pub(crate) chosen_secret: SecretText,
    }
}

impl KeyDetails {
    /// The id that clients use.
    pub(crate) fn shown_id(&self) -> String {
        self.chosen_id.clone().unwrap_or_else(|| self.id.to_string())
    }

    /// The secret that clients use with `key`.
    pub(crate) fn secret(&self, key: &AccessKey) -> SecretText {
        if self.chosen_id.is_some() { self.chosen_secret.clone() } else { SecretText::new(hex::encode(&key.secret.0)) }
    }
}

/// A secret as clients write it: erased from memory when dropped, and never printed.
#[derive(Clone, Default)]
pub(crate) struct SecretText(Zeroizing<String>);

impl SecretText {
    pub(crate) fn new(text: String) -> Self {
        Self(Zeroizing::new(text))
    }

    pub(crate) fn expose(&self) -> &str {
        &self.0
    }

    /// Compares in constant time.
    pub(crate) fn matches(&self, text: &str) -> bool {
        blake3::hash(self.0.as_bytes()) == blake3::hash(text.as_bytes())
    }
}

impl std::fmt::Debug for SecretText {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret")
    }
}

impl Column for SecretText {
    fn read(row: &Row<'_>, at: usize) -> rusqlite::Result<Self> {
        row.get(at).map(Self::new)
    }

    fn parameter(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        Ok(ToSqlOutput::from(self.expose()))
    }
}

/// Works at every feature level, and for a key that has no row.
pub(crate) fn of_key(tables: &Connection, id: AccessKeyId) -> rusqlite::Result<KeyDetails> {
    let found = TABLES.first(tables, "SELECT * FROM key_details WHERE key_id = ?1", [sql(id)])?;
    Ok(found.unwrap_or(KeyDetails { id, name: String::new(), chosen_id: None, chosen_secret: SecretText::default() }))
}

/// Translates a generated or chosen id, in any letter case. A generated id is not looked up.
pub(crate) fn resolve_id(tables: &Connection, text: &str) -> rusqlite::Result<Option<AccessKeyId>> {
    match AccessKeyId::parse(text) {
        None => row::first(tables, "SELECT key_id FROM key_details WHERE chosen_id = ?1", [text]),
        generated => Ok(generated),
    }
}
