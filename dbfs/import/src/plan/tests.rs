//! Runs the merge on listings in memory.

use super::*;

const BEGAN: u64 = 1_000_000;

/// `number` is both the id and the time.
fn listed(key: &str, number: u64) -> Listed {
    Listed {
        key: key.to_owned(),
        version_id: Some(number.to_string()),
        modified: WallTime::from_millis(number),
        ..Listed::default()
    }
}

fn stored(key: &str, number: u64) -> Stored {
    Stored {
        source_key: key.to_owned(),
        version: number,
        version_id: Some(number.to_string()),
        provenance: Provenance::ThisSource,
        modified_millis: number,
        ..Stored::default()
    }
}

fn merge(source: impl IntoIterator<Item = Listed>, target: impl IntoIterator<Item = Stored>) -> Vec<Step> {
    let mut source = source.into_iter();
    let mut target = target.into_iter();
    let mut merge = Merge::new(WallTime::from_millis(BEGAN));
    Vec::from_iter(std::iter::from_fn(|| {
        if merge.needs_listed()
            && let Some(listed) = source.next()
        {
            merge.add_listed(listed);
        }
        while merge.needs_stored()
            && let Some(stored) = target.next()
        {
            merge.add_stored(stored);
        }
        merge.next_step()
    }))
}

fn describe(steps: &[Step]) -> String {
    let texts = steps.iter().map(|step| match step {
        Step::Copy(_, Placement { position: Some(position), is_hidden: true }) => format!("hidden {position:?}"),
        Step::Copy(_, Placement { position: Some(position), .. }) => format!("{position:?}"),
        Step::Copy(..) => "next".to_owned(),
        Step::Compare(_, stored) => format!("compare {}", stored.version),
        Step::Conflict(..) | Step::Misplaced(_) => "conflict".to_owned(),
        Step::Unlisted(stored) => format!("unlisted {}", stored.version),
    });
    Vec::from_iter(texts).join(", ")
}

#[test]
fn any_two_subsets_of_a_history_with_equal_times_converge() {
    let subset = |bits: u64| Vec::from_iter((1..=6).rev().filter(|number: &u64| bits >> (number - 1) & 1 == 1));
    for bits in 0..1 << 12 {
        let wanted = subset(bits);
        let mut history = subset(bits >> 6);
        let steps = merge(
            wanted.iter().map(|number| Listed { modified: WallTime::default(), ..listed("k", *number) }),
            history.iter().map(|number| Stored { modified_millis: 0, ..stored("k", *number) }),
        );
        let mut unlisted = Vec::new();
        let mut index = 0;
        for step in steps {
            match step {
                Step::Copy(listed, placement) => {
                    index = match placement.position {
                        Some(Position::NewerThan(latest)) => {
                            assert_eq!(history.first().copied().unwrap_or(0), latest);
                            0
                        }
                        Some(Position::OlderThan(newer)) => history.iter().position(|it| *it == newer).unwrap() + 1,
                        None => index + 1,
                    };
                    history.insert(index, listed.version_id.unwrap().parse().unwrap());
                }
                Step::Unlisted(stored) => unlisted.push(stored.version),
                Step::Compare(..) => {}
                Step::Conflict(_, reason) => panic!("{reason}"),
                Step::Misplaced(listed) => panic!("{} is misplaced", listed.id_text()),
            }
        }
        history.retain(|number| !unlisted.contains(number));
        assert_eq!(history, wanted, "{bits:b}");
    }
}

#[test]
fn keys_are_independent() {
    let steps =
        merge([listed("b", 2), listed("b", 1), listed("c", 3)], [stored("a", 1), stored("c", 3), stored("d", 2)]);
    assert_eq!(describe(&steps), "unlisted 1, NewerThan(0), next, compare 3, unlisted 2");
}

#[test]
fn version_written_in_dbfs_stays_the_latest() {
    let native = Stored { provenance: Provenance::Native, ..stored("k", 2) };
    let steps = merge([Listed { is_latest: true, ..listed("k", 3) }, listed("k", 1)], [native, stored("k", 1)]);
    assert_eq!(describe(&steps), "unlisted 2, hidden OlderThan(2), compare 1");
}

#[test]
fn null_version_is_replaced_only_if_it_is_from_this_source() {
    for (provenance, time, expected) in [
        (Provenance::ThisSource, 2, "NewerThan(1)"),
        (Provenance::ThisSource, 1, "compare 1"),
        (Provenance::OtherSource, 1, "compare 1"),
        (Provenance::OtherSource, 2, "conflict, unlisted 1"),
        (Provenance::Native, 1, "unlisted 1, conflict"),
    ] {
        let old = Stored { version_id: None, provenance, ..stored("k", 1) };
        assert_eq!(describe(&merge([Listed { version_id: None, ..listed("k", time) }], [old])), expected);
    }
}

#[test]
fn same_id_with_other_content_is_a_conflict() {
    assert_eq!(describe(&merge([Listed { size: 1, ..listed("k", 1) }], [stored("k", 1)])), "conflict");
}

#[test]
fn outdated_listing_does_not_hide_the_copy_of_a_concurrent_import() {
    let steps = merge([listed("k", 1)], [stored("k", BEGAN)]);
    assert_eq!(describe(&steps), format!("unlisted {BEGAN}, OlderThan({BEGAN})"));
}

#[test]
fn version_beyond_the_window_is_found() {
    let steps = merge([listed("k", 1)], (1..WINDOW_VERSIONS as u64 + 10).rev().map(|number| stored("k", number)));
    assert!(describe(&steps).ends_with("unlisted 2, compare 1"));
}

#[test]
fn current_version_below_an_earlier_one_is_a_conflict() {
    let steps = merge([listed("k", 1), listed("k", 2)], [stored("k", 2), stored("k", 1)]);
    assert_eq!(describe(&steps), "unlisted 2, compare 1, conflict");
}
