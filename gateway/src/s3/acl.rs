//! ACLs. A bucket is `private` or `public-read`, which is a grant to everyone. An object has no ACL of its own: it is
//! `public-read` if a grant to everyone covers it.
//!
//! Invariant: an ACL is accepted only if it then holds. The one exception is `private` on an upload to a key that a
//! policy makes public. Many clients send it by default, and a policy overrides it in S3 too.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use common::path::RemotePath;
use proto::objects::path_of_key;
use proto::objects::v1::change::Action;
use proto::objects::v1::{GetBucketSettingsReply, GetObjectRequest};
use proto::rights::Rights;

use super::call::Call;
use super::error::{Code, Error, Result};
use super::object::ObjectInfo;
use super::operations::Operation;
use super::xml::read::{Element, Kind, Schema};
use super::xml::write::Writer;
use crate::problem::Problem;

const CANNED: &str = "x-amz-acl";
const GRANT_READ: &str = "x-amz-grant-read";
const FULL_CONTROL: &str = "FULL_CONTROL";
const ALL_USERS: &str = "http://acs.amazonaws.com/groups/global/AllUsers";
const CANONICAL_USER: &str = r#" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser""#;
const GROUP: &str = r#" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="Group""#;
const OTHER_GRANTS: &str = "ACL grants other than READ for AllUsers; use `dbfs grant`";

pub(super) const POLICY: Schema = Schema::new(
    "AccessControlPolicy",
    Kind::Open(&[Schema::new("AccessControlList", Kind::Open(&[GRANT.repeated()])), Schema::new("Owner", OWNER)]),
);
const GRANT: Schema = Schema::new(
    "Grant",
    Kind::Closed(&[Schema::new("Grantee", GRANTEE).with_attribute("xsi:type"), Schema::new("Permission", Kind::Text)]),
);
const OWNER: Kind = Kind::Closed(&[Schema::new("DisplayName", Kind::Text), Schema::new("ID", Kind::Text)]);
const GRANTEE: Kind = Kind::Closed(&[
    Schema::new("DisplayName", Kind::Text),
    Schema::new("EmailAddress", Kind::Text),
    Schema::new("ID", Kind::Text),
    Schema::new("URI", Kind::Text),
]);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Acl {
    Private,
    PublicRead,
}

fn to_xml(owner: &str, acl: Acl) -> Writer {
    let mut xml = Writer::new("AccessControlPolicy");
    xml.open("AccessControlList");
    if acl == Acl::PublicRead {
        xml.open("Grant").open_with("Grantee", GROUP).text("URI", ALL_USERS).close().text("Permission", "READ").close();
    }
    xml.open("Grant").open_with("Grantee", CANONICAL_USER).text("DisplayName", owner).text("ID", owner).close();
    xml.text("Permission", FULL_CONTROL).close().close().user("Owner", owner);
    xml
}

fn from_xml(policy: &Element, owner: &str) -> Result<Acl> {
    let mut acl = None;
    for grant in policy.child("AccessControlList").all("Grant") {
        let grantee = grant.child("Grantee");
        acl = match (grant.text("Permission"), grantee.text("ID"), grantee.text("URI")) {
            (Some(FULL_CONTROL), Some(id), None) if id == owner => acl.or(Some(Acl::Private)),
            (Some("READ"), None, Some(ALL_USERS)) => Some(Acl::PublicRead),
            _ => return Err(Error::unsupported(OTHER_GRANTS)),
        };
    }
    acl.ok_or_else(|| Error::unsupported("an ACL without grants"))
}

