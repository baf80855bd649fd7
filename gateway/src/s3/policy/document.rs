//! Translates between a policy document and grants to everyone.
//!
//! Invariant: a policy is accepted only if grants give exactly the access that it describes. Any other policy is
//! refused with an error that names the element.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use proto::objects::is_name;
use proto::objects::v1::{PublicPath, SetPolicy};
use proto::rights::Rights;
use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value, json};

use crate::s3::error::{Code, Error, Result};

const POLICY_BYTES_MAX: usize = 20 << 10;
const VERSIONS: [&str; 2] = ["2012-10-17", "2008-10-17"];
const ARN: &str = "arn:aws:s3:::";
const GET_OBJECT: &str = "s3:GetObject";
const LIST_BUCKET: &str = "s3:ListBucket";
/// Anyone with a right in the bucket may ask for its location, so this action needs no grant.
const GET_LOCATION: &str = "s3:GetBucketLocation";

/// The rights by directory. A directory is relative to the bucket, and is empty or ends with a slash.
type Grants<'a> = BTreeMap<&'a str, Rights>;

pub(in crate::s3) fn parse(bucket: &str, body: &[u8]) -> Result<SetPolicy> {
    let text = str::from_utf8(body).map_err(malformed)?.trim_start_matches('\u{feff}');
    let document = parse_json(text)?;
    let policy = object(&document, "the policy", &["Version", "Id", "ID", "Statement"])?;
    if policy.get("Version").is_some_and(|version| !VERSIONS.iter().any(|known| version == known)) {
        return Err(malformed("Version must be 2012-10-17 or 2008-10-17"));
    }
    let mut grants = Grants::new();
    for statement in elements(policy, "Statement")? {
        add_statement(bucket, statement, &mut grants)?;
    }
    if grants.is_empty() {
        return Err(Error::unsupported(format_args!("a policy that allows only {GET_LOCATION}")));
    }
    let paths = grants.into_iter().map(|(directory, rights)| PublicPath {
        path: format!("/{bucket}/{directory}").trim_end_matches('/').to_owned(),
        rights: rights.bits(),
    });
    Ok(SetPolicy { policy: text.to_owned(), paths: paths.collect() })
}

pub(in crate::s3) fn parse_json(text: &str) -> Result<Value> {
    if text.len() > POLICY_BYTES_MAX {
        return Err(malformed(format!("it has more than {POLICY_BYTES_MAX} bytes")));
    }
    serde_json::from_str::<UniqueNames>(text).map_err(malformed)?;
    serde_json::from_str(text).map_err(malformed)
}

fn add_statement<'a>(bucket: &str, statement: &'a Value, grants: &mut Grants<'a>) -> Result<()> {
    let statement = object(statement, "Statement", &["Sid", "Effect", "Principal", "Action", "Resource", "Condition"])?;
    match statement.get("Effect").and_then(Value::as_str) {
        Some(effect) if effect.eq_ignore_ascii_case("Allow") => {}
        Some(effect) if effect.eq_ignore_ascii_case("Deny") => return Err(Error::unsupported("the Effect Deny")),
        _ => return Err(malformed("Effect must be Allow or Deny")),
    }
    require_everyone(statement)?;
    let (mut names_bucket, mut directories) = (false, Vec::new());
    for resource in texts(statement, "Resource")? {
        let (is_bucket, directory) = parse_resource(bucket, resource)?;
        names_bucket |= is_bucket;
        directories.extend(directory);
    }
    let prefixes = statement.get("Condition").map(parse_condition).transpose()?.flatten();
    let mut applies = false;
    for action in texts(statement, "Action")? {
        let (right, targets) = match [GET_OBJECT, LIST_BUCKET, GET_LOCATION].map(|it| it.eq_ignore_ascii_case(action)) {
            [false, false, false] => {
                let others = format!("the Action {action}; use {GET_OBJECT}, {LIST_BUCKET} and {GET_LOCATION}");
                return Err(Error::unsupported(others));
            }
            [_, false, _] if prefixes.is_some() => {
                return Err(Error::unsupported(format_args!("a Condition on the Action {action}")));
            }
            [true, ..] => (Rights::READ, directories.as_slice()),
            _ if !names_bucket => continue,
            [_, true, _] => (Rights::LIST, prefixes.as_deref().unwrap_or(&[""])),
            _ => {
                applies = true;
                continue;
            }
        };
        for directory in targets {
            let rights = grants.entry(*directory).or_insert(Rights::NONE);
            (*rights, applies) = (rights.union(right), true);
        }
    }
    if applies { Ok(()) } else { Err(malformed("no Action of a Statement applies to its Resource")) }
}

