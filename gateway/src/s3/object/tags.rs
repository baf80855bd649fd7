//! The tags of objects and buckets.

use proto::objects::v1::change::Action;
use proto::objects::v1::{Outcome, Pair, Tags};
use s3s::{S3ErrorCode as Code, dto};

use crate::s3::address::parse_query;
use crate::s3::call::Call;
use crate::s3::error::{Error, Result};

const TAGS_PER_OBJECT_MAX: usize = 10;
const TAGS_PER_BUCKET_MAX: usize = 50;
const KEY_CHARS_MAX: usize = 128;
const VALUE_CHARS_MAX: usize = 256;

/// Parses the header `x-amz-tagging`.
pub(in crate::s3) fn parse_header(text: &str) -> Result<Vec<Pair>> {
    let pairs = parse_query(text)?.into_iter().map(|(name, value)| Pair::new(name, value));
    validate_and_sort(pairs.collect(), TAGS_PER_OBJECT_MAX)
}

pub(in crate::s3) fn from_xml(tags: Vec<dto::Tag>) -> Vec<Pair> {
    tags.into_iter().map(|tag| Pair::new(tag.key.unwrap_or_default(), tag.value.unwrap_or_default())).collect()
}

pub(in crate::s3) fn to_xml(tags: Vec<Pair>) -> Vec<dto::Tag> {
    tags.into_iter().map(|tag| dto::Tag { key: Some(tag.name), value: Some(tag.value) }).collect()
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

fn version_of(outcome: &Outcome) -> Option<String> {
    outcome.versioned.then(|| outcome.version.to_string())
}

pub(in crate::s3) async fn get_for_object(
    call: &Call,
    _: dto::GetObjectTaggingInput,
) -> Result<dto::GetObjectTaggingOutput> {
    let found = call.object().await?;
    Ok(dto::GetObjectTaggingOutput { version_id: found.version_id(), tag_set: to_xml(found.attributes.tags) })
}

pub(in crate::s3) async fn put_for_object(
    call: &Call,
    input: dto::PutObjectTaggingInput,
) -> Result<dto::PutObjectTaggingOutput> {
    let tags = validate_and_sort(from_xml(input.tagging.tag_set), TAGS_PER_OBJECT_MAX)?;
    Ok(dto::PutObjectTaggingOutput {
        version_id: version_of(&call.apply_change(Action::SetTags(Tags { tags })).await?),
    })
}

pub(in crate::s3) async fn delete_for_object(
    call: &Call,
    _: dto::DeleteObjectTaggingInput,
) -> Result<dto::DeleteObjectTaggingOutput> {
    Ok(dto::DeleteObjectTaggingOutput {
        version_id: version_of(&call.apply_change(Action::SetTags(Tags::default())).await?),
    })
}

pub(in crate::s3) async fn get_for_bucket(
    call: &Call,
    _: dto::GetBucketTaggingInput,
) -> Result<dto::GetBucketTaggingOutput> {
    match call.rules().await?.tags {
        tags if tags.is_empty() => Err(Error::new(Code::NoSuchTagSet, "the bucket has no tags")),
        tags => Ok(dto::GetBucketTaggingOutput { tag_set: to_xml(tags) }),
    }
}

pub(in crate::s3) async fn put_for_bucket(
    call: &Call,
    input: dto::PutBucketTaggingInput,
) -> Result<dto::PutBucketTaggingOutput> {
    let tags = validate_and_sort(from_xml(input.tagging.tag_set), TAGS_PER_BUCKET_MAX)?;
    call.apply_change(Action::SetBucketTags(Tags { tags })).await.map(|_| Default::default())
}

pub(in crate::s3) async fn delete_for_bucket(
    call: &Call,
    _: dto::DeleteBucketTaggingInput,
) -> Result<dto::DeleteBucketTaggingOutput> {
    call.apply_change(Action::SetBucketTags(Tags::default())).await.map(|_| Default::default())
}
