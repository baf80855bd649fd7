//! The only permission check. Every request passes [`check`] before it reads or changes anything, and again when its
//! command is applied.
//!
//! Invariant (P9): the answer never reveals the existence of an object that the caller may not see. For paths, uploads
//! and the trash, "not allowed" and "not found" are the same [`Refusal`], word for word.
//!
//! `model/access/rules.rs` reads the rules that apply to a path.

use common::error::Kind;
use common::ids::{UploadId, UserId};
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::rights::Rights;

use crate::core::key_id::AccessKeyId;
use crate::core::refusal::Refusal;
use crate::core::tense::Tense;

/// The id of anonymous callers. No user, group or grantee has it.
pub(crate) const ANONYMOUS: UserId = UserId::new(i64::MAX.cast_unsigned() - 2);
/// The name of anonymous callers, which is not a valid user name.
pub(crate) const ANONYMOUS_NAME: &str = "(anonymous)";

/// The user who makes a request: enabled, and identified by a valid token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Caller {
    pub(crate) id: UserId,
    /// Whether the user is an administrator of the installation.
    pub(crate) admin: bool,
    /// The access key that limits the request.
    pub(crate) key: Option<AccessKeyId>,
    /// Whether grants to everyone count. Only requests that read current files set it, so that these grants never
    /// reach the trash, the history, share links or the list of buckets.
    pub(crate) public: bool,
    /// Which entry grants count.
    pub(crate) tense: Tense,
}

impl Caller {
    pub(crate) const fn anonymous() -> Self {
        Self { id: ANONYMOUS, admin: false, key: None, public: false, tense: Tense::Present }
    }

    pub(crate) fn is_anonymous(self) -> bool {
        self.id == ANONYMOUS
    }

    /// Whether the caller is an administrator, and is not limited by a key.
    pub(crate) const fn is_unrestricted_admin(self) -> bool {
        self.admin && self.key.is_none()
    }

    pub(crate) const fn with_public(self, public: bool) -> Self {
        Self { public, ..self }
    }

    pub(crate) const fn in_tense(self, tense: Tense) -> Self {
        Self { tense, ..self }
    }

    /// Whether the caller controls the objects of `owner` without a grant, and is not limited by a key.
    pub(crate) fn controls(self, owner: UserId) -> bool {
        self.key.is_none() && (self.admin || self.id == owner)
    }

    /// Whether the caller may see and revoke a share link of `owner` that was created with the access key `parent`.
    pub(crate) fn manages_share(self, owner: UserId, parent: Option<AccessKeyId>) -> bool {
        self.controls(owner) || (self.id == owner && self.key == parent)
    }
}

/// The rules that apply to one caller at one path.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// The owner of the bucket; `None` for `/` and for a bucket that does not exist.
    pub(crate) owner: Option<UserId>,
    /// The rights granted to the user and their groups, at the path and its ancestors, and those of the members of a
    /// group that owns the bucket.
    pub(crate) granted: Rights,
    /// The rights of everyone at the path, if they count for the caller.
    pub(crate) public: Rights,
    /// The rights that the caller's access key allows at the path. All rights if there is no key.
    pub(crate) key_allows: Rights,
}

impl Rules {
    /// The effective rights of `caller`.
    pub(crate) fn rights(self, caller: Caller) -> Rights {
        self.own_rights(caller).union(self.public.intersection(self.key_allows))
    }

    /// The effective rights of `caller` without those of everyone.
    pub(crate) fn own_rights(self, caller: Caller) -> Rights {
        let of_user = if caller.admin || self.owner == Some(caller.id) { Rights::ALL } else { self.granted };
        of_user.intersection(self.key_allows)
    }

