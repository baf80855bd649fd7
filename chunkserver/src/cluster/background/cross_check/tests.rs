use crate::cluster::store::schema;

use super::*;

/// Compares all rows, and returns the inconsistencies.
fn find_inconsistencies(tables: &Connection) -> Vec<String> {
    let (mut at, mut found) = (START, Vec::new());
    loop {
        let compared = compare(tables, at).unwrap();
        found.extend(compared.contradictions);
        if matches!((at, compared.next), (Position::Chunks(_), Position::Manifests(..))) {
            return found;
        }
        at = compared.next;
    }
}

#[test]
fn rows_that_contradict_each_other_are_found() {
    let mut connection = Connection::open_in_memory().unwrap();
    let tables = connection.transaction().unwrap();
    schema::create_latest(&tables).unwrap();
    let fill = "
        INSERT INTO manifest VALUES (1, 0, randomblob(16), 0), (1, 1, x'00000000000000000000000000000001', 0);
        INSERT INTO chunks VALUES
            (x'00000000000000000000000000000001', 1, 1, 10, zeroblob(32), 1, 2, 1, 1, 0),
            (x'00000000000000000000000000000002', 1, 2, 10, zeroblob(32), 1, 2, 2, 1, 0),
            (x'00000000000000000000000000000003', 1, 3, 10, zeroblob(32), 1, 2, 2, 3, 0);
        INSERT INTO replicas VALUES (x'00000000000000000000000000000001', 1, 1, 2, 1), (x'00000000000000000000000000000002', 1, 1, 2, 1);
    ";
    tables.execute_batch(fill).unwrap();
    let found = find_inconsistencies(&tables);
    assert_eq!(found.len(), 2, "{found:?}");
    assert!(found[0].starts_with("version 1 lists chunk 0"), "{found:?}");
    assert!(found[1].ends_with("has 1 stored copies, but its counter says 2"), "{found:?}");
}

#[test]
fn only_live_chunks_with_one_wanted_copy_are_unreplicated() {
    let mut connection = Connection::open_in_memory().unwrap();
    let tables = connection.transaction().unwrap();
    schema::create_latest(&tables).unwrap();
    let fill = "
        INSERT INTO chunks VALUES
            (x'00000000000000000000000000000001', 1, 1, 10, zeroblob(32), 1, 2, 1, 1, 0),
            (x'00000000000000000000000000000002', 1, 2, 10, zeroblob(32), 1, 1, 1, 2, 0),
            (x'00000000000000000000000000000003', 1, 3, 10, zeroblob(32), 1, 1, 1, 1, 0);
    ";
    tables.execute_batch(fill).unwrap();
    assert_eq!(compare(&tables, Position::Chunks(AttemptId::MIN)).unwrap().unreplicated, 1);
}
