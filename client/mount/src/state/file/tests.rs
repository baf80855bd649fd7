//! The transitions of a file between its writes, their publication and their refusal.

use super::*;
use crate::error::Errno;

const NOW: Instant = Instant::new(Duration::ZERO);
const REFUSAL: Error = Error::new(Errno::DQUOT, "refused");
const CONFLICT: Error = Error::new(Errno::STALE, "conflict");

fn append(file: &mut File) {
    file.write(file.content.size, b"x", &Staging::new("unused".into(), u64::MAX, 0));
}

/// An open file with one written byte.
fn dirty_file() -> File {
    let mut file = File { users: 1, ..File::default() };
    append(&mut file);
    file
}

fn begin_publication(file: &mut File) -> Content {
    file.submit(NOW);
    assert_eq!(file.state, WriteState::Submitted);
    file.take_ready().unwrap().content
}

fn finish_publication(file: &mut File, sent: &Content) {
    let base = Arc::new(Base::new(1, bytes::Bytes::new(), sent.size, Default::default()));
    file.record_published(sent, &Progress { base, rest: None, is_merged: false });
}

#[test]
fn write_during_a_publication_stays_dirty() {
    let mut file = dirty_file();
    let first = begin_publication(&mut file);
    append(&mut file);
    finish_publication(&mut file, &first);
    assert_eq!(file.state, WriteState::Dirty { earlier: None });
    let second = begin_publication(&mut file);
    finish_publication(&mut file, &second);
    assert_eq!(file.state, WriteState::Clean);
}

#[test]
fn close_during_an_interim_store_does_not_rely_on_it_or_repeat_it() {
    let mut file = dirty_file();
    file.submit_interim(NOW);
    let interim = file.take_ready().unwrap().content;
    file.submit(NOW);
    assert!(file.ready.is_some());
    finish_publication(&mut file, &interim);
    assert!(file.ready.is_none() && file.state == WriteState::Clean);
}

#[test]
fn refusal_is_repeated_until_fsync_retries() {
    let mut file = dirty_file();
    begin_publication(&mut file);
    file.record_refusal(REFUSAL);
    file.allow_retry();
    assert_eq!(file.state, WriteState::Failed(REFUSAL.into()), "a refusal is reported before it is retried");
    for _ in 0..2 {
        file.submit(NOW);
        assert_eq!(file.report_failure(), Err(REFUSAL));
    }
    file.allow_retry();
    let retried = begin_publication(&mut file);
    finish_publication(&mut file, &retried);
    assert_eq!(file.report_failure(), Ok(()));
}

#[test]
fn diversion_outlasts_a_waiting_submission_and_is_reported_once() {
    let mut file = dirty_file();
    let first = begin_publication(&mut file);
    append(&mut file);
    file.submit(NOW);
    finish_publication(&mut file, &first);
    file.record_diversion(CONFLICT);
    let second = file.take_ready().unwrap().content;
    finish_publication(&mut file, &second);
    assert_eq!([file.report_failure(), file.report_failure()], [Err(CONFLICT), Ok(())]);
}

#[test]
fn every_store_into_a_conflict_copy_fails_and_the_copy_cannot_be_locked() {
    let mut file = dirty_file();
    file.record_conflict(CONFLICT);
    for _ in 0..2 {
        append(&mut file);
        let sent = begin_publication(&mut file);
        finish_publication(&mut file, &sent);
        assert_eq!([file.report_failure(), file.report_failure()], [Err(CONFLICT), Ok(())]);
    }
    assert_eq!(file.check_lockable(), Err(CONFLICT));
}

#[test]
fn refused_content_is_abandoned_with_later_writes_after_the_last_close() {
    let mut file = dirty_file();
    begin_publication(&mut file);
    file.record_refusal(REFUSAL);
    append(&mut file);
    assert!(file.settle_failure().is_none());
    file.users = 0;
    assert_eq!(file.settle_failure().unwrap().content.size, 2);
    assert_eq!(file.state, WriteState::Abandoned);
}

/// A file whose handle 1 has stored two bytes as version 1.
fn stored_file() -> File {
    let mut file = File::default();
    overwrite(&mut file, 1);
    let sent = begin_publication(&mut file);
    finish_publication(&mut file, &sent);
    file.stored = StoredVersion::Own(OwnVersion { id: 1, since: Some(NOW), ..OwnVersion::default() });
    file
}

fn overwrite(file: &mut File, handle: u64) {
    file.record_writer(handle);
    file.write(0, b"xy", &Staging::new("unused".into(), u64::MAX, 0));
}

#[test]
fn only_the_open_file_that_stored_a_version_continues_it() {
    for (handles, is_continued) in [(&[1, 1][..], true), (&[2], false), (&[1, 2], false), (&[2, 1], false)] {
        let mut file = stored_file();
        handles.iter().for_each(|handle| overwrite(&mut file, *handle));
        assert_eq!(file.continued_version(&file.content).is_some(), is_continued, "{handles:?}");
    }
}

#[test]
fn truncation_or_the_only_copy_of_earlier_bytes_makes_a_save() {
    let mut file = stored_file();
    file.truncate(1);
    overwrite(&mut file, 1);
    assert!(file.continued_version(&file.content).is_none());

    let mut file = stored_file();
    file.stored = StoredVersion::Own(OwnVersion { has_earlier_bytes: true, ..file.stored.own().unwrap() });
    append(&mut file);
    assert!(file.continued_version(&file.content).is_some());
    overwrite(&mut file, 1);
    assert!(file.continued_version(&file.content).is_none());
}

#[test]
fn one_intermediate_state_per_minute_is_kept() {
    let mut file = stored_file();
    overwrite(&mut file, 1);
    let is_superseded = |age| file.superseded_version(&file.content, NOW + Duration::from_secs(age)).is_some();
    assert_eq!([59, 60].map(is_superseded), [true, false]);
}
