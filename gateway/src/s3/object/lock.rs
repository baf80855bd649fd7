//! Object lock: the bucket's configuration, and the retention and legal hold of a version. The supernodes enforce it.

use axum::http::StatusCode;
use proto::objects::v1::change::Action;
use proto::objects::v1::{Attributes, BucketSettings, DefaultRetention, ObjectLock, Retention, SetRetention};
use s3s::S3ErrorCode as Code;
use s3s::dto::{self, Timestamp, TimestampFormat};

use super::{millis_of, timestamp};
use crate::s3::call::Call;
use crate::s3::error::{Error, Result};

pub(super) const MODE: &str = "x-amz-object-lock-mode";
pub(super) const UNTIL: &str = "x-amz-object-lock-retain-until-date";
pub(super) const LEGAL_HOLD: &str = "x-amz-object-lock-legal-hold";
const YEARS_MAX: i32 = 100;

pub(super) const fn mode_name(compliance: bool) -> &'static str {
    if compliance { "COMPLIANCE" } else { "GOVERNANCE" }
}

fn mode(compliance: bool) -> Option<dto::ObjectLockRetentionMode> {
    Some(dto::ObjectLockRetentionMode::from_static(mode_name(compliance)))
}

/// Returns whether `name` is the compliance mode.
fn parse_mode(name: Option<&str>) -> Result<bool> {
    let known = [true, false].into_iter().find(|compliance| name == Some(mode_name(*compliance)));
    known.ok_or_else(|| Error::xml("the mode must be GOVERNANCE or COMPLIANCE"))
}

fn parse_hold(status: Option<&str>) -> Result<bool> {
    match status {
        Some("ON") => Ok(true),
        Some("OFF") => Ok(false),
        _ => Err(Error::xml("the status of a legal hold must be ON or OFF")),
    }
}

fn retention(call: &Call, mode: Option<&str>, until: Option<&Timestamp>) -> Result<Option<Retention>> {
    if mode.is_none() && until.is_none() {
        return Ok(None);
    }
    let (compliance, now) = (parse_mode(mode)?, call.caller.exchange.gateway.seams.clock.wall().as_millis());
    let until = until.map(millis_of).filter(|until| *until > now);
    let until_wall_millis = until.ok_or_else(|| Error::argument("a retention needs a date in the future"))?;
    Ok(Some(Retention { compliance, until_wall_millis, until_millis: 0 }))
}

/// The retention and the legal hold that the headers of a write ask for.
pub(super) fn from_headers(call: &Call, settings: &BucketSettings) -> Result<(Option<Retention>, bool)> {
    let as_argument = |error: Error| error.recode(Code::MalformedXML, Code::InvalidArgument);
    let until = call.header(UNTIL).map(|text| Timestamp::parse(TimestampFormat::DateTime, text));
    let until = until.transpose().map_err(|_| Error::argument(format!("{UNTIL} is not an ISO 8601 time")))?;
    let retention = retention(call, call.header(MODE), until.as_ref()).map_err(as_argument)?;
    let legal_hold = parse_hold(call.header(LEGAL_HOLD).or(Some("OFF"))).map_err(as_argument)?;
    if (retention.is_some() || legal_hold) && settings.object_lock.is_none() {
        return Err(lock_not_enabled());
    }
    Ok((retention, legal_hold))
}

fn lock_not_enabled() -> Error {
    Error::request("the bucket does not have object lock")
}

async fn lock_of(call: &Call) -> Result<Attributes> {
    let found = call.object().await?;
    found.settings.object_lock.map(|_| found.attributes).ok_or_else(lock_not_enabled)
}

async fn change(call: &Call, action: Action) -> Result<()> {
    call.apply_change(action)
        .await
        .map(drop)
        .map_err(|error| error.recode(Code::InvalidBucketState, Code::InvalidRequest))
}

pub(in crate::s3) async fn get_retention(
    call: &Call,
    _: dto::GetObjectRetentionInput,
) -> Result<dto::GetObjectRetentionOutput> {
    let missing = || Error::new(Code::NoSuchObjectLockConfiguration, "the version has no retention");
    let Retention { compliance, until_wall_millis, .. } = lock_of(call).await?.retention.ok_or_else(missing)?;
    let retention =
        dto::ObjectLockRetention { mode: mode(compliance), retain_until_date: Some(timestamp(until_wall_millis)) };
    Ok(dto::GetObjectRetentionOutput { retention: Some(retention) })
}

