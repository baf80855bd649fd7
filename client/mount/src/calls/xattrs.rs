//! Extended attributes. Only the namespace `user` is supported.

use crate::errno::{Errno, Result};
use crate::filesystem::Filesystem;
use crate::state::node::NodeId;

const NAMESPACE: &str = "user.";

/// The flags of `setxattr`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum XattrMode {
    Any,
    Create,
    Replace,
}

impl Filesystem {
    pub async fn xattr(&self, id: NodeId, name: &str) -> Result<Vec<u8>> {
        // The kernel asks for `security.capability` before writes. That needs no request.
        let name = name.strip_prefix(NAMESPACE).ok_or(Errno::NODATA)?;
        self.attributes(id).await?;
        self.working_state()?.tree.node(id)?.properties.xattr(name).ok_or(Errno::NODATA)
    }

    pub async fn xattr_names(&self, id: NodeId) -> Result<Vec<String>> {
        self.attributes(id).await?;
        Ok(self.working_state()?.tree.node(id)?.properties.xattr_names().map(|it| format!("{NAMESPACE}{it}")).collect())
    }

    /// Sets an attribute, or with `None` removes it.
    pub async fn set_xattr(&self, id: NodeId, name: &str, value: Option<&[u8]>, mode: XattrMode) -> Result<()> {
        let name = name.strip_prefix(NAMESPACE).ok_or(Errno::OPNOTSUPP)?;
        self.attributes(id).await?;
        self.edit(id, |state, _| {
            let properties = &state.tree.node(id)?.properties;
            match (properties.xattr(name), mode) {
                (Some(_), XattrMode::Create) => Err(Errno::EXIST),
                (None, _) if mode == XattrMode::Replace || value.is_none() => Err(Errno::NODATA),
                _ => properties.edit_xattr(name, value),
            }
        })
        .await
    }
}
