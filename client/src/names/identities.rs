//! Lists and changes the links between users and people at the identity provider.

use std::collections::BTreeMap;

use proto::access::v1 as wire;
use serde::Serialize;

use crate::error::Error;
use crate::handles::Sso;

/// A person at an identity provider.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
pub struct SsoIdentity {
    /// The provider's URL, without a trailing slash.
    pub issuer: String,
    /// The claim that holds the subject, such as `sub`.
    pub claim: String,
    /// The value of that claim.
    pub subject: String,
}

/// The settings and the users of single sign-on.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct SsoIdentities {
    /// The configured issuer; empty without single sign-on.
    pub issuer: String,
    /// The configured claim that identifies users.
    pub subject_claim: String,
    /// Whether only certain groups or domains may log in.
    pub restricted: bool,
    /// The identities by user name.
    pub users: BTreeMap<String, SsoIdentity>,
    /// The users who have lost their identity, each with the user who got it.
    pub replaced: BTreeMap<String, String>,
    credential_digests: BTreeMap<String, Vec<u8>>,
}

impl SsoIdentities {
    /// Whether `user` has `password_hash`, as after [`crate::handles::Users::import`]. Always false with supernodes
    /// of 0.4.0.
    pub fn has_credential(&self, user: &str, password_hash: &str) -> bool {
        self.credential_digests
            .get(user)
            .is_some_and(|known| known == blake3::hash(password_hash.as_bytes()).as_bytes())
    }
}

impl Sso<'_> {
    /// Admin: reads the settings of single sign-on and the identities of all its users.
    ///
    /// # Errors
    /// `Denied`.
    pub async fn identities(self) -> Result<SsoIdentities, Error> {
        let mut all = SsoIdentities::default();
        let mut page_token = String::new();
        loop {
            let page = self.0.read("list identities", wire::ListIdentitiesRequest { page_token }).await?;
            for wire::Identity { user, issuer, claim, subject } in page.identities {
                all.users.insert(user, SsoIdentity { issuer, claim, subject });
            }
            all.replaced.extend(page.replaced);
            all.credential_digests.extend(page.credential_digests.into_iter().map(|(user, it)| (user, it.to_vec())));
            if page.next_page_token.is_empty() {
                let wire::ListIdentitiesReply { issuer, subject_claim, restricted, .. } = page;
                return Ok(SsoIdentities { issuer, subject_claim, restricted, ..all });
            }
            page_token = page.next_page_token;
        }
    }

    /// Admin: makes `identity` log in as `user`, and returns whether that is a change. If the user `replace` has the
    /// identity, that user loses it and is disabled.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Invalid` if `user` has a password, `Conflict` if a third user has the identity.
    pub async fn relink_user(self, user: &str, identity: SsoIdentity, replace: Option<&str>) -> Result<bool, Error> {
        let SsoIdentity { issuer, claim, subject } = identity;
        let identity = Some(wire::Identity { user: user.to_owned(), issuer, claim, subject });
        let request = wire::RelinkUserRequest { identity, replace: replace.unwrap_or_default().to_owned() };
        Ok(self.0.change("relink user", request).await?.changed)
    }
}
