//! Returns the user to whom the token belongs.

use proto::error::RpcError;
use proto::names::v1 as wire;

use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;

pub(crate) async fn handle(call: Call, _: wire::WhoAmIRequest) -> Result<wire::User, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    if session.is_anonymous() {
        return Ok(convert::anonymous_user());
    }
    let (user, caller) = call.context.read(move |tables| session.user(tables)).await?;
    Ok(convert::own_user(&user, caller.key))
}
