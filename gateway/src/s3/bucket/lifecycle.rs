//! Converts lifecycle rules between XML and their stored form. The supernodes apply them.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use proto::objects::v1::change::Action;
use proto::objects::v1::{LifecycleForm, LifecycleRule, LifecycleRules};

use crate::s3::call::Call;
use crate::s3::error::{Code, Error, Result};
use crate::s3::object::tags;
use crate::s3::timestamp;
use crate::s3::xml::read::{Element, Kind, Schema};
use crate::s3::xml::write::Writer;

const RULES_MAX: usize = 1000;
const ID_CHARS_MAX: usize = 255;
const DAY_MILLIS: u64 = 24 * 3600 * 1000;
/// This setting has no effect, because there are no transitions. Terraform waits until it reads it back.
const TRANSITION_SIZE: &str = "x-amz-transition-default-minimum-object-size";
const FIXED_SIZE: &str = "all_storage_classes_128K";
const VARYING_SIZE: &str = "varies_by_storage_class";

const CONFIGURATION: Schema =
    Schema::new("LifecycleConfiguration", Kind::Open(&[Schema::new("Rule", RULE).repeated()]));
const RULE: Kind = Kind::Closed(&[
    Schema::new("AbortIncompleteMultipartUpload", Kind::Closed(&[Schema::new("DaysAfterInitiation", Kind::Int32)])),
    Schema::new("Expiration", EXPIRATION),
    Schema::new("Filter", Kind::Closed(&[AND, LARGER_THAN, SMALLER_THAN, PREFIX, tags::TAG])),
    Schema::new("ID", Kind::Text),
    Schema::new("NoncurrentVersionExpiration", NONCURRENT_EXPIRATION),
    Schema::new("NoncurrentVersionTransition", Kind::Open(&[])).repeated(),
    PREFIX,
    Schema::new("Status", Kind::Text).required(),
    Schema::new("Transition", Kind::Open(&[])).repeated(),
]);
const EXPIRATION: Kind = Kind::Closed(&[
    Schema::new("Date", Kind::IsoTime),
    Schema::new("Days", Kind::Int32),
    Schema::new("ExpiredObjectDeleteMarker", Kind::Bool),
]);
const NONCURRENT_EXPIRATION: Kind =
    Kind::Closed(&[Schema::new("NewerNoncurrentVersions", Kind::Int32), Schema::new("NoncurrentDays", Kind::Int32)]);
const AND: Schema = Schema::new("And", Kind::Closed(&[LARGER_THAN, SMALLER_THAN, PREFIX, tags::TAG.repeated()]));
const LARGER_THAN: Schema = Schema::new("ObjectSizeGreaterThan", Kind::Int64);
const SMALLER_THAN: Schema = Schema::new("ObjectSizeLessThan", Kind::Int64);
const PREFIX: Schema = Schema::new("Prefix", Kind::Text);

pub(in crate::s3) async fn get(call: &Call) -> Result<Response> {
    let rules = call.rules().await?.lifecycle;
    if rules.is_empty() {
        return Err(Error::new(Code::NoSuchLifecycleConfiguration, "the bucket has no lifecycle rules"));
    }
    let varies = rules.iter().any(|rule| rule.form.is_some_and(|form| form.transition_size_varies));
    Ok(([(TRANSITION_SIZE, if varies { VARYING_SIZE } else { FIXED_SIZE })], to_xml(&rules)).into_response())
}

pub(in crate::s3) async fn put(call: &Call, body: &[u8]) -> Result<Response> {
    let (size, mut rules) = (call.header(TRANSITION_SIZE).unwrap_or(FIXED_SIZE), from_xml(body)?);
    if ![FIXED_SIZE, VARYING_SIZE].contains(&size) {
        return Err(Error::argument(format!("{TRANSITION_SIZE} must be {FIXED_SIZE} or {VARYING_SIZE}")));
    }
    for rule in &mut rules {
        rule.form.get_or_insert_default().transition_size_varies = size == VARYING_SIZE;
    }
    call.apply_change(Action::SetLifecycle(LifecycleRules { rules })).await?;
    Ok([(TRANSITION_SIZE, size)].into_response())
}

