//! Turns the last report of a mount into the result of `dbfs mount` and `dbfs unmount`.

use std::path::Path;

use cli::output::failure::Failure;
use common::human::count;
use mount::Report;
use proto::error::ErrorCode;

/// Fails unless everything that the mount at `directory` accepted is stored.
pub(super) fn check(directory: &Path, report: &Report) -> Result<(), Failure> {
    let directory = directory.display().to_string();
    let failure = match (&report.recovery_directory, &report.failure) {
        (None, None) if report.unsaved_files == 0 => return Ok(()),
        (None, Some(reason)) if report.has_lost_lease => {
            Failure::of(ErrorCode::LeaseLost, format!("{directory} is unmounted, but the mount had failed: {reason}"))
        }
        (recovery, reason) => {
            let files = recovery.as_ref().map_or_else(
                || "its last changes may not be stored".to_owned(),
                |at| format!("{} could not be stored, see {}", count(report.unsaved_files, "file"), at.display()),
            );
            let reason = reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
            let failure = Failure::of(ErrorCode::Unsaved, format!("{directory} is unmounted, but {files}{reason}"));
            if recovery.is_some() { failure } else { failure.hint("mount it again, and check your last changes") }
        }
    };
    Err(failure.at(&directory))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsaved_files_are_reported_before_a_lost_lease() {
        let result = |report: &Report| check(Path::new("/mnt/x"), report);
        assert_eq!(result(&Report::default()), Ok(()));
        let failed = |reason: &str| Report { failure: Some(reason.to_owned()), ..Report::default() };
        assert_eq!(result(&failed("/a/release was refused")).unwrap_err().code, ErrorCode::Unsaved);
        let lost = Report { has_lost_lease: true, ..failed("mount 7 has lost its lease") };
        assert_eq!(result(&lost).unwrap_err().code, ErrorCode::LeaseLost);
        let unsaved = Report { unsaved_files: 2, recovery_directory: Some("/state/unsaved".into()), ..lost };
        assert_eq!(
            result(&unsaved).unwrap_err().to_string(),
            "error[E_UNSAVED]: /mnt/x is unmounted, but 2 files could not be stored, see /state/unsaved: mount 7 has lost its lease"
        );
    }
}
