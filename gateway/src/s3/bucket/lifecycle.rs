//! Converts lifecycle rules between XML and their stored form. The supernodes apply them.

use std::collections::BTreeSet;

use proto::objects::v1::change::Action;
use proto::objects::v1::{LifecycleRule, LifecycleRules};
use s3s::S3ErrorCode as Code;
use s3s::dto::{self, ExpirationStatus as Status};

use crate::s3::call::Call;
use crate::s3::error::{Error, Result};
use crate::s3::object::{millis_of, tags, timestamp};

const RULES_MAX: usize = 1000;
const ID_CHARS_MAX: usize = 255;
const DAY_MILLIS: u64 = 24 * 3600 * 1000;

pub(in crate::s3) async fn get(
    call: &Call,
    _: dto::GetBucketLifecycleConfigurationInput,
) -> Result<dto::GetBucketLifecycleConfigurationOutput> {
    let rules: Vec<_> = call.rules().await?.lifecycle.into_iter().map(to_xml).collect();
    if rules.is_empty() {
        return Err(Error::new(Code::NoSuchLifecycleConfiguration, "the bucket has no lifecycle rules"));
    }
    Ok(dto::GetBucketLifecycleConfigurationOutput { rules: Some(rules), ..Default::default() })
}

pub(in crate::s3) async fn put(
    call: &Call,
    input: dto::PutBucketLifecycleConfigurationInput,
) -> Result<dto::PutBucketLifecycleConfigurationOutput> {
    let asked = input.lifecycle_configuration.unwrap_or_default().rules;
    if !(1..=RULES_MAX).contains(&asked.len()) {
        return Err(Error::xml(format!("a lifecycle configuration has 1 to {RULES_MAX} rules")));
    }
    let rules: Vec<_> = (1..).zip(asked).map(|(number, rule)| from_xml(number, rule)).collect::<Result<_>>()?;
    if rules.iter().map(|rule| &rule.id).collect::<BTreeSet<_>>().len() < rules.len() {
        return Err(Error::argument("two rules have the same ID"));
    }
    call.apply_change(Action::SetLifecycle(LifecycleRules { rules })).await.map(|_| Default::default())
}

pub(in crate::s3) async fn delete(
    call: &Call,
    _: dto::DeleteBucketLifecycleInput,
) -> Result<dto::DeleteBucketLifecycleOutput> {
    call.apply_change(Action::SetLifecycle(LifecycleRules::default())).await.map(|_| Default::default())
}

fn from_xml(number: usize, rule: dto::LifecycleRule) -> Result<LifecycleRule> {
    if rule.transitions.is_some_and(|it| !it.is_empty())
        || rule.noncurrent_version_transitions.is_some_and(|it| !it.is_empty())
    {
        return Err(Error::unsupported("lifecycle transitions; use `dbfs bucket set --tier`"));
    }
    let id = rule.id.filter(|id| !id.is_empty()).unwrap_or_else(|| format!("rule-{number}"));
    if id.chars().count() > ID_CHARS_MAX {
        return Err(Error::argument(format!("the ID of a rule has at most {ID_CHARS_MAX} characters")));
    }
    if ![Status::ENABLED, Status::DISABLED].contains(&rule.status.as_str()) {
        return Err(Error::xml("the status of a rule must be Enabled or Disabled"));
    }
    let without_filter = rule.filter.is_none();
    let filter = conditions(rule.prefix, rule.filter.unwrap_or_default())?;
    let (expiration, noncurrent) =
        (rule.expiration.unwrap_or_default(), rule.noncurrent_version_expiration.unwrap_or_default());
    let converted = LifecycleRule {
        id,
        enabled: rule.status.as_str() == Status::ENABLED,
        prefix: filter.prefix.unwrap_or_default(),
        tags: tags::from_xml(filter.tags.unwrap_or_default()),
        larger_than: size(filter.object_size_greater_than)?,
        smaller_than: size(filter.object_size_less_than)?,
        without_filter,
        expire_days: positive(expiration.days)?,
        expire_wall_millis: expiration.date.as_ref().map(millis_of),
        expire_markers: expiration.expired_object_delete_marker,
        noncurrent_days: positive(noncurrent.noncurrent_days)?,
        noncurrent_kept: positive(noncurrent.newer_noncurrent_versions)?,
        abort_days: positive(rule.abort_incomplete_multipart_upload.and_then(|it| it.days_after_initiation))?,
    };
    check_actions(&converted).map(|()| converted)
}

