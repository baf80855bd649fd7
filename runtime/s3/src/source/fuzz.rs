//! Fuzz targets for the replies of a source.

use dbfs_tests::fuzz::{Target, run};
use hyper::HeaderMap;
use hyper::header::{HeaderName, HeaderValue};

use super::headers::Head;
use super::page::Page;

const LISTING: &str = "<ListVersionsResult><IsTruncated>true</IsTruncated><EncodingType>url</EncodingType>\
    <Version><Key>b+%2B</Key><LastModified>2020-01-01T00:00:00Z</LastModified><ETag>&#34;1&quot;</ETag><Size>1</Size>\
    <UserMetadata><a>b</a></UserMetadata><UserTags>a=b</UserTags><Internal/></Version>\
    <DeleteMarker><Key>a</Key><LastModified>2020-01-01T00:00:00Z</LastModified></DeleteMarker></ListVersionsResult>";
const HEADERS: &str = "content-range:bytes 1-2/9\ncontent-length:2\nx-amz-checksum-crc32:AAAAAA==-2\n\
    x-amz-object-lock-mode:COMPLIANCE\nx-amz-object-lock-retain-until-date:2030-01-01T00:00:00.5Z";

#[test]
fn replies_of_a_source_are_parsed_or_refused() {
    run(&[
        Target::parser("source listing", [LISTING], |bytes| {
            Page::parse(bytes).inspect(|page| assert!(page.entries.is_sorted_by_key(|entry| entry.key.clone()))).is_ok()
        }),
        Target::parser("source headers", [HEADERS], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            let headers = HeaderMap::from_iter(text.lines().filter_map(|line| {
                let (name, value) = line.split_once(':')?;
                name.parse::<HeaderName>().ok().zip(value.parse::<HeaderValue>().ok())
            }));
            Head::parse(headers, 9).inspect(|head| assert!(head.range.start <= head.range.end)).is_ok()
        }),
    ]);
}
