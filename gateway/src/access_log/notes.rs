//! The facts about a request that only its handler knows.

use std::sync::Arc;

use parking_lot::Mutex;
use serde::Deserialize;

/// Collects the facts of one request. Without an access log, its methods do nothing.
#[derive(Clone)]
pub(crate) struct Notes(Option<Arc<Mutex<Facts>>>);

#[derive(Default)]
pub(super) struct Facts {
    pub(super) user: Option<String>,
    pub(super) access_key_id: Option<String>,
    pub(super) s3_operation: Option<&'static str>,
    pub(super) path: Option<String>,
    pub(super) error: Option<String>,
}

/// The only fields of a JSON body that are logged.
#[derive(Deserialize)]
struct Subject {
    path: Option<String>,
    from: Option<String>,
}

impl Notes {
    pub(crate) fn new(is_enabled: bool) -> Self {
        Self(is_enabled.then(Arc::default))
    }

    /// The supernodes must have confirmed `name`. The text that a caller sends as a name may be a password.
    pub(crate) fn set_user(&self, name: &str) {
        self.edit(|facts| facts.user = Some(name.to_owned()));
    }

    /// The supernodes must have accepted the key or link `id`. A caller may have swapped the id and the secret.
    pub(crate) fn set_access_key_id(&self, id: &str) {
        self.edit(|facts| facts.access_key_id = Some(id.to_owned()));
    }

    pub(crate) fn set_s3_request(&self, operation: &'static str, bucket: &str, key: &str) {
        self.edit(|facts| {
            facts.s3_operation = Some(operation);
            facts.path = (!bucket.is_empty()).then(|| ["", bucket, key].join("/"));
        });
    }

    pub(crate) fn set_path(&self, path: &str) {
        self.edit(|facts| facts.path = Some(path.to_owned()));
    }

    pub(crate) fn set_path_from_json(&self, body: &[u8]) {
        self.edit(|facts| {
            let named = serde_json::from_slice::<Subject>(body).ok().and_then(|it| it.path.or(it.from));
            facts.path = named.filter(|path| path.starts_with('/'));
        });
    }

    /// Takes only the code, because a message may quote the request.
    pub(crate) fn set_error(&self, code: impl std::fmt::Display) {
        self.edit(|facts| facts.error = Some(code.to_string()));
    }

    pub(super) fn take(&self) -> Facts {
        self.0.as_ref().map(|facts| std::mem::take(&mut *facts.lock())).unwrap_or_default()
    }

    fn edit(&self, change: impl FnOnce(&mut Facts)) {
        if let Some(facts) = &self.0 {
            change(&mut facts.lock());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_path_is_taken_from_a_json_body() {
        for (body, expected) in [
            (r#"{"path": "/a", "password": "secret"}"#, Some("/a")),
            (r#"{"from": "/a", "to": "/b"}"#, Some("/a")),
            (r#"{"user": "ann", "password": "secret"}"#, None),
            (r#"{"path": "https://files.example/s/secret"}"#, None),
            (r#"{"path": {"password": "secret"}}"#, None),
        ] {
            let notes = Notes::new(true);
            notes.set_path_from_json(body.as_bytes());
            assert_eq!(notes.take().path.as_deref(), expected, "{body}");
        }
    }
}
