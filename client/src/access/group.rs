//! Groups of users.

use proto::access::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::error::Error;
use crate::handles::Groups;
use crate::names::Pages;

/// A set of users who receive grants together.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
pub struct Group {
    /// The name, which is independent of user and bucket names.
    pub name: String,
    /// The login names of the members.
    pub members: Vec<String>,
}

impl Groups<'_> {
    /// Admin: creates an empty group.
    ///
    /// # Errors
    /// `Denied`, `Conflict` if the name is taken, `Invalid` for a bad name, `Full` if there are too many groups.
    pub async fn create(self, name: &str) -> Result<(), Error> {
        let request = wire::CreateGroupRequest { name: name.to_owned() };
        self.0.change("create group", request).await.map(drop)
    }

    /// Admin: deletes a group and its grants.
    ///
    /// # Errors
    /// `Denied`, `NotFound`.
    pub async fn delete(self, name: &str) -> Result<(), Error> {
        let request = wire::DeleteGroupRequest { name: name.to_owned() };
        self.0.change("delete group", request).await.map(drop)
    }

    /// Admin: adds and removes members in one step. A user in both lists is added. Returns whether the group changed.
    ///
    /// # Errors
    /// `Denied`, `NotFound` for the group or a user, `Full` if a user is in too many groups.
    pub async fn change_members(self, group: &str, add: &[String], remove: &[String]) -> Result<bool, Error> {
        let request =
            wire::ChangeMembersRequest { group: group.to_owned(), add: add.to_vec(), remove: remove.to_vec() };
        Ok(self.0.change("change members", request).await?.changed)
    }

    /// Lists all groups if the caller is an admin, and otherwise the caller's groups. `name` selects one group.
    pub fn list(self, name: Option<&str>) -> Pages<Group> {
        let client = self.0.clone();
        let name = name.unwrap_or_default().to_owned();
        Pages::new(move |page_token| {
            let (client, request) = (client.clone(), wire::ListGroupsRequest { name: name.clone(), page_token });
            async move {
                let reply = client.read("list groups", request).await?;
                let groups = reply.groups.into_iter().map(|group| Group { name: group.name, members: group.members });
                Ok((groups.collect(), reply.next_page_token))
            }
        })
    }
}
