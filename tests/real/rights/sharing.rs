//! The callers whose access comes from a grant, a group or an access key, and the requests of the `Access` service.

use std::sync::Mutex;

use common::random::Random;
use common::tls::Role;
use dbfs_tests::{Installation, eventually};
use proto::access::v1 as access;
use proto::access::v1::access_client::AccessClient;
use proto::names::v1::names_client::NamesClient;
use proto::rights::Rights;
use tonic::Status;
use tonic::transport::Channel;

use super::callers::Caller;
use super::calls::{add_user, hello, open};
use super::stores::STORE;

/// Rights as named in `docs/reference/permissions.md`.
type RightNames = &'static [&'static str];

const KEY_WITH_ALL: RightNames = &["user", "list", "read", "write", "delete", "manage"];

/// One grantee per right, to show which right is sufficient for a method.
const GRANTEES: [(&str, Rights, RightNames); 5] = [
    ("lister", Rights::LIST, &["user", "login", "list"]),
    ("reader", Rights::READ, &["user", "login", "read"]),
    ("writer", Rights::WRITE, &["user", "login", "write"]),
    ("deleter", Rights::DELETE, &["user", "login", "delete"]),
    ("manager", Rights::MANAGE, &["user", "login", "manage"]),
];

/// Access keys of the owner that each lack one right, to show which rights are necessary for a method.
const KEYS_WITHOUT: [(&str, Rights, RightNames); 5] = [
    ("a key without list", Rights::LIST, &["user", "read", "write", "delete", "manage"]),
    ("a key without read", Rights::READ, &["user", "list", "write", "delete", "manage"]),
    ("a key without write", Rights::WRITE, &["user", "list", "read", "delete", "manage"]),
    ("a key without delete", Rights::DELETE, &["user", "list", "read", "write", "manage"]),
    ("a key without manage", Rights::MANAGE, &["user", "list", "read", "write", "delete"]),
];

/// Keys with all rights. Each row has the caller's name, the key's user and path, and the effective rights in `/owner`.
const FULL_KEYS: [(&str, &str, &str, RightNames); 5] = [
    ("a key of the owner", "owner", "/owner", KEY_WITH_ALL),
    ("a key of an administrator", "admin", "/", &["user", "root key", "list", "read", "write", "delete", "manage"]),
    ("a key of an administrator for another bucket", "admin", "/other", &["user"]),
    ("a key of a grantee", "reader", "/owner", &["user", "read"]),
    ("a key of another user", "other", "/", &["user", "root key"]),
];

/// Keys for `/` with all rights except `manage`. Each row has the caller's name, the key's user, and the rights in
/// `/owner`.
const DEFAULT_KEYS: [(&str, &str, RightNames); 2] = [
    ("a default key of the owner", "owner", &["user", "root key", "configure", "list", "read", "write", "delete"]),
    ("a default key of a grantee", "reader", &["user", "root key", "read"]),
];

/// The objects that the requests refer to. An object that a request deletes is created again, because a missing object
/// would look like a refusal to the next caller.
pub(super) struct Sharing {
    supernode: Channel,
    admin: Caller,
    /// A valid key of the owner.
    key: Mutex<access::LoginWithKeyRequest>,
    owner: Caller,
}

impl Sharing {
    pub(super) async fn prepare(supernode: Channel, admin: &Caller, owner: &Caller) -> Self {
        let sharing = Self { supernode, admin: admin.clone(), key: Mutex::default(), owner: owner.clone() };
        sharing.create_group("team").await;
        sharing.create_group("doomed").await;
        sharing.replace_key().await;
        sharing
    }

