//! The users of the fake installation, each with a bucket.

use common::error::Kind;
use proto::COPIES_DEFAULT;
use proto::error::RpcError;
use proto::names::v1::{CreateUserRequest, User, UserRole};

use super::world::{State, not_found};

pub(crate) struct Account {
    pub(crate) user: User,
    pub(crate) password: String,
    pub(crate) copies: u32,
}

impl Account {
    pub(crate) fn new(id: usize, asked: CreateUserRequest) -> Self {
        let user = User {
            user_id: id as u64,
            name: asked.name,
            role: asked.role,
            enabled: true,
            quota_bytes: asked.quota_bytes,
            ..User::default()
        };
        Self { user, password: asked.password, copies: COPIES_DEFAULT }
    }

    /// The administrator `me`, who runs the commands.
    pub(crate) fn me() -> Self {
        let me = CreateUserRequest {
            name: "me".to_owned(),
            role: UserRole::Admin.into(),
            password: "secret".to_owned(),
            ..CreateUserRequest::default()
        };
        Self::new(1, me)
    }
}

impl State {
    /// Returns the account of `name`, or the caller's account if `name` is empty.
    pub(crate) fn account(&mut self, name: &str) -> Result<&mut Account, RpcError> {
        let name = if name.is_empty() { "me" } else { name };
        self.accounts.iter_mut().find(|account| account.user.name == name).ok_or_else(|| not_found(name))
    }

    pub(crate) fn create_user(&mut self, asked: CreateUserRequest) -> Result<User, RpcError> {
        if self.account(&asked.name).is_ok() {
            let message = format!("there is a user {} already", asked.name);
            return Err(RpcError::new(Kind::Conflict, "E_EXISTS", message));
        }
        let account = Account::new(self.accounts.len() + 1, asked);
        let user = account.user.clone();
        self.accounts.push(account);
        Ok(user)
    }

    /// Changes the account of `name`, and returns the user.
    pub(crate) fn change_user(&mut self, name: &str, change: impl FnOnce(&mut Account)) -> Result<User, RpcError> {
        let account = self.account(name)?;
        change(account);
        Ok(account.user.clone())
    }
}
