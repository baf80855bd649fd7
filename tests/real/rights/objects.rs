//! The requests of the `Objects` service. They use the bucket `owner`, in which this module turns on object lock.

use std::sync::atomic::{AtomicU64, Ordering};

use dbfs_tests::Installation;
use proto::access::v1 as access;
use proto::access::v1::access_client::AccessClient;
use proto::error::RpcError;
use proto::names::v1 as names;
use proto::names::v1::names_client::NamesClient;
use proto::objects::v1::change::Action;
use proto::objects::v1::objects_client::ObjectsClient;
use proto::objects::{Purpose, v1 as objects};
use proto::rights::Rights;
use tonic::Status;
use tonic::transport::Channel;

use super::callers::Caller;
use super::calls::{add_user, hello, open};
use super::sharing::grant;

const BUCKET: &str = "owner";
/// The beginning of the year 2100.
const DISTANT_MILLIS: u64 = 4_102_444_800_000;
const DAY_MILLIS: u64 = 86_400_000;

/// The objects that the requests refer to. If a request removes an object, the object is recreated for the next caller.
pub(super) struct Objects {
    supernode: Channel,
    admin: Caller,
    /// The version of `/owner/file`.
    source: u64,
    /// The owner's open upload to the key `new`.
    upload: u64,
    /// An unfinished multipart upload to the key `parts`.
    multipart: AtomicU64,
    /// A version of the key `retained` with a retention in governance mode.
    retained: AtomicU64,
    /// The end of the latest retention.
    until_millis: AtomicU64,
}

impl Objects {
    pub(super) async fn prepare(supernode: Channel, admin: &Caller, owner: &Caller, source: u64) -> Self {
        let mut to_names = NamesClient::new(supernode.clone());
        let time = to_names.hello(hello()).await.unwrap().into_inner().names_time_millis;
        let purpose = Some(Purpose::Object(objects::ObjectWrite { key: "new".into(), ..Default::default() }).into());
        let opening = names::OpenUploadRequest { purpose, ..open(time, "/owner/new", [4; 16]) };
        let upload = to_names.open_upload(owner.request(opening)).await.unwrap().into_inner().upload_id;
        let [multipart, retained, until_millis] = [0, 0, DISTANT_MILLIS].map(AtomicU64::new);
        let this = Self { supernode, admin: admin.clone(), source, upload, multipart, retained, until_millis };
        this.create(change("", Action::SetVersioning(objects::VersioningState::Enabled.into()))).await;
        this.create(change("", Action::SetObjectLock(objects::ObjectLock::default()))).await;
        this.create(this.copy("held")).await;
        this.replace_multipart().await;
        this.replace_retained().await;
        this
    }

    /// Calls `method` of the `Objects` service.
    pub(super) async fn call(&self, caller: &Caller, to: Channel, method: &str) -> Result<(), Status> {
        macro_rules! ask {
            ($call:ident($request:ident { $($field:ident: $value:expr),* })) => {{
                let request = objects::$request { bucket: BUCKET.into(), $($field: $value,)* ..Default::default() };
                ObjectsClient::new(to).$call(caller.request(request)).await?.into_inner()
            }};
        }
        let multipart = self.multipart.load(Ordering::Relaxed);
        let is_shown = match method {
            "Authenticate" => return self.authenticate(caller, to).await,
            "GetCorsRules" => {
                let request = objects::GetCorsRulesRequest { bucket: BUCKET.into() };
                return ObjectsClient::new(to).get_cors_rules(caller.request(request)).await.map(drop);
            }
            "GetBucketSettings" => ask!(get_bucket_settings(GetBucketSettingsRequest {})).settings.is_some(),
            "GetBucketSettings with the rules" => {
                ask!(get_bucket_settings(GetBucketSettingsRequest { with_rules: true })).settings.is_some()
            }
            "GetObject" => ask!(get_object(GetObjectRequest { key: "file".into() })).object.is_some(),
            "BatchGetObject" => {
                let item =
                    objects::GetObjectRequest { bucket: BUCKET.into(), key: "file".into(), ..Default::default() };
                let request = caller.request(objects::BatchGetObjectRequest { items: vec![item] });
                ObjectsClient::new(to).batch_get_object(request).await?.into_inner().outcomes[0].reply.is_some()
            }
            "ListObjects" => !ask!(list_objects(ListObjectsRequest { limit: 10 })).objects.is_empty(),
            "ListObjects with versions" => {
                !ask!(list_objects(ListObjectsRequest { path: "/owner/file".into(), versions: true, limit: 10 }))
                    .objects
                    .is_empty()
            }
            "ListMultipartUploads" => {
                !ask!(list_multipart_uploads(ListMultipartUploadsRequest { limit: 10 })).uploads.is_empty()
            }
            "FindImport" => !ask!(find_import(FindImportRequest { key: "file".into() })).was_imported,
            "ListParts of an upload" => {
                ask!(list_parts(ListPartsRequest { key: "parts".into(), id: multipart, limit: 10 })).upload.is_some()
            }
            "ListParts of a version" => {
                ask!(list_parts(ListPartsRequest { key: "file".into(), id: self.source, completed: true, limit: 10 }));
                true
            }
            _ => return self.change(caller, to, method.strip_prefix("ChangeObjects to ").unwrap_or(method)).await,
        };
        if is_shown { Ok(()) } else { Err(denied()) }
    }