fn require_everyone(statement: &Map<String, Value>) -> Result<()> {
    let principals = match statement.get("Principal") {
        Some(Value::Object(kinds)) if kinds.len() == 1 && kinds.contains_key("AWS") => texts(kinds, "AWS")?,
        Some(Value::Object(_)) => vec![""],
        _ => texts(statement, "Principal")?,
    };
    match principals.iter().all(|principal| *principal == "*") {
        true => Ok(()),
        false => Err(Error::unsupported("a Principal other than *; use `dbfs grant` for users and groups")),
    }
}

/// Returns whether `resource` matches the bucket itself, and the directory whose objects it matches.
fn parse_resource<'a>(bucket: &str, resource: &'a str) -> Result<(bool, Option<&'a str>)> {
    let name = resource.strip_prefix(ARN).or((resource == "*").then_some(resource)).unwrap_or_default();
    // A policy applies only to its own bucket, so a wildcard for the whole rest of the name matches no other.
    let is_wildcard = |name: &str| name == "*" || name.strip_suffix('*') == Some(bucket);
    match name.split_once('/') {
        None if name == bucket => Ok((true, None)),
        None if is_wildcard(name) => Ok((true, Some(""))),
        Some((name, keys)) if name == bucket || is_wildcard(name) && keys == "*" => {
            let directory = keys.strip_suffix('*').filter(|prefix| is_directory(prefix)).ok_or_else(|| {
                Error::unsupported(format_args!("the Resource {resource}; write BUCKET/* or BUCKET/DIRECTORY/*"))
            })?;
            Ok((false, Some(directory)))
        }
        _ => Err(malformed(format!("the Resource {resource} is not {ARN}{bucket} or below it"))),
    }
}

/// Returns the directories to which a condition limits listings, or `None` for an empty condition. One exact prefix is
/// enough to list all keys below it, so both operators give the same right.
fn parse_condition(condition: &Value) -> Result<Option<Vec<&str>>> {
    let unsupported = || Error::unsupported(format_args!("the Condition {condition}; only s3:prefix DIRECTORY/*"));
    let mut operators = condition.as_object().ok_or_else(unsupported)?.iter();
    let Some((operator, keys)) = operators.next() else { return Ok(None) };
    let keys = keys.as_object().filter(|keys| keys.len() == 1 && operators.len() == 0).ok_or_else(unsupported)?;
    let key = keys.keys().find(|key| key.eq_ignore_ascii_case("s3:prefix")).ok_or_else(unsupported)?;
    let directories = texts(keys, key)?.into_iter().map(|prefix| match operator.as_str() {
        "StringEquals" => Some(prefix),
        "StringLike" => prefix.strip_suffix('*').or(Some(prefix)),
        _ => None,
    });
    let directories = directories.map(|prefix| prefix.filter(|prefix| is_directory(prefix)).ok_or_else(unsupported));
    directories.collect::<Result<_>>().map(Some)
}

/// Whether `prefix` is empty, or a path that ends with a slash and has no wildcard or variable.
fn is_directory(prefix: &str) -> bool {
    let is_literal = !prefix.contains(['*', '?']) && !prefix.contains("${");
    prefix.is_empty() || is_literal && prefix.strip_suffix('/').is_some_and(|path| path.split('/').all(is_name))
}