fn check_actions(rule: &LifecycleRule) -> Result<()> {
    let expires = rule.expire_days.is_some() || rule.expire_wall_millis.is_some() || rule.expire_markers.is_some();
    let problem = if !expires && rule.noncurrent_days.is_none() && rule.abort_days.is_none() {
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

/// Normalizes a rule's conditions into one `And` element. Refuses a rule that has two prefixes, or conditions outside
/// its `And` element, because ignoring a condition would expire too many objects.
fn conditions(prefix: Option<String>, filter: dto::LifecycleRuleFilter) -> Result<dto::LifecycleRuleAndOperator> {
    let prefixes: Vec<String> = prefix.into_iter().chain(filter.prefix).filter(|prefix| !prefix.is_empty()).collect();
    let plain = dto::LifecycleRuleAndOperator {
        prefix: prefixes.first().cloned(),
        tags: filter.tag.map(|tag| vec![tag]),
        object_size_greater_than: filter.object_size_greater_than,
        object_size_less_than: filter.object_size_less_than,
    };
    match filter.and {
        None if prefixes.len() <= 1 => Ok(plain),
        Some(and) if plain == dto::LifecycleRuleAndOperator::default() => Ok(and),
        _ => Err(Error::xml("put all conditions of a rule into one And element")),
    }
}

fn positive(number: Option<i32>) -> Result<Option<u32>> {
    let check = |number| u32::try_from(number).ok().filter(|number| *number > 0);
    number.map(|number| check(number).ok_or_else(|| Error::argument("days and counts must be positive"))).transpose()
}

fn size(bytes: Option<i64>) -> Result<Option<u64>> {
    bytes.map(u64::try_from).transpose().map_err(|_| Error::argument("a size cannot be negative"))
}

fn to_xml(rule: LifecycleRule) -> dto::LifecycleRule {
    let signed = |number: Option<u32>| number.map(u32::cast_signed);
    let expiration = dto::LifecycleExpiration {
        date: rule.expire_wall_millis.map(timestamp),
        days: signed(rule.expire_days),
        expired_object_delete_marker: rule.expire_markers,
    };
    dto::LifecycleRule {
        status: Status::from_static(if rule.enabled { Status::ENABLED } else { Status::DISABLED }),
        prefix: rule.without_filter.then(|| rule.prefix.clone()),
        filter: (!rule.without_filter).then(|| filter_of(&rule)),
        expiration: Some(expiration).filter(|it| *it != dto::LifecycleExpiration::default()),
        noncurrent_version_expiration: rule.noncurrent_days.map(|_| dto::NoncurrentVersionExpiration {
            noncurrent_days: signed(rule.noncurrent_days),
            newer_noncurrent_versions: signed(rule.noncurrent_kept),
        }),
        abort_incomplete_multipart_upload: signed(rule.abort_days)
            .map(|days| dto::AbortIncompleteMultipartUpload { days_after_initiation: Some(days) }),
        noncurrent_version_transitions: None,
        transitions: None,
        id: Some(rule.id),
    }
}

fn filter_of(rule: &LifecycleRule) -> dto::LifecycleRuleFilter {
    let [object_size_greater_than, object_size_less_than] =
        [rule.larger_than, rule.smaller_than].map(|it| it.map(u64::cast_signed));
    let mut tags = tags::to_xml(rule.tags.clone());
    let others = tags.len() + rule.larger_than.iter().chain(&rule.smaller_than).count();
    let prefix = Some(rule.prefix.clone()).filter(|prefix| !prefix.is_empty() || others == 0);
    if others + usize::from(prefix.is_some()) == 1 {
        return dto::LifecycleRuleFilter {
            prefix,
            tag: tags.pop(),
            object_size_greater_than,
            object_size_less_than,
            and: None,
        };
    }
    let and =
        dto::LifecycleRuleAndOperator { prefix, tags: Some(tags), object_size_greater_than, object_size_less_than };
    dto::LifecycleRuleFilter { and: Some(and), ..Default::default() }
}
