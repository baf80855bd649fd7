//! Tests the translation of settings, and their merge with those of a DBFS bucket.

use bytes::Bytes;
use proto::objects::v1::change::Action;
use proto::objects::v1::{LifecycleRule, Pair};
use proto::rights::Rights;

use super::merge::{Destination, Merge};
use super::omission::Omission;
use super::wanted::{Documents, Wanted};
use crate::mapping::Mapping;

pub(super) const POLICY: &str =
    r#"{"Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::old/*"}]}"#;
pub(super) const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter></Filter>\
    <Expiration><Days>3</Days></Expiration></Rule></LifecycleConfiguration>";
pub(super) const ACL: &str = "<P><AccessControlList><Grant><Grantee><URI>groups/global/AllUsers</URI></Grantee>\
    <Permission>READ</Permission></Grant></AccessControlList></P>";
const LOCK: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
    <Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
const TAGS: &str = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
const ALL: [(&str, &str); 4] = [("policy", POLICY), ("lifecycle", LIFECYCLE), ("object-lock", LOCK), ("tagging", TAGS)];

pub(super) fn mapping(source_prefix: &str, prefix: &str) -> Mapping {
    let [source_bucket, source_prefix, bucket, prefix] = ["old", source_prefix, "new", prefix].map(str::to_owned);
    let path = format!("/{bucket}/{prefix}").trim_end_matches('/').parse().unwrap();
    Mapping { source_bucket, source_prefix, bucket, prefix, path }
}