fn object<'a>(value: &'a Value, name: &str, known: &[&str]) -> Result<&'a Map<String, Value>> {
    let object = value.as_object().ok_or_else(|| malformed(format!("{name} must be a JSON object")))?;
    match object.keys().find(|key| !known.contains(&key.as_str())) {
        Some(key) => Err(malformed(format!("{name} has the unsupported element {key}"))),
        None => Ok(object),
    }
}

/// The values of a required element, which may be one value or an array.
fn elements<'a>(parent: &'a Map<String, Value>, name: &str) -> Result<&'a [Value]> {
    match parent.get(name) {
        Some(Value::Array(values)) if !values.is_empty() => Ok(values),
        Some(Value::Array(_)) | None => Err(malformed(format!("{name} is missing or empty"))),
        Some(value) => Ok(std::slice::from_ref(value)),
    }
}

fn texts<'a>(parent: &'a Map<String, Value>, name: &str) -> Result<Vec<&'a str>> {
    let texts: Option<_> = elements(parent, name)?.iter().map(Value::as_str).collect();
    texts.ok_or_else(|| malformed(format!("{name} must be a string or an array of strings")))
}

fn malformed(reason: impl fmt::Display) -> Error {
    Error::new(Code::MalformedPolicy, format!("the policy is invalid: {reason}"))
}

/// JSON of strings, arrays and objects without a repeated name. [`Value`] keeps only the last value of a name, and so
/// could drop a restriction.
struct UniqueNames;

impl<'de> Deserialize<'de> for UniqueNames {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        deserializer.deserialize_any(Self)
    }
}

