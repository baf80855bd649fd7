//! Translates a bucket's policy and ACL into grants to everyone.
//!
//! Invariant (P9): the grants allow nothing that the source refuses. A statement is narrowed or dropped, and one that
//! denies anything prevents all grants.

use std::collections::BTreeMap;

use gateway::foreign_settings::{parse_policy, parse_policy_json};
use proto::objects::v1::PublicPath;
use proto::rights::Rights;
use s3_client::source::Element;
use serde_json::{Value, json};

use super::omission::Omission;

/// Rights by directory. A directory is relative to its bucket, and is empty or ends with a slash.
pub(super) type Grants = BTreeMap<String, Rights>;

pub(super) fn add(grants: &mut Grants, directory: String, rights: Rights) {
    let held = grants.entry(directory).or_default();
    *held = held.union(rights);
}

/// Includes the rights that `directory` inherits.
pub(super) fn rights_at(grants: &Grants, directory: &str) -> Rights {
    let above = grants.iter().filter(|(granted, _)| directory.starts_with(granted.as_str()));
    above.fold(Rights::NONE, |all, (_, rights)| all.union(*rights))
}

pub(super) fn from_paths(paths: &[PublicPath]) -> Grants {
    let mut grants = Grants::new();
    for PublicPath { path, rights } in paths {
        let directory = path.split_terminator('/').skip(2).flat_map(|name| [name, "/"]).collect();
        add(&mut grants, directory, Rights::from_known_bits(*rights));
    }
    grants
}

pub(super) fn path_of(bucket: &str, directory: &str) -> String {
    format!("/{bucket}/{directory}").trim_end_matches('/').to_owned()
}

/// Fails if the policy may restrict access.
pub(super) fn from_policy(bucket: &str, text: &str, omissions: &mut Vec<Omission>) -> Result<Grants, String> {
    let mut policy = parse_policy_json(text)?;
    sort_texts(&mut policy);
    let statements = elements(&policy, "Statement");
    let allows = |statement: &Value| texts(statement, "Effect").map(str::to_ascii_lowercase).eq(["allow"]);
    if let Some(index) = statements.iter().position(|statement| !allows(statement)) {
        return Err(format!("statement {} denies access, which grants cannot express", index + 1));
    }
    let parse = |statement: &Value| parse_policy(bucket, &json!({"Statement": statement}).to_string());
    let mut paths = Vec::new();
    for (number, statement) in (1..).zip(statements) {
        match parse(statement) {
            Ok(exact) => paths.extend(exact),
            // Any right in a bucket includes this action.
            Err(_) if texts(statement, "Action").eq(["s3:GetBucketLocation"]) => {}
            Err(reason) => {
                let kept = Vec::from_iter(narrow(statement).iter().filter_map(|it| parse(it).ok()).flatten());
                let extent = if kept.is_empty() { "" } else { "a part of " };
                omissions.push(Omission::new("policy", format!("{extent}statement {number}: {reason}")));
                paths.extend(kept);
            }
        }
    }
    Ok(from_paths(&paths))
}

/// MinIO returns lists in random order, which would give one omission different reasons.
fn sort_texts(value: &mut Value) {
    match value {
        Value::Array(items) => {
            items.sort_by(|left, right| left.as_str().cmp(&right.as_str()));
            items.iter_mut().for_each(sort_texts);
        }
        Value::Object(fields) => fields.values_mut().for_each(sort_texts),
        _ => {}
    }
}

/// Returns statements that `statement` implies, each with one resource and one action that a grant can express.
/// `mc anonymous set` writes the directory `d` as the prefix `d`, which is narrowed to `d/`.
fn narrow(statement: &Value) -> Vec<Value> {
    let mut statement = statement.clone();
    if let Some(Value::Array(prefixes)) = statement.pointer_mut("/Condition/StringEquals/s3:prefix") {
        for prefix in prefixes {
            if let Some(name) = prefix.as_str().filter(|it| !it.is_empty() && !it.ends_with('/')) {
                *prefix = format!("{name}/").into();
            }
        }
    }
    let is_allowed = |action: &&str| {
        let mut patterns = texts(&statement, "Action").map(str::to_ascii_lowercase);
        patterns.any(|it| it == *action || it.strip_suffix('*').is_some_and(|start| action.starts_with(start)))
    };
    let mut common = statement.as_object().cloned().unwrap_or_default();
    let mut narrowed = Vec::new();
    for action in ["s3:getobject", "s3:listbucket"].into_iter().filter(is_allowed) {
        for resource in texts(&statement, "Resource") {
            let name = resource.strip_suffix('*').filter(|start| start.contains('/') && !start.ends_with('/'));
            let resource = name.map_or_else(|| resource.to_owned(), |name| format!("{name}/*"));
            common.insert("Action".to_owned(), action.into());
            common.insert("Resource".to_owned(), resource.into());
            narrowed.push(Value::Object(common.clone()));
        }
    }
    narrowed
}

/// The values of an element, which may be one value or an array.
fn elements<'a>(parent: &'a Value, name: &str) -> &'a [Value] {
    match parent.get(name) {
        Some(Value::Array(values)) => values,
        Some(value) => std::slice::from_ref(value),
        None => &[],
    }
}

fn texts<'a>(parent: &'a Value, name: &'static str) -> impl Iterator<Item = &'a str> {
    elements(parent, name).iter().filter_map(Value::as_str)
}

/// Whether a bucket's ACL lets everyone list it. In S3, reading depends on the ACL of each object.
pub(super) fn acl_allows_listing(acl: &Element, omissions: &mut Vec<Omission>) -> bool {
    let owner = acl.find("Owner").map_or("", |owner| owner.text_of("ID"));
    let mut allows = false;
    for grant in acl.all("AccessControlList").flat_map(|list| list.all("Grant")) {
        let mut names = grant.all("Grantee").flat_map(|it| ["URI", "ID", "EmailAddress"].map(|name| it.text_of(name)));
        let Some(grantee) = names.find(|name| !name.is_empty()).filter(|name| *name != owner) else { continue };
        let reason = match grant.text_of("Permission") {
            "READ" if grantee.ends_with("/global/AllUsers") => {
                allows = true;
                "a public ACL allows only listing, and the ACLs of objects are not read".to_owned()
            }
            permission => format!("{permission} for {grantee}"),
        };
        omissions.push(Omission::new("acl", format!("{reason}; use `dbfs grant`")));
    }
    allows
}
