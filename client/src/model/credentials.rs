//! The credentials with which a program logs in.

use std::fmt;

/// The id and the secret of an access key. `Debug` omits the secret.
#[derive(Clone)]
pub struct KeyCredentials {
    id: String,
    secret: String,
}

impl KeyCredentials {
    /// Does not validate the values; the servers do that at login.
    pub fn new(id: impl Into<String>, secret: impl Into<String>) -> Self {
        Self { id: id.into(), secret: secret.into() }
    }

    /// The public id of the key.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The secret. Keep it out of logs and command lines.
    pub fn secret(&self) -> &str {
        &self.secret
    }
}

impl fmt::Debug for KeyCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyCredentials").field("id", &self.id).finish_non_exhaustive()
    }
}