impl<'de> Visitor<'de> for UniqueNames {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, an array or an object")
    }

    fn visit_str<E>(self, _: &str) -> std::result::Result<Self, E> {
        Ok(self)
    }

    fn visit_bool<E>(self, _: bool) -> std::result::Result<Self, E> {
        Ok(self)
    }

    fn visit_u64<E>(self, _: u64) -> std::result::Result<Self, E> {
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> std::result::Result<Self, A::Error> {
        while items.next_element::<Self>()?.is_some() {}
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> std::result::Result<Self, A::Error> {
        let mut names = BTreeSet::new();
        while let Some((name, Self)) = entries.next_entry::<String, Self>()? {
            if let Some(name) = names.replace(name) {
                return Err(de::Error::custom(format_args!("the element {name} occurs twice")));
            }
        }
        Ok(self)
    }
}

/// The policy that describes `paths`.
pub(in crate::s3) fn generate(bucket: &str, paths: &[PublicPath]) -> String {
    let patterns = |right| {
        let granted = paths.iter().filter(move |path| Rights::from_known_bits(path.rights).contains(right));
        granted.map(|path| {
            let directories = path.path.split('/').skip(2).map(|name| format!("{}/", escape(name)));
            directories.chain(["*".to_owned()]).collect::<String>()
        })
    };
    let allow = |action: &str, resources: Vec<String>| json!({"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": [action], "Resource": resources});
    let mut statements = vec![allow(GET_LOCATION, vec![format!("{ARN}{bucket}")])];
    let prefixes: Vec<_> = patterns(Rights::LIST).collect();
    if !prefixes.is_empty() {
        let mut statement = allow(LIST_BUCKET, vec![format!("{ARN}{bucket}")]);
        if let Some(statement) = statement.as_object_mut().filter(|_| !prefixes.iter().any(|prefix| prefix == "*")) {
            statement.insert("Condition".to_owned(), json!({"StringLike": {"s3:prefix": prefixes}}));
        }
        statements.push(statement);
    }
    let objects: Vec<_> = patterns(Rights::READ).map(|keys| format!("{ARN}{bucket}/{keys}")).collect();
    statements.extend((!objects.is_empty()).then(|| allow(GET_OBJECT, objects)));
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

/// Escapes the characters that a policy would read as a wildcard or a variable.
fn escape(name: &str) -> String {
    name.replace("${", "${$}{").replace('*', "${*}").replace('?', "${?}")
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ: &str = r#""Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "ARNb/*""#;
    const LIST: &str = r#""Effect": "Allow", "Principal": "*", "Action": "s3:ListBucket", "Resource": "ARNb""#;

    fn parse_statement(statement: &str) -> Result<SetPolicy> {
        parse("b", format!("\u{feff}{{\r\n\"Statement\": {{{statement}}}}}").replace("ARN", ARN).as_bytes())
    }

    fn list_if(condition: &str) -> String {
        format!(r#"{LIST}, "Condition": {{{condition}}}"#)
    }

    #[test]
    fn enforceable_policies_become_grants_and_back() {
        let both = r#""Sid": "", "Effect": "Allow", "Principal": {"AWS": ["*"]},
            "Action": ["S3:getobject", "s3:ListBucket", "s3:GetBucketLocation"], "Resource": ["ARNb", "ARNb/*"]"#;
        for (statement, expected) in [
            (READ.to_owned(), &[("/b", 2)][..]),
            (READ.replace("b/*", "b/é d/$e/*"), &[("/b/é d/$e", 2)]),
            (READ.replace("ARNb/*", "*"), &[("/b", 2)]),
            (both.to_owned(), &[("/b", 3)]),
            (both.replace("\"ARNb\", ", ""), &[("/b", 2)]),
            (list_if(""), &[("/b", 1)]),
            (list_if(r#""StringEquals": {"s3:prefix": ["d/"]}"#), &[("/b/d", 1)]),
            (list_if(r#""StringLike": {"s3:prefix": ["d/*", "e/f/*"]}"#), &[("/b/d", 1), ("/b/e/f", 1)]),
        ] {
            let paths = parse_statement(&statement).unwrap().paths;
            assert_eq!(paths.iter().map(|it| (it.path.as_str(), it.rights)).collect::<Vec<_>>(), expected);
            assert_eq!(parse("b", generate("b", &paths).as_bytes()).unwrap().paths, paths);
        }
    }

    #[test]
    fn other_policies_are_refused_by_element() {
        let resources = ["b/key", "b/d*", "b/*.png", "b/*/x/*", "b/?/*", "b/${aws:username}/*", "b//*", "b/../*"];
        let resources = resources.into_iter().chain(["other/*", "*/d/*", "b"]);
        let conditions = [
            r#""IpAddress": {"aws:SourceIp": "192.0.2.0/24"}"#,
            r#""Bool": {"aws:SecureTransport": true}"#,
            r#""StringLike": {"s3:prefix": "d*"}"#,
            r#""StringEquals": {"s3:prefix": "d/*"}"#,
            r#""StringNotLike": {"s3:prefix": "d/*"}"#,
            r#""StringEquals": {"s3:prefix": "", "s3:delimiter": "/"}"#,
            r#""StringEquals": {"s3:prefix": "d/"}, "StringLike": {"s3:prefix": "e/*"}"#,
        ];
        let others = [
            (READ.replace("Allow", "Deny"), "Deny"),
            (format!(r#""Effect": "Deny", {READ}"#), "Effect occurs twice"),
            (READ.replace("Principal", "NotPrincipal"), "NotPrincipal"),
            (READ.replace(r#""*","#, r#"{"AWS": "ann"},"#), "Principal"),
            (READ.replace(r#""*","#, r#"{"Service": "*"},"#), "Principal"),
            (READ.replace(r#""*","#, "[],"), "Principal"),
            (READ.replace("GetObject", "Get*"), "s3:Get*"),
            (READ.replace("GetObject", "GetObjectVersion"), "s3:GetObjectVersion"),
            (format!(r#"{READ}, "Condition": {{"StringLike": {{"s3:prefix": "d/*"}}}}"#), "Condition"),
            (LIST.replace("ListBucket", "GetBucketLocation"), "only s3:GetBucketLocation"),
        ];
        let resources = resources.map(|resource| (READ.replace("b/*", resource), "Resource"));
        for (statement, element) in resources.chain(conditions.map(|it| (list_if(it), "Condition"))).chain(others) {
            let message = parse_statement(&statement).unwrap_err().message;
            assert!(message.contains(element), "{statement}: {message}");
        }
    }
}
