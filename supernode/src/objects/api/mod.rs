//! The calls of `objects.proto`.

pub(crate) mod change;
pub(crate) mod find_import;
pub(crate) mod for_gateways;
pub(crate) mod get;
pub(crate) mod list;

use proto::objects::v1 as wire;

use super::read::Object;
use crate::context::login_session::LoginSession;

fn to_wire(session: LoginSession, object: Object) -> wire::Object {
    let (delete_marker, Object { key, version, entry, mut attributes, latest, .. }) = (object.is_marker(), object);
    // The digest would confirm a guess of the key that a moved version had (P9).
    if let Some(origin) = &mut attributes.origin {
        origin.key_digest = 0;
    }
    let entry = proto::names::v1::Entry { version: version.get(), ..session.show(entry) };
    wire::Object { key, entry: Some(entry), attributes: Some(attributes), delete_marker, latest, tags_digest: 0 }
}
