//! The calls with which a gateway serves anonymous callers.

use common::path::RemotePath;
use futures::future::BoxFuture;
use proto::access::v1::{Grant, ListGrantsRequest, LoginAnonymouslyRequest};
use proto::rights::Rights;

use crate::client::Client;
use crate::error::Error;
use crate::names::Login;

impl Client {
    /// Returns the token that has only the rights of everyone. Only a gateway may call this.
    ///
    /// # Errors
    /// `E_FEATURE_LEVEL` if the supernodes do not support public read.
    pub fn login_anonymously(&self) -> BoxFuture<'_, Result<Login, Error>> {
        Box::pin(async { self.read("anonymous login", LoginAnonymouslyRequest {}).await?.try_into() })
    }

    /// Whether anyone may read the file at `path`, which need not exist.
    ///
    /// # Errors
    /// `NotFound` or `Denied` if the caller has no right at `path`.
    pub fn is_public<'a>(&'a self, path: &'a RemotePath) -> BoxFuture<'a, Result<bool, Error>> {
        let opens_path = move |grant: &Grant| {
            grant.grantee.as_ref().is_some_and(|grantee| grantee.everyone)
                && !grant.suspended
                && Rights::from_known_bits(grant.rights).contains(Rights::READ)
                && grant.path.parse::<RemotePath>().is_ok_and(|granted| granted != *path && granted.contains(path))
        };
        Box::pin(async move {
            // The grants at the path and its ancestors sort first, so they are on the first page.
            let request = ListGrantsRequest { path: path.to_string(), page_token: String::new(), everyone: true };
            Ok(self.read("list grants", request).await?.grants.iter().any(opens_path))
        })
    }
}