    pub(super) async fn callers(&self, installation: &Installation, address: &str) -> Vec<Caller> {
        let mut callers = Vec::new();
        let user = async |name, held| {
            let mut caller = Caller::client(installation, name, held);
            add_user(&mut NamesClient::new(self.supernode.clone()), &self.admin, &mut caller, name).await;
            caller
        };
        for (name, right, held) in GRANTEES {
            callers.push(user(name, held).await);
            self.grant_in_bucket_and_store(grant(name, false, right)).await;
        }
        callers.push(user("member", &["user", "login", "list", "read", "write", "delete", "manage"]).await);
        self.client().change_members(self.admin.request(add_member())).await.unwrap();
        self.grant_in_bucket_and_store(grant("team", true, Rights::ALL)).await;

        let log_in = async |name, held, key: access::LoginWithKeyRequest| {
            let token = self.client().login_with_key(key).await.unwrap().into_inner().token;
            Caller { token, ..Caller::client(installation, name, held) }
        };
        let with_key = async |name, held, user, path: &str, rights| {
            let mut caller = log_in(name, held, self.create_key(user, path, rights).await).await;
            if path == "/owner" {
                let key = self.create_key(user, &format!("/{STORE}"), rights).await;
                caller.store_token = Some(log_in(name, held, key).await.token);
            }
            caller
        };
        for (name, user, path, held) in FULL_KEYS {
            callers.push(with_key(name, held, user, path, Rights::ALL).await);
        }
        for (name, user, held) in DEFAULT_KEYS {
            callers.push(with_key(name, held, user, "/", Rights::ALL.without(Rights::MANAGE)).await);
        }
        for (name, missing, held) in KEYS_WITHOUT {
            callers.push(with_key(name, held, "owner", "/owner", Rights::ALL.without(missing)).await);
        }
        // The path `/owner/f` is a string prefix of paths such as `/owner/file`, but must not give access to them. The
        // key lacks `list`, because that right would let it see the parent directory.
        let elsewhere = self.create_key("owner", "/owner/f", Rights::ALL.without(Rights::LIST)).await;
        callers.push(log_in("a key for another directory", &["user", "bucket access"], elsewhere).await);
        let gateway = Caller::process(installation, "the gateway of anonymous callers", &[], &Role::Gateway);
        let mut as_gateway = AccessClient::new(gateway.channel(address, &Role::Supernode));
        let token = as_gateway.login_anonymously(access::LoginAnonymouslyRequest {}).await.unwrap().into_inner().token;
        callers.push(Caller { token, ..Caller::client(installation, "an anonymous caller", &["anonymous"]) });
        let revoked = self.create_key("owner", "/owner", Rights::ALL).await;
        let revoke = access::RevokeKeyRequest { access_key_id: revoked.access_key_id.clone() };
        callers.push(log_in("a revoked key", &[], revoked).await);
        self.client().revoke_key(self.admin.request(revoke)).await.unwrap();
        callers
    }

    /// Calls `method` of the `Access` service.
    pub(super) async fn call(&self, caller: &Caller, to: Channel, method: &str) -> Result<(), Status> {
        macro_rules! ask {
            ($call:ident($message:expr)) => {
                AccessClient::new(to).$call(caller.request($message)).await.map(drop)
            };
        }
        let key = self.key.lock().unwrap().clone();
        let (name, path) = ("owner".to_owned(), "/owner".to_owned());
        // Requests "for another user" name the account `revoked`, because no caller is logged in under that name.
        let (method, user) = match method.strip_suffix(" for another user") {
            Some(method) => (method, "revoked".to_owned()),
            None => (method, String::new()),
        };
        match method {
            // These four fail with a conflict after the permission check.
            "CreateBucket" => ask!(create_bucket(access::CreateBucketRequest { name, owner: user, quota_bytes: None })),
            "DeleteBucket" => ask!(delete_bucket(access::DeleteBucketRequest { name })),
            "RemoveUser" => ask!(remove_user(access::RemoveUserRequest { name })),
            "SetUserDefaults" => ask!(set_user_defaults(access::SetUserDefaultsRequest::default())),
            "CreateGroup" => ask!(create_group(access::CreateGroupRequest { name: "team".to_owned() })),
            "DeleteGroup" => {
                ask!(delete_group(access::DeleteGroupRequest { name: "doomed".to_owned() }))?;
                self.create_group("doomed").await;
                Ok(())
            }
            "ChangeMembers" => ask!(change_members(add_member())),
            "ListGroups" => ask!(list_groups(access::ListGroupsRequest::default())),
            "ChangeGrant" => ask!(change_grant(grant("team", true, Rights::ALL))),
            "ListGrants" => ask!(list_grants(access::ListGrantsRequest { path: "/".to_owned(), ..Default::default() })),
            "Explain" => ask!(explain(access::ExplainRequest { path, user })),
            "CreateKey" => ask!(create_key(new_key(&user, "/", Rights::READ))),
            "ListKeys" => ask!(list_keys(access::ListKeysRequest { user })),
            "RevokeKey" => {
                ask!(revoke_key(access::RevokeKeyRequest { access_key_id: key.access_key_id }))?;
                self.replace_key().await;
                Ok(())
            }
            "LoginAnonymously" => ask!(login_anonymously(access::LoginAnonymouslyRequest {})),
            "ListIdentities" => ask!(list_identities(access::ListIdentitiesRequest::default())),
            "RelinkUser" => ask!(relink_user(access::RelinkUserRequest::default())),
            "HandOverUser" => {
                ask!(hand_over_user(access::HandOverUserRequest {
                    name: "(removed)".into(),
                    heir: name,
                    dry_run: false
                }))
            }
            "DescribeSso" => ask!(describe_sso(access::DescribeSsoRequest {})),
            "BeginSso" => ask!(begin_sso(access::BeginSsoRequest::default())),
            "FinishSso" => ask!(finish_sso(access::FinishSsoRequest::default())),
            "LoginWithKey" => ask!(login_with_key(key)),
            "CreateShare" => ask!(create_share(new_share("/owner/file", false))),
            "CreateShare for a directory" => ask!(create_share(new_share("/owner", false))),
            "CreateShare for uploads" => ask!(create_share(new_share("/owner", true))),
            "ListShares" => ask!(list_shares(access::ListSharesRequest { user })),
            "ListSharesBelow" => ask!(list_shares_below(access::ListSharesBelowRequest { path, ..Default::default() })),
            "RevokeShare" => ask!(revoke_share(access::RevokeShareRequest { id: self.create_share().await })),
            "OpenShare" => {
                let (id, secret) = (self.create_share().await, "secret".to_owned());
                ask!(open_share(access::OpenShareRequest { id, secret, count_download: true, ..Default::default() }))
            }
            "SaveUploadProgress" => ask!(save_upload_progress(self.begin_upload(caller).await)),
            "LoadUploadProgress" => {
                let upload_id = self.begin_upload(caller).await.upload_id;
                ask!(load_upload_progress(access::LoadUploadProgressRequest { upload_id, ..Default::default() }))
            }
            "ReadAudit" => ask!(read_audit(access::ReadAuditRequest::default())),
            _ => panic!("write a request for {method} here, so that its callers are checked"),
        }
    }