pub(in crate::s3) async fn delete(call: &Call) -> Result<Response> {
    call.apply_and_respond(Action::SetLifecycle(LifecycleRules::default()), StatusCode::NO_CONTENT).await
}

pub(in crate::s3) fn from_xml(body: &[u8]) -> Result<Vec<LifecycleRule>> {
    let configuration = CONFIGURATION.parse(body)?;
    if !(1..=RULES_MAX).contains(&configuration.all("Rule").count()) {
        return Err(Error::xml(format!("a lifecycle configuration has 1 to {RULES_MAX} rules")));
    }
    let asked = (1..).zip(configuration.all("Rule"));
    let rules: Vec<_> = asked.map(|(number, rule)| read_rule(number, rule)).collect::<Result<_>>()?;
    if rules.iter().map(|rule| &rule.id).collect::<BTreeSet<_>>().len() < rules.len() {
        return Err(Error::argument("two rules have the same ID"));
    }
    Ok(rules)
}

fn read_rule(number: usize, rule: &Element) -> Result<LifecycleRule> {
    if rule.find("Transition").or(rule.find("NoncurrentVersionTransition")).is_some() {
        return Err(Error::unsupported("lifecycle transitions; use `dbfs bucket set --tier`"));
    }
    let id = rule.text("ID").filter(|id| !id.is_empty()).map_or_else(|| format!("rule-{number}"), str::to_owned);
    if id.chars().count() > ID_CHARS_MAX {
        return Err(Error::argument(format!("the ID of a rule has at most {ID_CHARS_MAX} characters")));
    }
    let enabled = match rule.text("Status") {
        Some("Enabled") => true,
        Some("Disabled") => false,
        _ => return Err(Error::xml("the status of a rule must be Enabled or Disabled")),
    };
    let (prefix, filter) = conditions(rule)?;
    let (expiration, noncurrent) = (rule.child("Expiration"), rule.child("NoncurrentVersionExpiration"));
    let converted = LifecycleRule {
        id,
        enabled,
        prefix: prefix.unwrap_or_default().to_owned(),
        tags: tags::read(filter),
        larger_than: size(filter.number("ObjectSizeGreaterThan"))?,
        smaller_than: size(filter.number("ObjectSizeLessThan"))?,
        without_filter: rule.find("Filter").is_none(),
        expire_days: positive(expiration.number("Days"))?,
        expire_wall_millis: expiration.wall_millis("Date"),
        expire_markers: expiration.bool("ExpiredObjectDeleteMarker"),
        noncurrent_days: positive(noncurrent.number("NoncurrentDays"))?,
        noncurrent_kept: positive(noncurrent.number("NewerNoncurrentVersions"))?,
        abort_days: positive(rule.child("AbortIncompleteMultipartUpload").number("DaysAfterInitiation"))?,
        form: rule.find("Filter").map(|outer| LifecycleForm {
            has_prefix: prefix.is_some() || filter.find("Prefix").is_some(),
            has_and: outer.find("And").is_some(),
            transition_size_varies: false,
        }),
    };
    check_actions(&converted).map(|()| converted)
}

const fn expires(rule: &LifecycleRule) -> bool {
    rule.expire_days.is_some() || rule.expire_wall_millis.is_some() || rule.expire_markers.is_some()
}

