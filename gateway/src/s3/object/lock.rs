//! Object lock: the bucket's configuration, and the retention and legal hold of a version. The supernodes enforce it.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use proto::objects::v1::change::Action;
use proto::objects::v1::{Attributes, BucketSettings, DefaultRetention, ObjectLock, Retention, SetRetention};

use crate::s3::call::Call;
use crate::s3::error::{Code, Error, Result};
use crate::s3::timestamp;
use crate::s3::xml::read::{Element, Kind, Schema};
use crate::s3::xml::write::Writer;

pub(in crate::s3) const MODE: &str = "x-amz-object-lock-mode";
pub(in crate::s3) const UNTIL: &str = "x-amz-object-lock-retain-until-date";
pub(in crate::s3) const LEGAL_HOLD: &str = "x-amz-object-lock-legal-hold";
const YEARS_MAX: i64 = 100;

pub(in crate::s3) const RETENTION: Schema = Schema::new(
    "Retention",
    Kind::Open(&[Schema::new("Mode", Kind::Text), Schema::new("RetainUntilDate", Kind::IsoTime)]),
);
pub(in crate::s3) const HOLD: Schema = Schema::new("LegalHold", Kind::Open(&[Schema::new("Status", Kind::Text)]));
const CONFIGURATION: Schema = Schema::new(
    "ObjectLockConfiguration",
    Kind::Open(&[
        Schema::new("ObjectLockEnabled", Kind::Text),
        Schema::new("Rule", Kind::Closed(&[DEFAULT_RETENTION])),
    ]),
);
const DEFAULT_RETENTION: Schema = Schema::new(
    "DefaultRetention",
    Kind::Closed(&[
        Schema::new("Days", Kind::Int32),
        Schema::new("Mode", Kind::Text),
        Schema::new("Years", Kind::Int32),
    ]),
);

pub(super) const fn mode_name(compliance: bool) -> &'static str {
    if compliance { "COMPLIANCE" } else { "GOVERNANCE" }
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

fn retention(call: &Call, mode: Option<&str>, until: Option<u64>) -> Result<Option<Retention>> {
    if mode.is_none() && until.is_none() {
        return Ok(None);
    }
    let (compliance, now) = (parse_mode(mode)?, call.caller.exchange.gateway.seams.clock.wall().as_millis());
    let until = until.filter(|until| *until > now);
    let until_wall_millis = until.ok_or_else(|| Error::argument("a retention needs a date in the future"))?;
    Ok(Some(Retention { compliance, until_wall_millis, until_millis: 0 }))
}

/// The retention and the legal hold that the headers of a write ask for.
pub(super) fn from_headers(call: &Call, settings: &BucketSettings) -> Result<(Option<Retention>, bool)> {
    let as_argument = |error: Error| error.recode(Code::MalformedXML, Code::InvalidArgument);
    let invalid = || Error::argument(format!("{UNTIL} is not an ISO 8601 time"));
    let until = call.header(UNTIL).map(|text| timestamp::parse_iso(text).ok_or_else(invalid)).transpose()?;
    let retention = retention(call, call.header(MODE), until).map_err(as_argument)?;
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

async fn change(call: &Call, action: Action) -> Result<Response> {
    let outcome = call.apply_and_respond(action, StatusCode::OK).await;
    outcome.map_err(|error| error.recode(Code::InvalidBucketState, Code::InvalidRequest))
}

pub(in crate::s3) async fn get_retention(call: &Call) -> Result<Response> {
    let missing = || Error::new(Code::NoSuchObjectLockConfiguration, "the version has no retention");
    let Retention { compliance, until_wall_millis, .. } = lock_of(call).await?.retention.ok_or_else(missing)?;
    let mut xml = Writer::without_namespace("Retention");
    xml.text("Mode", mode_name(compliance)).time("RetainUntilDate", until_wall_millis);
    Ok(xml.into_response())
}

pub(in crate::s3) async fn put_retention(call: &Call, body: &[u8]) -> Result<Response> {
    let asked = RETENTION.parse(body)?;
    let retention = retention(call, asked.text("Mode"), asked.wall_millis("RetainUntilDate"))?;
    change(call, Action::SetRetention(SetRetention { retention })).await
}

pub(in crate::s3) async fn get_legal_hold(call: &Call) -> Result<Response> {
    let status = if lock_of(call).await?.legal_hold { "ON" } else { "OFF" };
    let mut xml = Writer::without_namespace("LegalHold");
    xml.text("Status", status);
    Ok(xml.into_response())
}

pub(in crate::s3) async fn put_legal_hold(call: &Call, body: &[u8]) -> Result<Response> {
    let on = parse_hold(HOLD.parse(body)?.text("Status"))?;
    change(call, Action::SetLegalHold(on)).await
}

pub(in crate::s3) async fn get_configuration(call: &Call) -> Result<Response> {
    let missing = || Error::new(Code::ObjectLockConfigurationNotFoundError, "the bucket does not have object lock");
    let lock = call.settings().await?.settings.and_then(|settings| settings.object_lock).ok_or_else(missing)?;
    Ok(to_xml(&lock).into_response())
}

pub(in crate::s3) async fn put_configuration(call: &Call, body: &[u8]) -> Result<Response> {
    call.apply_and_respond(Action::SetObjectLock(from_xml(body)?), StatusCode::OK).await
}

pub(in crate::s3) fn to_xml(lock: &ObjectLock) -> Writer {
    let mut xml = Writer::without_namespace("ObjectLockConfiguration");
    xml.text("ObjectLockEnabled", "Enabled");
    if let Some(DefaultRetention { compliance, days, years }) = lock.default_retention {
        xml.open("Rule").open("DefaultRetention").optional("Days", (days > 0).then_some(days));
        xml.text("Mode", mode_name(compliance)).optional("Years", (years > 0).then_some(years));
    }
    xml
}

pub(in crate::s3) fn from_xml(body: &[u8]) -> Result<ObjectLock> {
    let asked = CONFIGURATION.parse(body)?;
    if asked.text("ObjectLockEnabled") != Some("Enabled") {
        return Err(Error::xml("ObjectLockEnabled must be Enabled"));
    }
    Ok(ObjectLock {
        default_retention: asked.child("Rule").find("DefaultRetention").map(default_retention).transpose()?,
    })
}

fn default_retention(asked: &Element) -> Result<DefaultRetention> {
    let compliance = parse_mode(asked.text("Mode"))?;
    match (asked.number("Days"), asked.number("Years")) {
        (Some(days), None) if (1..=YEARS_MAX * 365).contains(&days) => {
            Ok(DefaultRetention { compliance, days: days as u32, years: 0 })
        }
        (None, Some(years @ 1..=YEARS_MAX)) => Ok(DefaultRetention { compliance, days: 0, years: years as u32 }),
        (Some(_), Some(_)) | (None, None) => Err(Error::xml("a default retention has either Days or Years")),
        _ => {
            let message = format!("a default retention lasts from 1 day to {YEARS_MAX} years");
            Err(Error::new(Code::InvalidRetentionPeriod, message))
        }
    }
}
