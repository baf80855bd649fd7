//! The tags of objects and buckets.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use proto::objects::v1::change::Action;
use proto::objects::v1::{Pair, Tags};

use super::version_header;
use crate::s3::address::parse_query;
use crate::s3::call::Call;
use crate::s3::error::{Code, Error, Result};
use crate::s3::xml::read::{Element, Kind, Schema};
use crate::s3::xml::write::Writer;

const TAGS_PER_OBJECT_MAX: usize = 10;
const TAGS_PER_BUCKET_MAX: usize = 50;
const KEY_CHARS_MAX: usize = 128;
const VALUE_CHARS_MAX: usize = 256;

pub(in crate::s3) const TAGGING: Schema =
    Schema::new("Tagging", Kind::Open(&[Schema::new("TagSet", Kind::Open(&[TAG.repeated()])).required()]));
pub(in crate::s3) const TAG: Schema =
    Schema::new("Tag", Kind::Closed(&[Schema::new("Key", Kind::Text), Schema::new("Value", Kind::Text)]));

/// Parses the header `x-amz-tagging`.
pub(in crate::s3) fn parse_header(text: &str) -> Result<Vec<Pair>> {
    let pairs = parse_query(text)?.into_iter().map(|(name, value)| Pair::new(name, value));
    validate_and_sort(pairs.collect(), TAGS_PER_OBJECT_MAX)
}

pub(in crate::s3) fn from_xml(tagging: &Element) -> Vec<Pair> {
    read(tagging.child("TagSet"))
}

pub(in crate::s3) fn to_xml(tags: &[Pair]) -> Writer {
    let mut xml = Writer::new("Tagging");
    write(xml.open("TagSet"), tags);
    xml
}

/// Reads the `Tag` elements of `parent`.
pub(in crate::s3) fn read(parent: &Element) -> Vec<Pair> {
    let tags = parent.all("Tag");
    tags.map(|tag| Pair::new(tag.text("Key").unwrap_or_default(), tag.text("Value").unwrap_or_default())).collect()
}

pub(in crate::s3) fn write(xml: &mut Writer, tags: &[Pair]) {
    for tag in tags {
        xml.open("Tag").text("Key", &tag.name).text("Value", &tag.value).close();
    }
}

/// Returns the tags in order of key.
fn validate_and_sort(mut tags: Vec<Pair>, count_max: usize) -> Result<Vec<Pair>> {
    let count = tags.len();
    tags.sort_by(|left, right| left.name.cmp(&right.name));
    tags.dedup_by(|left, right| left.name == right.name);
    let is_valid = |Pair { name, value }: &Pair| {
        (1..=KEY_CHARS_MAX).contains(&name.chars().count())
            && value.chars().count() <= VALUE_CHARS_MAX
            && !name.chars().chain(value.chars()).any(char::is_control)
    };
    if count <= count_max && tags.len() == count && tags.iter().all(is_valid) {
        return Ok(tags);
    }
    let message = format!(
        "use at most {count_max} tags, with distinct keys of 1 to {KEY_CHARS_MAX} characters and values of up to \
         {VALUE_CHARS_MAX}"
    );
    Err(Error::new(Code::InvalidTag, message))
}

/// Reads and checks the `Tag` elements of a new bucket.
pub(in crate::s3) fn read_for_bucket(parent: &Element) -> Result<Tags> {
    Ok(Tags { tags: validate_and_sort(read(parent), TAGS_PER_BUCKET_MAX)? })
}

fn parse_body(body: &[u8], count_max: usize) -> Result<Tags> {
    Ok(Tags { tags: validate_and_sort(from_xml(&TAGGING.parse_required(body)?), count_max)? })
}

async fn set_for_object(call: &Call, tags: Tags, status: StatusCode) -> Result<Response> {
    let outcome = call.apply_change(Action::SetTags(tags)).await?;
    Ok((status, version_header(outcome.versioned.then(|| outcome.version_id())), ()).into_response())
}

pub(in crate::s3) async fn get_for_object(call: &Call) -> Result<Response> {
    let found = call.object().await?;
    Ok((version_header(found.version_id()), to_xml(&found.attributes.tags)).into_response())
}

pub(in crate::s3) async fn put_for_object(call: &Call, body: &[u8]) -> Result<Response> {
    set_for_object(call, parse_body(body, TAGS_PER_OBJECT_MAX)?, StatusCode::OK).await
}

pub(in crate::s3) async fn delete_for_object(call: &Call) -> Result<Response> {
    set_for_object(call, Tags::default(), StatusCode::NO_CONTENT).await
}

pub(in crate::s3) async fn get_for_bucket(call: &Call) -> Result<Response> {
    match call.rules().await?.tags {
        tags if tags.is_empty() => Err(Error::new(Code::NoSuchTagSet, "the bucket has no tags")),
        tags => Ok(to_xml(&tags).into_response()),
    }
}

pub(in crate::s3) async fn put_for_bucket(call: &Call, body: &[u8]) -> Result<Response> {
    call.apply_and_respond(Action::SetBucketTags(parse_body(body, TAGS_PER_BUCKET_MAX)?), StatusCode::OK).await
}

pub(in crate::s3) async fn delete_for_bucket(call: &Call) -> Result<Response> {
    call.apply_and_respond(Action::SetBucketTags(Tags::default()), StatusCode::NO_CONTENT).await
}
