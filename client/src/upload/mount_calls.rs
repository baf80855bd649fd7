//! The calls of `mounts.proto` that appends share with [`crate::handles::Mounts`].

use futures::future::BoxFuture;
use proto::mounts::v1 as wire;

use super::UploadKey;
use crate::error::Error;
use crate::routing::{Call, CallSpec, ChangeKey, Router, decode};

/// Returns one file or directory.
pub(crate) fn look_up_node(
    router: &Router,
    request: wire::LookupRequest,
) -> BoxFuture<'_, Result<wire::LookupReply, Error>> {
    Box::pin(router.ask(CallSpec::any("look up", router.supernodes()), request))
}

/// Applies the changes in order, and returns the result of each. If the call as a whole fails, they may have been
/// applied.
pub(crate) fn change_files(
    router: &Router,
    key: UploadKey,
    request: wire::ChangeFilesRequest,
) -> BoxFuture<'_, Result<Vec<Result<wire::Outcome, Error>>, Error>> {
    const CALL: &str = "change files";
    Box::pin(async move {
        let count = request.changes.len();
        let call = Call::new(CallSpec::leader(CALL, router.supernodes()), request);
        let sent = router.call(call.with_key(ChangeKey { key: key.key, born: key.born }));
        let outcomes = decode::<wire::ChangeFilesRequest>(sent).await?.outcomes;
        if outcomes.len() != count {
            return Err(Error::protocol("a batch reply with the wrong number of results"));
        }
        let to_result = |mut outcome: wire::Outcome| {
            let refusal = outcome.refusal.take();
            router.to_item_result(CALL, Some(outcome), refusal)
        };
        Ok(outcomes.into_iter().map(to_result).collect())
    })
}
