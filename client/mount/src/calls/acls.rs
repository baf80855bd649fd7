//! POSIX ACLs, which the kernel reads and writes as extended attributes.

use proto::acl::{self, Acl};

use crate::attributes::access::AclKind;
use crate::attributes::{Kind, SET_GID};
use crate::error::{Errno, Error, Result};
use crate::filesystem::Filesystem;
use crate::state::node::NodeId;

impl Filesystem {
    /// Needs no request: the kernel asks for an ACL after it has renewed the attributes, and keeps it for as long.
    pub(crate) fn acl(&self, id: NodeId, kind: AclKind) -> Result<Vec<u8>> {
        let acl = self.context.working_state()?.tree.node(id)?.properties.acl(kind);
        acl.map(|acl| acl.to_xattr()).ok_or(Error::new(Errno::NODATA, "the file has no such ACL"))
    }

    /// Sets an ACL, or with `None` removes it. As with `chmod`, a caller outside the file's group clears the
    /// set-group-id bit; `is_in_group` tells that.
    pub(crate) async fn set_acl(
        &self,
        id: NodeId,
        kind: AclKind,
        value: Option<&[u8]>,
        is_in_group: impl FnOnce(u32) -> bool,
    ) -> Result<()> {
        let acl = value.map(Acl::from_xattr).transpose().map_err(|error| {
            let errno = if error == acl::Error::TooLong { Errno::NOSPC } else { Errno::INVAL };
            Error::formatted(errno, error.to_string())
        })?;
        let before = self.attributes(id).await?;
        let drops_set_gid = acl.is_some() && before.mode & SET_GID != 0 && !is_in_group(before.owner.gid);
        self.edit(id, |state, _| {
            let mut old = state.tree.attributes(id, self.context.now())?;
            if drops_set_gid {
                old.mode &= !SET_GID;
            }
            state.tree.node(id)?.properties.edit_acl(kind, acl, &old)
        })
        .await
    }

    /// `chmod` writes the whole ACL, so it must not bring back one that another client has replaced. The name of a
    /// closed file is checked before every change anyway.
    pub(super) async fn refresh_acl(&self, id: NodeId) -> Result<()> {
        let kind = {
            let tree = &mut self.context.working_state()?.tree;
            let node = tree.node(id)?;
            let is_checked = node.has_unpublished_content() || node.file().is_ok_and(|file| file.users == 0);
            if is_checked || node.properties.acl(AclKind::Access).is_none() {
                return Ok(());
            }
            node.kind
        };
        if self.context.confirm_policy(id).await?.trusts_cache() {
            return Ok(());
        }
        match kind {
            Kind::Directory => Box::pin(self.servers.refresh_in_place(id)).await.map(drop),
            _ => Box::pin(self.servers.refresh_file(id)).await,
        }
    }
}
