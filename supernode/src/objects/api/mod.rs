//! The calls of `objects.proto`.

pub(crate) mod change;
pub(crate) mod for_gateways;
pub(crate) mod get;
pub(crate) mod list;

use proto::error::RpcError;
use proto::objects::v1 as wire;

use super::read::Object;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::model::levels;

pub(crate) const FEATURES: &str = "the S3 API, versions and server-side copies";

/// Verifies the caller's token, and checks that the group has reached [`levels::OBJECTS`].
async fn authenticate(call: &Call) -> Result<LoginSession, RpcError> {
    LoginSession::authenticate_at_level(call, levels::OBJECTS, FEATURES).await
}

fn to_wire(session: LoginSession, object: Object) -> wire::Object {
    let (delete_marker, Object { key, version, entry, attributes, latest, .. }) = (object.is_marker(), object);
    let entry = proto::names::v1::Entry { version: version.get(), ..session.show(entry) };
    wire::Object { key, entry: Some(entry), attributes: Some(attributes), delete_marker, latest }
}