    /// Whether `caller` may see the entry at the path, including its size and version.
    pub(crate) fn may_see_entry(self, caller: Caller) -> bool {
        !self.rights(caller).intersection(Rights::LIST.union(Rights::READ)).is_empty()
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Action<'a> {
    /// To use all of the rights `needs` at a path.
    Path { path: &'a RemotePath, rules: Rules, needs: Rights },
    /// To see or abort an upload session of `login`. `owner` is `None` if the session does not exist.
    Upload { id: UploadId, owner: Option<UserId>, login: Option<u64> },
    /// To delete a bucket or an access key. If the object does not exist, `owner` is `None` and `missing` is the
    /// refusal.
    Own { owner: Option<UserId>, missing: &'a Refusal },
    /// To see or change the account of a user. `id` is `None` if the user does not exist.
    Account {
        /// The user name, exactly as the caller wrote it.
        name: &'a str,
        id: Option<UserId>,
    },
    /// An action restricted to administrators, with a short description such as `create users`.
    Administer(&'a str),
}

/// Checks whether `caller` may perform the action `ask`.
/// Errors: `NotFound` if the caller may not know whether the object exists, otherwise `Denied`.
pub(crate) fn check(caller: Caller, ask: Action<'_>) -> Result<(), Refusal> {
    match ask {
        Action::Path { path, rules, needs } => match needs.without(rules.rights(caller)) {
            Rights::NONE => rules.owner.map(drop).ok_or_else(|| Refusal::no_path(path)),
            missing if rules.may_see_entry(caller) => Err(Refusal::needs_rights(path.as_str(), missing)),
            _ => Err(Refusal::no_path(path).mark_denied(path.as_str())),
        },
        Action::Upload { id, owner, login } => match owner {
            Some(owner) if caller.controls(owner) => Ok(()),
            Some(owner) if owner == caller.id && caller.key.map(AccessKeyId::login) == login => Ok(()),
            Some(_) | None => Err(Refusal::no_upload(id)),
        },
        Action::Own { .. } | Action::Account { .. } | Action::Administer(_) if caller.key.is_some() => {
            let refusal =
                Refusal::new(Kind::Denied, ErrorCode::Denied, "an access key cannot be used for this operation");
            Err(refusal.hint("log in with a password instead"))
        }
        Action::Own { owner, missing } => match owner {
            Some(owner) if caller.controls(owner) => Ok(()),
            None if caller.admin => Err(missing.clone()),
            Some(_) | None => Err(missing.clone().mark_denied("")),
        },
        Action::Account { name, id } => match id {
            Some(id) if caller.controls(id) => Ok(()),
            None if caller.admin => Err(Refusal::no_user(name)),
            Some(_) | None => Err(denied("see or change the accounts of others")),
        },
        Action::Administer(_) if caller.admin => Ok(()),
        Action::Administer(what) => Err(denied(what)),
    }
}

fn denied(what: &str) -> Refusal {
    Refusal::new(Kind::Denied, ErrorCode::Denied, format!("only administrators may {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWNER: UserId = UserId::new(1);
    const OTHER: UserId = UserId::new(2);
    const ADMIN: UserId = UserId::new(3);

    fn caller(id: UserId) -> Caller {
        Caller { id, admin: id == ADMIN, key: None, public: false, tense: Tense::Present }
    }

    fn reading(path: &RemotePath, owner: Option<UserId>) -> Action<'_> {
        let rules = Rules { owner, granted: Rights::NONE, public: Rights::NONE, key_allows: Rights::ALL };
        Action::Path { path, rules, needs: Rights::READ }
    }

    #[test]
    fn permissions_match_the_matrix_of_actions_and_callers() {
        let path: RemotePath = "/me/x".parse().unwrap();
        let missing = &Refusal::no_bucket("me");
        let upload = UploadId::new(9);
        // Each case gives a request, and whether the owner, another user and an administrator may make it.
        let rows = [
            (reading(&path, Some(OWNER)), [true, false, true]),
            (reading(&path, None), [false, false, false]),
            (Action::Upload { id: upload, owner: Some(OWNER), login: None }, [true, false, true]),
            (Action::Upload { id: upload, owner: None, login: None }, [false, false, false]),
            (Action::Account { name: "me", id: Some(OWNER) }, [true, false, true]),
            (Action::Account { name: "me", id: None }, [false, false, false]),
            (Action::Own { missing, owner: Some(OWNER) }, [true, false, true]),
            (Action::Own { missing, owner: None }, [false, false, false]),
            (Action::Administer("create users"), [false, false, true]),
        ];
        for (ask, expected) in rows {
            for (id, may) in [OWNER, OTHER, ADMIN].into_iter().zip(expected) {
                assert_eq!(check(caller(id), ask).is_ok(), may, "{ask:?} by {id}");
            }
        }
    }

    #[test]
    fn hidden_and_missing_objects_get_the_same_refusal() {
        let path: RemotePath = "/me/x".parse().unwrap();
        let missing = &Refusal::no_bucket("me");
        for (hidden, absent) in [
            (reading(&path, Some(OWNER)), reading(&path, None)),
            (Action::Account { name: "me", id: Some(OWNER) }, Action::Account { name: "me", id: None }),
            (Action::Own { missing, owner: Some(OWNER) }, Action::Own { missing, owner: None }),
            (
                Action::Upload { id: UploadId::new(4), owner: Some(OWNER), login: None },
                Action::Upload { id: UploadId::new(4), owner: None, login: None },
            ),
        ] {
            assert_eq!(check(caller(OTHER), hidden), check(caller(OTHER), absent));
        }
        let nothing_there = Refusal::no_path(&path);
        let hidden = reading(&path, Some(OWNER));
        assert_eq!(check(caller(OTHER), hidden), Err(nothing_there));
    }
}