/// The ACL that the request's headers ask for.
pub(super) fn from_headers(call: &Call) -> Result<Option<Acl>> {
    let mut asked = None;
    for (name, value) in &call.headers {
        let text = || String::from_utf8_lossy(value.as_bytes());
        let acl = match (name.as_str(), value.as_bytes()) {
            (CANNED, b"") => continue,
            (CANNED, b"private" | b"bucket-owner-full-control") => Acl::Private,
            (CANNED, b"public-read") => Acl::PublicRead,
            (CANNED, _) => return Err(Error::unsupported(format_args!("{CANNED}: {}", text()))),
            (GRANT_READ, _) if text().replace(['"', ' '], "").strip_prefix("uri=") == Some(ALL_USERS) => {
                Acl::PublicRead
            }
            (name, _) if name.starts_with("x-amz-grant-") => return Err(Error::unsupported(OTHER_GRANTS)),
            _ => continue,
        };
        asked = merge(asked, Some(acl))?;
    }
    Ok(asked)
}

fn merge(first: Option<Acl>, second: Option<Acl>) -> Result<Option<Acl>> {
    match first.zip(second) {
        Some((first, second)) if first != second => Err(Error::request("the request has two different ACLs")),
        _ => Ok(first.or(second)),
    }
}

fn from_request(call: &Call, body: &[u8], owner: &str) -> Result<Option<Acl>> {
    merge(from_headers(call)?, POLICY.parse_optional(body)?.map(|policy| from_xml(&policy, owner)).transpose()?)
}

/// Refuses the ACL in the headers unless it already holds, or the operation's handler deals with it.
pub(super) async fn check_headers(call: &Call, operation: Operation) -> Result<()> {
    match (from_headers(call), operation) {
        (Ok(None | Some(Acl::Private)), _) | (Ok(_), Operation::PutBucketAcl | Operation::PutObjectAcl) => Ok(()),
        (Ok(_), Operation::CreateBucket) if call.header("x-amz-object-ownership").is_some() => {
            Err(Error::request("BucketOwnerEnforced disables ACLs; use a bucket policy instead"))
        }
        (Ok(_), Operation::CreateBucket) => Ok(()),
        (Ok(_), _) if call.address.key.is_empty() => Err(Error::unsupported("an ACL in this operation")),
        (Ok(_), _) => require_on_object(call, Acl::PublicRead).await,
        (Err(error), _) => {
            let is_public = matches!(call.header(CANNED), Some("public-read-write" | "authenticated-read"));
            if is_public && operation != Operation::CreateBucket {
                check_block(call).await?;
            }
            Err(error)
        }
    }
}

async fn check_block(call: &Call) -> Result<()> {
    match call.settings().await?.settings.and_then(|settings| settings.public_access_block) {
        Some(block) if block.block_acls => Err(Error::denied("the bucket's public access block refuses public ACLs")),
        _ => Ok(()),
    }
}

fn object_path(call: &Call) -> Result<RemotePath> {
    Ok(path_of_key(&call.address.bucket, &call.address.key).map_err(Problem::from)?)
}

pub(super) fn asks_for_private(call: &Call) -> bool {
    matches!(from_headers(call), Ok(Some(Acl::Private)))
}

/// Refuses a private upload that only the bucket's ACL makes public, because S3 would keep it private (P9).
pub(super) async fn check_private_upload(call: &Call, bucket: &GetBucketSettingsReply) -> Result<()> {
    let block = bucket.settings.as_ref().and_then(|settings| settings.public_access_block).unwrap_or_default();
    // The bucket's ACL is one of the grants. If none is in force, the installation forbids public access.
    if !bucket.public_acl || block.ignore_acls || !asks_for_private(call) || count_public_grants(call).await? != 1 {
        return Ok(());
    }
    Err(Error::request(
        "the object cannot be private, because the bucket ACL public-read makes every object public; upload it \
         without an ACL, or replace the bucket ACL with a bucket policy that names the public directories",
    ))
}

/// The number of grants that let everyone read the request's key.
async fn count_public_grants(call: &Call) -> Result<usize> {
    let path = object_path(call)?;
    // The grants at the ancestors sort first, so they are on the first page.
    let page = call.caller.grants().list_public(&path).next_page().await;
    let grants = page.map_err(|error| Error::from(error).recode(Code::NoSuchKey, Code::AccessDenied))?;
    let in_force = grants.iter().flatten().filter(|grant| !grant.suspended && grant.rights.contains(Rights::READ));
    Ok(in_force.filter(|grant| grant.path != path && grant.path.contains(&path)).count())
}