pub(in crate::s3) async fn put_retention(
    call: &Call,
    input: dto::PutObjectRetentionInput,
) -> Result<dto::PutObjectRetentionOutput> {
    let asked = input.retention.ok_or_else(|| Error::xml("the request has no retention"))?;
    let retention = retention(call, asked.mode.as_ref().map(|mode| mode.as_str()), asked.retain_until_date.as_ref())?;
    change(call, Action::SetRetention(SetRetention { retention })).await.map(|()| Default::default())
}

pub(in crate::s3) async fn get_legal_hold(
    call: &Call,
    _: dto::GetObjectLegalHoldInput,
) -> Result<dto::GetObjectLegalHoldOutput> {
    let status =
        dto::ObjectLockLegalHoldStatus::from_static(if lock_of(call).await?.legal_hold { "ON" } else { "OFF" });
    Ok(dto::GetObjectLegalHoldOutput { legal_hold: Some(dto::ObjectLockLegalHold { status: Some(status) }) })
}

pub(in crate::s3) async fn put_legal_hold(
    call: &Call,
    input: dto::PutObjectLegalHoldInput,
) -> Result<dto::PutObjectLegalHoldOutput> {
    let status = input.legal_hold.and_then(|hold| hold.status);
    let on = parse_hold(status.as_ref().map(|status| status.as_str()))?;
    change(call, Action::SetLegalHold(on)).await.map(|()| Default::default())
}

pub(in crate::s3) async fn get_configuration(
    call: &Call,
    _: dto::GetObjectLockConfigurationInput,
) -> Result<dto::GetObjectLockConfigurationOutput> {
    let missing = || Error::new(Code::ObjectLockConfigurationNotFoundError, "the bucket does not have object lock");
    let lock = call.settings().await?.settings.and_then(|settings| settings.object_lock).ok_or_else(missing)?;
    let rule = lock.default_retention.map(|DefaultRetention { compliance, days, years }| {
        let [days, years] = [days, years].map(|count| (count > 0).then_some(count.cast_signed()));
        dto::ObjectLockRule { default_retention: Some(dto::DefaultRetention { days, years, mode: mode(compliance) }) }
    });
    let object_lock_enabled = Some(dto::ObjectLockEnabled::from_static(dto::ObjectLockEnabled::ENABLED));
    let configuration = dto::ObjectLockConfiguration { object_lock_enabled, rule };
    Ok(dto::GetObjectLockConfigurationOutput { object_lock_configuration: Some(configuration) })
}

pub(in crate::s3) async fn put_configuration(
    call: &Call,
    input: dto::PutObjectLockConfigurationInput,
) -> Result<dto::PutObjectLockConfigurationOutput> {
    let asked = input.object_lock_configuration.unwrap_or_default();
    if asked.object_lock_enabled.is_none_or(|state| state.as_str() != dto::ObjectLockEnabled::ENABLED) {
        return Err(Error::xml("ObjectLockEnabled must be Enabled"));
    }
    let default_retention = asked.rule.and_then(|rule| rule.default_retention).map(default_retention).transpose()?;
    call.apply_change(Action::SetObjectLock(ObjectLock { default_retention })).await.map(|_| Default::default())
}

fn default_retention(asked: dto::DefaultRetention) -> Result<DefaultRetention> {
    let compliance = parse_mode(asked.mode.as_ref().map(|mode| mode.as_str()))?;
    match (asked.days, asked.years) {
        (Some(days), None) if (1..=YEARS_MAX * 365).contains(&days) => {
            Ok(DefaultRetention { compliance, days: days.cast_unsigned(), years: 0 })
        }
        (None, Some(years @ 1..=YEARS_MAX)) => {
            Ok(DefaultRetention { compliance, days: 0, years: years.cast_unsigned() })
        }
        (Some(_), Some(_)) | (None, None) => Err(Error::xml("a default retention has either Days or Years")),
        _ => {
            let message = format!("a default retention lasts from 1 day to {YEARS_MAX} years");
            Err(Error::custom(StatusCode::BAD_REQUEST, "InvalidRetentionPeriod", message))
        }
    }
}