    /// The signature is wrong, so the request fails after the certificate check.
    async fn authenticate(&self, caller: &Caller, to: Channel) -> Result<(), Status> {
        let keys = self.admin.request(access::ListKeysRequest { user: "owner".into() });
        let mut keys = AccessClient::new(self.supernode.clone()).list_keys(keys).await.unwrap().into_inner().keys;
        let request = objects::AuthenticateRequest {
            access_key_id: keys.remove(0).access_key_id,
            signature: vec![0; 20].into(),
            ..Default::default()
        };
        match ObjectsClient::new(to).authenticate(caller.request(request)).await {
            Err(status) if RpcError::from(status.clone()).code == "E_SIGNATURE" => Ok(()),
            other => other.map(drop),
        }
    }

    async fn change(&self, caller: &Caller, to: Channel, purpose: &str) -> Result<(), Status> {
        let (multipart_id, retained) = (self.multipart.load(Ordering::Relaxed), self.retained.load(Ordering::Relaxed));
        let of_retained = |action, bypass_governance| objects::Change {
            version: Some(retained),
            bypass_governance,
            ..change("retained", action)
        };
        let set_retention =
            |until_millis| Action::SetRetention(objects::SetRetention { retention: until(until_millis) });
        let request = match purpose {
            "delete" => change("missing", Action::Delete(objects::Unit {})),
            // The condition is false, so the request fails after the permission check.
            "delete on a condition" => {
                let condition = Some(names::Condition { if_absent: true, ..Default::default() });
                objects::Change { condition, ..change("file", Action::Delete(objects::Unit {})) }
            }
            "delete a retained version" => of_retained(Action::Delete(objects::Unit {}), true),
            "copy by key" => self.copy("copy"),
            "copy by path" => copy_file("/owner/file", "/owner/copy"),
            "set tags" => change("held", Action::SetTags(objects::Tags::default())),
            "lengthen a retention" => of_retained(
                set_retention(self.until_millis.fetch_add(DAY_MILLIS, Ordering::Relaxed) + DAY_MILLIS),
                false,
            ),
            "shorten a retention" => of_retained(set_retention(DISTANT_MILLIS - DAY_MILLIS), true),
            "set a legal hold" => change("held", Action::SetLegalHold(true)),
            "release a legal hold" => {
                self.create(change("held", Action::SetLegalHold(true))).await;
                change("held", Action::SetLegalHold(false))
            }
            "set an upload's digests" => {
                change("new", Action::SetDigests(objects::SetDigests { upload_id: self.upload, digests: None }))
            }
            "begin a multipart upload" => change("begun", Action::CreateMultipart(objects::Description::default())),
            // The part does not exist, so the request fails after the permission check.
            "complete a multipart upload" => change(
                "parts",
                Action::CompleteMultipart(objects::CompleteMultipart { multipart_id, parts: vec![1], digests: None }),
            ),
            "abort a multipart upload" => change("parts", Action::AbortMultipart(multipart_id)),
            "import a version" => {
                let attributes = Some(objects::Attributes { origin: Some(Box::default()), ..Default::default() });
                change("begun", Action::ImportMultipart(objects::Description { attributes, ..Default::default() }))
            }
            // These two fail with a conflict after the permission check.
            "create a bucket" => change("", Action::CreateBucket(objects::CreateBucket::default())),
            "delete a bucket" => change("", Action::DeleteBucket(objects::Unit {})),
            "set the versioning" => change("", Action::SetVersioning(objects::VersioningState::Enabled.into())),
            "set the history limits" => change("", Action::SetHistoryLimits(objects::HistoryLimits::default())),
            "set the object lock" => change("", Action::SetObjectLock(objects::ObjectLock::default())),
            "require encryption" => change("", Action::SetRequiresEncryption(false)),
            "set lifecycle rules" => change("", Action::SetLifecycle(objects::LifecycleRules::default())),
            "set CORS rules" => change("", Action::SetCors(objects::CorsRules::default())),
            "set a bucket's tags" => change("", Action::SetBucketTags(objects::Tags::default())),
            "set notification rules" => change("", Action::SetNotifications(Default::default())),
            "set the policy" => change("", Action::SetPolicy(objects::SetPolicy::default())),
            "set the ACL" => change("", Action::SetPublicAcl(false)),
            "set the public access block" => change("", Action::SetPublicAccessBlock(Default::default())),
            _ => panic!("write a request for {purpose} here, so that its callers are checked"),
        };
        // Without the right `manage`, a lock stays in force.
        let lock_is_denial = |status: Status| if code(&status) == "E_LOCKED" { denied() } else { status };
        apply(caller, to, request).await.map_err(lock_is_denial)?;
        match purpose {
            "delete a retained version" | "shorten a retention" => self.replace_retained().await,
            "abort a multipart upload" => self.replace_multipart().await,
            _ => {}
        }
        Ok(())
    }

