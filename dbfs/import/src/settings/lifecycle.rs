//! Translates lifecycle rules. A rule may lose an action but never a condition, so it cannot expire more than before.

use gateway::foreign_settings::parse_lifecycle;
use proto::objects::v1::LifecycleRule;
use s3_client::source::Element;

use super::omission::Omission;
use crate::mapping::Mapping;

const ACTIONS: [&str; 3] = ["Expiration", "NoncurrentVersionExpiration", "AbortIncompleteMultipartUpload"];
/// The transitions, and the extensions of MinIO.
const UNSUPPORTED_ACTIONS: [&str; 5] = [
    "Transition",
    "NoncurrentVersionTransition",
    "DelMarkerExpiration",
    "AllVersionsExpiration",
    "ExpiredObjectAllVersions",
];
const ID_CHARS_MAX: usize = 255;

/// Returns the rules that apply to imported keys, limited to the destination path.
pub(super) fn translate(root: &Element, mapping: &Mapping, omissions: &mut Vec<Omission>) -> Vec<LifecycleRule> {
    let mut rules = Vec::new();
    for (number, rule) in (1..).zip(root.all("Rule")) {
        if mapping.map_prefix(prefix_of(rule)).is_none() {
            continue;
        }
        let id = match rule.text_of("ID") {
            "" => format!("rule-{number}"),
            id => id.to_owned(),
        };
        let mut omit = |reason: String| omissions.push(Omission::new("lifecycle", format!("rule {id:?}: {reason}")));
        let mut rule = rule.clone();
        let removed = remove_unsupported(&mut rule);
        if !removed.is_empty() {
            omit(format!("DBFS does not support {}", removed.join(", ")));
            if ACTIONS.into_iter().all(|action| rule.find(action).is_none()) {
                continue;
            }
        }
        if add_missing_days(&mut rule) {
            omit("DBFS removes surplus versions after 1 day instead of at once".to_owned());
        }
        match parse_lifecycle(format!("<LifecycleConfiguration>{rule}</LifecycleConfiguration>").as_bytes()) {
            Ok(parsed) => rules.extend(parsed.into_iter().filter_map(|rule| relocate(rule, &id, mapping))),
            Err(reason) => omit(reason),
        }
    }
    rules
}

fn prefix_of(rule: &Element) -> &str {
    let filter = rule.find("Filter");
    let parents = [Some(rule), filter, filter.and_then(|filter| filter.find("And"))];
    parents.into_iter().flatten().map(|it| it.text_of("Prefix")).find(|it| !it.is_empty()).unwrap_or_default()
}

/// Returns the names of the removed actions, except for those that were turned off.
fn remove_unsupported(parent: &mut Element) -> Vec<String> {
    let mut removed = Vec::new();
    parent.children.retain_mut(|child| {
        let is_unsupported = UNSUPPORTED_ACTIONS.contains(&child.name.as_str());
        if is_unsupported && (child.text == "true" || !child.children.is_empty()) {
            removed.push(child.name.clone());
        } else if child.name == "Expiration" {
            removed.extend(remove_unsupported(child));
        }
        !is_unsupported
    });
    removed.dedup();
    removed
}

/// Unlike S3, MinIO accepts a number of versions without an age. Returns whether the shortest age was added.
fn add_missing_days(rule: &mut Element) -> bool {
    let has_count = |action: &Element| action.find("NewerNoncurrentVersions").is_some();
    let action = rule.children.iter_mut().find(|action| has_count(action) && action.find("NoncurrentDays").is_none());
    let Some(action) = action else { return false };
    action.children.push(Element { name: "NoncurrentDays".to_owned(), text: "1".to_owned(), children: Vec::new() });
    true
}

fn relocate(rule: LifecycleRule, id: &str, mapping: &Mapping) -> Option<LifecycleRule> {
    let prefix = mapping.map_prefix(&rule.prefix)?;
    // Several sources with the same ids may share a bucket.
    let id = id.chars().chain((!mapping.prefix.is_empty()).then_some('@')).chain(mapping.prefix.chars());
    // The original form may have no element for a prefix.
    let form = rule.form.filter(|_| prefix == rule.prefix);
    Some(LifecycleRule { id: id.take(ID_CHARS_MAX).collect(), prefix, form, ..rule })
}
