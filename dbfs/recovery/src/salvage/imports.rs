//! Carries over the buckets' records of their imports, so that `dbfs import` does not bring deleted versions back.

use cli::output::failure::Failure;
use proto::objects::IMPORT_DIGESTS_MAX;
use proto::objects::v1::change::Action;

use super::installation::{Installation, Key};
use super::names::Names;
use super::report::{Report, damaged};

pub(super) fn carry_over(names: &Names, target: &Installation, report: &Report) -> Result<(), Failure> {
    if supernode::add_past_imports(names.tables()).is_err() {
        report.record_loss("record of imports", damaged("some versions are unreadable"))?;
    }
    // The buckets that are unreadable are already reported.
    for bucket in names.readable_rows::<String>("SELECT name FROM buckets ORDER BY bucket_id", ()).0 {
        if let Err(failure) = copy_digests(names, &bucket, target, report) {
            report.record_loss(&format!("record of imports of bucket {bucket}"), failure)?;
        }
    }
    Ok(())
}

fn copy_digests(names: &Names, bucket: &str, target: &Installation, report: &Report) -> Result<(), Failure> {
    let query = format!(
        "SELECT digest FROM past_imports WHERE bucket_id = (SELECT bucket_id FROM buckets WHERE name = ?1)
         AND digest > ?2 ORDER BY digest LIMIT {IMPORT_DIGESTS_MAX}"
    );
    let whole = Key { bucket: bucket.to_owned(), name: String::new() };
    let mut after = Vec::<u8>::new();
    loop {
        report.check_interrupt()?;
        let digests = names.all_rows::<Vec<u8>>(&query, (bucket, &after));
        let digests = digests.ok_or_else(|| damaged("some rows are unreadable"))?;
        let Some(last) = digests.last() else { return Ok(()) };
        after.clone_from(last);
        if !report.is_dry_run {
            target.change(&whole, None, Action::RememberImports(digests.concat().into()))?;
        }
    }
}