fn check_actions(rule: &LifecycleRule) -> Result<()> {
    let problem = if !expires(rule) && rule.noncurrent_days.is_none() && rule.abort_days.is_none() {
        "a rule needs at least one action"
    } else if rule.expire_days.is_some() && rule.expire_wall_millis.is_some() {
        "an expiration has either Days or a Date"
    } else if rule.expire_wall_millis.is_some_and(|date| !date.is_multiple_of(DAY_MILLIS)) {
        "an expiration date must be at midnight UTC"
    } else if rule.noncurrent_kept.is_some() && rule.noncurrent_days.is_none() {
        "NewerNoncurrentVersions needs NoncurrentDays"
    } else if rule.abort_days.is_some() && !rule.tags.is_empty() {
        "a rule that aborts multipart uploads cannot filter by tags"
    } else {
        return Ok(());
    };
    Err(Error::argument(problem))
}

/// Returns a rule's prefix, and the element that holds its other conditions. Refuses a rule that has two prefixes, or
/// conditions outside its `And` element, because ignoring a condition would expire too many objects.
fn conditions(rule: &Element) -> Result<(Option<&str>, &Element)> {
    let filter = rule.child("Filter");
    let [of_rule, of_filter] = [rule, filter].map(|parent| parent.text("Prefix").filter(|prefix| !prefix.is_empty()));
    let has_others = ["Tag", "ObjectSizeGreaterThan", "ObjectSizeLessThan"].iter().any(|it| filter.find(it).is_some());
    match (filter.find("And"), of_rule, of_filter) {
        (None, prefix, None) | (None, None, prefix) => Ok((prefix, filter)),
        (Some(and), None, None) if !has_others => Ok((and.text("Prefix"), and)),
        _ => Err(Error::xml("put all conditions of a rule into one And element")),
    }
}

fn positive(number: Option<i64>) -> Result<Option<u32>> {
    let check = |number| u32::try_from(number).ok().filter(|number| *number > 0);
    number.map(|number| check(number).ok_or_else(|| Error::argument("days and counts must be positive"))).transpose()
}

fn size(bytes: Option<i64>) -> Result<Option<u64>> {
    bytes.map(u64::try_from).transpose().map_err(|_| Error::argument("a size cannot be negative"))
}

pub(in crate::s3) fn to_xml(rules: &[LifecycleRule]) -> Writer {
    let mut xml = Writer::new("LifecycleConfiguration");
    for rule in rules {
        xml.open("Rule");
        if let Some(days) = rule.abort_days {
            xml.open("AbortIncompleteMultipartUpload").text("DaysAfterInitiation", days).close();
        }
        if expires(rule) {
            xml.open("Expiration").optional("Date", rule.expire_wall_millis.map(timestamp::format_iso));
            xml.optional("Days", rule.expire_days).optional("ExpiredObjectDeleteMarker", rule.expire_markers).close();
        }
        if !rule.without_filter {
            write_filter(&mut xml, rule);
        }
        xml.text("ID", &rule.id);
        if let Some(days) = rule.noncurrent_days {
            xml.open("NoncurrentVersionExpiration").optional("NewerNoncurrentVersions", rule.noncurrent_kept);
            xml.text("NoncurrentDays", days).close();
        }
        xml.optional("Prefix", rule.without_filter.then_some(&rule.prefix));
        xml.text("Status", if rule.enabled { "Enabled" } else { "Disabled" }).close();
    }
    xml
}

fn write_filter(xml: &mut Writer, rule: &LifecycleRule) {
    let others = rule.tags.len() + rule.larger_than.iter().chain(&rule.smaller_than).count();
    let has_prefix = rule.form.map_or(!rule.prefix.is_empty() || others == 0, |form| form.has_prefix);
    let needs_and = rule.form.map_or(others + usize::from(has_prefix) > 1, |form| form.has_and);
    let prefix = has_prefix.then_some(&rule.prefix);
    xml.open("Filter");
    if needs_and {
        xml.open("And");
    }
    xml.optional("ObjectSizeGreaterThan", rule.larger_than).optional("ObjectSizeLessThan", rule.smaller_than);
    tags::write(xml.optional("Prefix", prefix), &rule.tags);
    if needs_and {
        xml.close();
    }
    xml.close();
}