/// The ACL that holds for the request's key and version. Only a current version can be public.
async fn of_object(call: &Call) -> Result<Acl> {
    let mut is_public = count_public_grants(call).await? > 0;
    if is_public && call.version()?.is_some() {
        let request = GetObjectRequest { bucket: call.bucket(), key: call.key(), ..GetObjectRequest::default() };
        is_public = match ObjectInfo::get(call, request).await {
            Err(error) if error.code == Code::NoSuchKey => false,
            current => current?.entry.version == call.object().await?.entry.version,
        };
    }
    Ok(if is_public { Acl::PublicRead } else { Acl::Private })
}

async fn require_on_object(call: &Call, asked: Acl) -> Result<()> {
    if asked == Acl::PublicRead {
        check_block(call).await?;
    }
    if of_object(call).await? == asked {
        return Ok(());
    }
    let directory = object_path(call)?.parent().unwrap_or_else(RemotePath::root);
    Err(Error::unsupported(match asked {
        Acl::PublicRead => format!(
            "ACLs on single objects; publish the directory with `dbfs grant add {directory} --everyone --rights read`"
        ),
        Acl::Private => {
            "private objects below a public path; move the object, or publish only other directories, with \
                         a bucket policy or `dbfs grant`"
                .to_owned()
        }
    }))
}

pub(super) async fn get_for_bucket(call: &Call) -> Result<Response> {
    let settings = call.settings().await?;
    Ok(to_xml(&settings.owner, if settings.public_acl { Acl::PublicRead } else { Acl::Private }).into_response())
}

pub(super) async fn put_for_bucket(call: &Call, body: &[u8]) -> Result<Response> {
    let settings = call.settings_with_rules().await?;
    match from_request(call, body, &settings.owner)? {
        Some(Acl::PublicRead) => call.apply_and_respond(Action::SetPublicAcl(true), StatusCode::OK).await,
        Some(Acl::Private) if settings.public_acl => {
            call.apply_and_respond(Action::SetPublicAcl(false), StatusCode::OK).await
        }
        Some(Acl::Private) | None => Ok(StatusCode::OK.into_response()),
    }
}

pub(super) async fn get_for_object(call: &Call) -> Result<Response> {
    let owner = call.object().await?.entry.owner;
    Ok(to_xml(&owner, of_object(call).await?).into_response())
}

pub(super) async fn put_for_object(call: &Call, body: &[u8]) -> Result<Response> {
    if let Some(asked) = from_request(call, body, &call.object().await?.entry.owner)? {
        require_on_object(call, asked).await?;
    }
    Ok(StatusCode::OK.into_response())
}

pub(super) async fn get_ownership_controls(call: &Call) -> Result<Response> {
    call.rules().await?;
    Err(Error::new(Code::OwnershipControlsNotFoundError, "the bucket has no ownership controls"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shown_acl_is_accepted_only_for_its_owner() {
        let document = to_xml("ann", Acl::Private).finish();
        assert_eq!(
            document,
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\
             <AccessControlPolicy xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><AccessControlList><Grant>\
             <Grantee xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" xsi:type=\"CanonicalUser\">\
             <DisplayName>ann</DisplayName><ID>ann</ID></Grantee><Permission>FULL_CONTROL</Permission></Grant>\
             </AccessControlList><Owner><DisplayName>ann</DisplayName><ID>ann</ID></Owner></AccessControlPolicy>"
        );
        let read = |document: &str, owner| from_xml(&POLICY.parse(document.as_bytes()).unwrap(), owner).ok();
        assert_eq!([read(&document, "ann"), read(&document, "bob")], [Some(Acl::Private), None]);
        let public = to_xml("ann", Acl::PublicRead).finish();
        assert_eq!(read(&public, "ann"), Some(Acl::PublicRead));
        assert_eq!(read(&public.replace(">READ<", ">WRITE<"), "ann"), None);
        assert_eq!(read(&public.replace("AllUsers", "AuthenticatedUsers"), "ann"), None);
    }
}
