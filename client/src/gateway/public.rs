//! The login with which a gateway serves anonymous callers.

use futures::future::BoxFuture;
use proto::access::v1::LoginAnonymouslyRequest;

use crate::error::Error;
use crate::handles::Users;
use crate::names::Login;

impl<'a> Users<'a> {
    /// Returns the token that has only the rights of everyone. Only a gateway may call this.
    ///
    /// # Errors
    /// `Denied` without a gateway's certificate.
    pub fn login_anonymously(self) -> BoxFuture<'a, Result<Login, Error>> {
        Box::pin(async move { self.0.read("anonymous login", LoginAnonymouslyRequest {}).await?.try_into() })
    }
}