fn translate(documents: &[(&'static str, &str)], mapping: &Mapping) -> Wanted {
    let documents = documents.iter().map(|(name, text)| (*name, Ok(Bytes::copy_from_slice(text.as_bytes()))));
    Wanted::translate(&Documents::from_iter(documents), mapping)
}

fn merge(documents: &[(&'static str, &str)], bucket: &Destination, prefix: &str) -> Merge {
    let mapping = mapping("", prefix);
    Merge::of(&translate(documents, &mapping), bucket, &mapping)
}

fn names(omissions: &[Omission]) -> Vec<&str> {
    omissions.iter().map(|omission| omission.setting).collect()
}

fn grants(wanted: &Wanted) -> String {
    Vec::from_iter(wanted.public.iter().map(|(directory, rights)| format!("{directory}={rights}"))).join(" ")
}

#[test]
fn new_bucket_gets_its_lock_first_and_its_lifecycle_last() {
    let Merge { before, after, omissions, .. } = merge(&ALL, &Destination::default(), "");
    assert_eq!(Vec::from_iter(before.iter().map(|step| step.setting)), ["versioning", "object-lock"]);
    assert_eq!(Vec::from_iter(after.iter().map(|it| it.setting)), ["policy", "object-lock", "tagging", "lifecycle"]);
    assert_eq!(omissions, []);
}

#[test]
fn rules_move_below_the_destination_path() {
    for (prefix, expected) in [("", Some("to/")), ("fr", Some("to/")), ("from/a", Some("to/a")), ("from2", None)] {
        let document = LIFECYCLE.replace("<Filter>", &format!("<Filter><Prefix>{prefix}</Prefix>"));
        let rules = translate(&[("lifecycle", &document)], &mapping("from/", "to/")).lifecycle;
        assert_eq!(rules.first().map(|rule| rule.prefix.as_str()), expected, "{prefix}");
    }
}

#[test]
fn rule_may_lose_an_action_but_not_a_condition() {
    for (place, addition, kept) in [
        ("<Rule>", "<Transition><Days>1</Days></Transition>", 1),
        ("<Expiration>", "<ExpiredObjectAllVersions>true</ExpiredObjectAllVersions>", 1),
        ("<Filter>", "<Not><Prefix>a</Prefix></Not>", 0),
    ] {
        let document = LIFECYCLE.replace(place, &format!("{place}{addition}"));
        let wanted = translate(&[("lifecycle", &document)], &mapping("", ""));
        assert_eq!((wanted.lifecycle.len(), names(&wanted.omissions)), (kept, vec!["lifecycle"]), "{addition}");
    }
}

#[test]
fn inexact_statement_is_named_and_never_widened() {
    for (old, new, expected) in [
        ("s3:GetObject", "s3:*", "to/=read"),
        ("old/*", "old/pub*", "to/pub/=read"),
        ("old/*", "old/*.png", ""),
        ("old/*", "old/key", ""),
        ("GetObject", "PutObject", ""),
        ("Action", "NotAction", ""),
        (r#""*","#, r#"{"AWS":"ann"},"#, ""),
        ("}]", r#","Condition":{"Bool":{"aws:SecureTransport":"true"}}}]"#, ""),
        ("}]", r#"},{"Effect":"Deny"}]"#, ""),
        ("[{", r#"[{"Effect":"Deny","#, ""),
    ] {
        let wanted = translate(&[("policy", &POLICY.replace(old, new))], &mapping("", "to/"));
        assert_eq!((grants(&wanted).as_str(), names(&wanted.omissions)), (expected, vec!["policy"]), "{new}");
    }
}

#[test]
fn order_of_actions_does_not_change_the_omission() {
    let omissions = |actions: &str| {
        translate(&[("policy", &POLICY.replace(r#""s3:GetObject""#, actions))], &mapping("", "")).omissions
    };
    assert_eq!(omissions(r#"["s3:A","s3:B"]"#), omissions(r#"["s3:B","s3:A"]"#));
}

#[test]
fn blocked_access_is_not_granted() {
    for (flag, expected) in [("IgnorePublicAcls", "=read"), ("RestrictPublicBuckets", "=list"), ("Unknown", "")] {
        let block = format!("<PublicAccessBlockConfiguration><{flag}>true</{flag}></PublicAccessBlockConfiguration>");
        let wanted = translate(&[("policy", POLICY), ("acl", ACL), ("publicAccessBlock", &block)], &mapping("", ""));
        assert_eq!(grants(&wanted), expected, "{flag}");
    }
}

#[test]
fn other_files_are_not_exposed_expired_or_locked() {
    let bucket = Destination { has_files: true, other_key: Some("to/mine".to_owned()), ..Destination::default() };
    let merge = merge(&ALL, &bucket, "to/");
    assert!(merge.after.is_empty() && !merge.has_object_lock);
    assert_eq!(names(&merge.omissions), ["object-lock", "policy", "tagging", "lifecycle"]);
}

#[test]
fn own_settings_stay_and_are_named_if_they_affect_the_import() {
    let mut bucket = Destination::default();
    let [id, prefix] = ["r", "own/"].map(str::to_owned);
    bucket.rules.lifecycle =
        vec![LifecycleRule { id, prefix, enabled: true, expire_days: Some(9), ..Default::default() }];
    bucket.rules.tags = vec![Pair::new("own", "tag")];
    bucket.public.insert("own/".to_owned(), Rights::READ);
    assert_eq!(names(&merge(&ALL, &bucket, "").omissions), ["tagging", "lifecycle"]);
    assert_eq!(names(&merge(&[], &bucket, "own/below/").omissions), ["policy", "lifecycle"]);

    let beside = merge(&ALL[..2], &bucket, "to/");
    assert_eq!(beside.omissions, []);
    assert!(matches!(&beside.after[0].action, Action::SetPolicy(policy) if policy.paths.len() == 2));
    assert!(matches!(&beside.after[1].action, Action::SetLifecycle(set) if set.rules.len() == 2));
}

#[test]
fn default_encryption_is_an_omission_unless_it_is_that_of_every_aws_bucket() {
    for (algorithm, expected) in [("AES256", vec![]), ("aws:kms", vec!["encryption"])] {
        let document = format!(
            "<C><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>{algorithm}</SSEAlgorithm>\
             </ApplyServerSideEncryptionByDefault></Rule></C>"
        );
        assert_eq!(names(&merge(&[("encryption", &document)], &Destination::default(), "").omissions), expected);
    }
}
