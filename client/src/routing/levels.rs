//! Tells the supernodes of the previous release from those of this one (P12). The former ignore a request's new fields,
//! so the client checks the level before it relies on them.

use common::error::Kind;
use proto::error::{ErrorCode, RpcError};

use super::Router;
use crate::error::Error;

/// The supernodes' feature level in the previous release. They serve no request below it.
const PREVIOUS_LEVEL: u32 = 21;

impl Router {
    /// Whether the supernodes were above [`PREVIOUS_LEVEL`] when they last reported their level.
    pub(crate) fn has_seen_new_level(&self) -> bool {
        self.feature_level() > PREVIOUS_LEVEL
    }

    /// Whether the supernodes are above [`PREVIOUS_LEVEL`].
    pub(crate) async fn has_new_level(&self) -> Result<bool, Error> {
        // The level never falls, but it may have risen since it was last reported.
        if !self.has_seen_new_level() {
            Box::pin(self.hello()).await?;
        }
        Ok(self.has_seen_new_level())
    }

    /// Fails with `E_FEATURE_LEVEL` at [`PREVIOUS_LEVEL`]. `features` is a plural subject for the message.
    pub(crate) async fn require_new_level(&self, features: &str) -> Result<(), Error> {
        if self.has_new_level().await? {
            return Ok(());
        }
        let message = format!("{features} need feature level {} of the supernodes", PREVIOUS_LEVEL + 1);
        let source = Box::new(RpcError::new(Kind::Invalid, ErrorCode::FeatureLevel, message));
        Err(Error::Call { call: "check the feature level", source })
    }
}