    /// Checks the rules that depend on the path at which a right is held, and on whether a key or a bucket exists.
    pub(super) async fn check_paths(&self, installation: &Installation) {
        let mut user = Caller::client(installation, "copier", &[]);
        add_user(&mut NamesClient::new(self.supernode.clone()), &self.admin, &mut user, "copier").await;
        for (path, rights) in [
            ("/owner/from", Rights::READ),
            ("/owner/to", Rights::WRITE.union(Rights::LIST)),
            ("/owner/to", Rights::MANAGE),
        ] {
            let request = access::ChangeGrantRequest { path: path.into(), ..grant("copier", false, rights) };
            AccessClient::new(self.supernode.clone()).change_grant(self.admin.request(request)).await.unwrap();
        }
        self.create(self.copy("from/file")).await;
        let hold = |on| change("to/file", Action::SetLegalHold(on));
        for (request, expected) in [
            (copy_file("/owner/from/file", "/owner/to/file"), None),
            (copy_file("/owner/from/file", "/owner/from/copy"), Some("E_DENIED")),
            (copy_file("/owner/file", "/owner/to/copy"), Some("E_NOT_FOUND")),
            (self.copy("to/copy"), Some("E_DENIED")),
            (hold(true), None),
            (hold(false), None),
            (change("", Action::SetHistoryLimits(objects::HistoryLimits::default())), Some("E_DENIED")),
        ] {
            let found = apply(&user, self.supernode.clone(), request.clone()).await.err();
            assert_eq!(found.as_ref().map(code).as_deref(), expected, "{request:?}");
        }

        let key = access::CreateKeyRequest { path: "/owner".into(), rights: Rights::ALL.bits(), ..Default::default() };
        let mut to_access = AccessClient::new(self.supernode.clone());
        let key = to_access.create_key(user.request(key)).await.unwrap().into_inner();
        let (access_key_id, secret_access_key) = (key.key.unwrap().access_key_id, key.secret_access_key);
        let login = to_access.login_with_key(access::LoginWithKeyRequest { access_key_id, secret_access_key }).await;
        let with_key = Caller { token: login.unwrap().into_inner().token, ..user.clone() };
        for (caller, bucket, key, expected) in [
            (&user, BUCKET, "file", "E_DENIED"),
            (&user, BUCKET, "absent", "E_DENIED"),
            (&user, BUCKET, "from/absent", "E_NOT_FOUND"),
            (&user, "absent", "file", "E_BUCKET_NOT_FOUND"),
            (&with_key, "absent", "file", "E_DENIED"),
        ] {
            let request = objects::GetObjectRequest { bucket: bucket.into(), key: key.into(), ..Default::default() };
            let status = ObjectsClient::new(self.supernode.clone()).get_object(caller.request(request)).await;
            assert_eq!(code(&status.unwrap_err()), expected, "{bucket}/{key}");
        }
    }

    fn copy(&self, key: &str) -> objects::Change {
        self.copy_with(key, objects::Attributes::default())
    }

    fn copy_with(&self, key: &str, attributes: objects::Attributes) -> objects::Change {
        let description = Some(objects::Description { attributes: Some(attributes), ..Default::default() });
        let copy = objects::CopyObject { source_key: "file".into(), source_version: self.source, description };
        change(key, Action::CopyObject(copy))
    }

    /// Applies a change as the administrator, and returns the id of its version or multipart upload.
    async fn create(&self, request: objects::Change) -> u64 {
        apply(&self.admin, self.supernode.clone(), request).await.unwrap()
    }

    async fn replace_multipart(&self) {
        let id = self.create(change("parts", Action::CreateMultipart(objects::Description::default()))).await;
        self.multipart.store(id, Ordering::Relaxed);
    }

    async fn replace_retained(&self) {
        let attributes = objects::Attributes { retention: until(DISTANT_MILLIS), ..Default::default() };
        self.retained.store(self.create(self.copy_with("retained", attributes)).await, Ordering::Relaxed);
    }
}

fn change(key: &str, action: Action) -> objects::Change {
    objects::Change { bucket: BUCKET.into(), key: key.into(), action: Some(action), ..Default::default() }
}

fn copy_file(from: &str, to: &str) -> objects::Change {
    change("", Action::CopyFile(objects::CopyFile { from: from.into(), from_version: None, to: to.into() }))
}

fn until(until_wall_millis: u64) -> Option<objects::Retention> {
    Some(objects::Retention { until_wall_millis, ..Default::default() })
}

async fn apply(caller: &Caller, to: Channel, change: objects::Change) -> Result<u64, Status> {
    let request = caller.request(objects::ChangeObjectsRequest { changes: vec![change] });
    let outcome = ObjectsClient::new(to).change_objects(request).await?.into_inner().outcomes.remove(0);
    outcome.refusal.map_or(Ok(outcome.version), |refusal| Err(RpcError::from(refusal).into()))
}

fn code(status: &Status) -> String {
    RpcError::from(status.clone()).code.to_string()
}

fn denied() -> Status {
    RpcError::new(common::error::Kind::Denied, proto::error::ErrorCode::Denied, "the request had no effect").into()
}