    fn client(&self) -> AccessClient {
        AccessClient::new(self.supernode.clone())
    }

    async fn grant_in_bucket_and_store(&self, grant: access::ChangeGrantRequest) {
        for request in [access::ChangeGrantRequest { path: format!("/{STORE}"), ..grant.clone() }, grant] {
            self.client().change_grant(self.admin.request(request)).await.unwrap();
        }
    }

    async fn create_group(&self, name: &str) {
        let request = access::CreateGroupRequest { name: name.to_owned() };
        self.client().create_group(self.admin.request(request)).await.unwrap();
    }

    async fn create_key(&self, user: &str, path: &str, rights: Rights) -> access::LoginWithKeyRequest {
        let request = self.admin.request(new_key(user, path, rights));
        let access::CreateKeyReply { key, secret_access_key, .. } =
            self.client().create_key(request).await.unwrap().into_inner();
        access::LoginWithKeyRequest { access_key_id: key.unwrap().access_key_id, secret_access_key }
    }

    async fn create_share(&self) -> String {
        self.client().create_share(self.owner.request(new_share("/owner", false))).await.unwrap().into_inner().id
    }

    /// Opens an upload and saves its progress, as `caller` if they may write, and otherwise as the owner.
    async fn begin_upload(&self, caller: &Caller) -> access::SaveUploadProgressRequest {
        let mut names = NamesClient::new(self.supernode.clone());
        let uploader = if caller.has_rights("write") { caller } else { &self.owner };
        let time = names.hello(hello()).await.unwrap().into_inner().names_time_millis;
        let opening = open(time, "/owner/resumable", Random::system().bytes());
        let opened =
            eventually("an upload", async || names.clone().open_upload(uploader.request(opening.clone())).await).await;
        let save = access::SaveUploadProgressRequest { upload_id: opened.get_ref().upload_id, ..Default::default() };
        self.client().save_upload_progress(uploader.request(save.clone())).await.unwrap();
        save
    }

    async fn replace_key(&self) {
        let key = self.create_key("owner", "/owner", Rights::READ).await;
        *self.key.lock().unwrap() = key;
    }
}

pub(super) fn grant(name: &str, group: bool, rights: Rights) -> access::ChangeGrantRequest {
    let grantee = Some(access::Grantee { name: name.to_owned(), group, everyone: false });
    access::ChangeGrantRequest { path: "/owner".to_owned(), grantee, add: rights.bits(), remove: 0, kind: 0 }
}

fn add_member() -> access::ChangeMembersRequest {
    access::ChangeMembersRequest { group: "team".to_owned(), add: vec!["member".to_owned()], remove: Vec::new() }
}

fn new_key(user: &str, path: &str, rights: Rights) -> access::CreateKeyRequest {
    let (user, path) = (user.to_owned(), path.to_owned());
    access::CreateKeyRequest { user, path, rights: rights.bits(), ..Default::default() }
}

fn new_share(path: &str, upload: bool) -> access::CreateShareRequest {
    let (path, secret_digest) = (path.to_owned(), blake3::hash(b"secret").as_bytes().to_vec().into());
    access::CreateShareRequest { path, lifetime_millis: 3_600_000, upload, secret_digest, ..Default::default() }
}
