//! Fuzz targets for the settings of a source.

use bytes::Bytes;
use dbfs_tests::fuzz::{Target, run};

use super::tests::{ACL, LIFECYCLE, POLICY, mapping};
use super::wanted::{Documents, Wanted};

#[test]
fn translated_settings_stay_below_the_destination_path() {
    let versioning = "<V><Status>Enabled</Status><ExcludeFolders>true</ExcludeFolders></V>";
    let examples = [("policy", POLICY), ("lifecycle", LIFECYCLE), ("acl", ACL), ("versioning", versioning)];
    run(&examples.map(|(name, example)| {
        Target::parser(name, [example], move |bytes| {
            let documents = Documents::from([(name, Ok(Bytes::copy_from_slice(bytes)))]);
            let wanted = Wanted::translate(&documents, &mapping("", "to/"));
            let mut prefixes = wanted.public.keys().chain(wanted.lifecycle.iter().map(|rule| &rule.prefix));
            assert!(prefixes.all(|prefix| prefix.starts_with("to/")));
            true
        })
    }));
}
