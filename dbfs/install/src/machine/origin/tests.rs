//! Seeded combinations of present, absent, foreign, removed and copied records.

use common::random::Random;

use super::*;
use crate::machine::record::{Disk, Purpose};

const PATHS: [&str; 3] = ["/d1", "/d2", "/d3"];

fn draw_record(random: &Random) -> Record {
    let mut record = Record::new();
    record.id = ["a", "b"][random.number() as usize % 2].to_owned();
    record.name = format!("machine-{}", record.id);
    record.revision = random.number() % 4;
    let disk = |path: &&str| Disk {
        number: 1,
        path: path.into(),
        label: String::new(),
        is_leaving: false,
        purpose: Purpose::WholeNode,
    };
    record.disks = PATHS[..2].iter().map(disk).collect();
    record
}

fn draw_finding(random: &Random, path: &str) -> Finding {
    let content = match random.number() % 8 {
        0..3 => Content::Blank,
        3..5 => Content::InService(draw_record(random)),
        5 => Content::Leaving(draw_record(random)),
        6 => Content::Removed,
        _ => Content::Unknown,
    };
    let source = [Source::Given, Source::Given, Source::Listed, Source::Nearby][random.number() as usize % 4];
    Finding { path: path.into(), source, content }
}

#[test]
fn start_never_founds_over_adopts_or_condemns_data_wrongly() {
    // New, known, adopted, refused.
    let mut outcomes = [0; 4];
    for seed in 0..5000 {
        let random = Random::seeded(seed);
        let own = random.number().is_multiple_of(2).then(|| draw_record(&random));
        let findings = PATHS.map(|path| draw_finding(&random, path));
        let case = format!("seed {seed}: {own:?} {findings:?}");
        let given = || findings.iter().filter(|it| it.source == Source::Given);
        let in_service = || findings.iter().filter_map(Finding::record_in_service);
        let given_ids = Vec::from_iter(given().filter_map(Finding::record_in_service).map(|it| &it.id));
        match decide(own.as_ref(), &findings) {
            Ok(None) => {
                outcomes[0] += 1;
                assert!(own.is_none() && given().all(|it| it.content == Content::Blank), "{case}");
                let mut nearby = findings.iter().filter(|it| it.source == Source::Nearby);
                assert!(nearby.all(|it| matches!(it.content, Content::Blank | Content::Removed)), "{case}");
            }
            Ok(Some(record)) => {
                outcomes[1 + usize::from(own.is_none())] += 1;
                match &own {
                    Some(own) => assert!(record.id == own.id && record.revision >= own.revision, "{case}"),
                    None => assert!(!given_ids.is_empty() && given_ids.iter().all(|id| **id == record.id), "{case}"),
                }
                assert!(in_service().all(|it| it.id != record.id || it.revision <= record.revision), "{case}");
            }
            Err(failure) => {
                outcomes[3] += 1;
                let has_a_disk = own.as_ref().is_some_and(|own| in_service().any(|it| it.id == own.id));
                assert!(!has_a_disk && findings.iter().any(|it| it.content != Content::Blank), "{case}");
                let is_condemned = |it: &&Finding| failure.hint.contains(&format!("delete {}", it.path.display()));
                assert!(findings.iter().filter(is_condemned).all(|it| it.content == Content::Removed), "{case}");
                assert_eq!(failure.hint.contains("delete"), findings.iter().any(|it| is_condemned(&it)), "{case}");
            }
        }
    }
    assert!(outcomes.iter().all(|count| *count > 100), "{outcomes:?}");
}
