//! The checks of the stored totals and references that tests run after their commands.

use std::collections::BTreeMap;

use consensus::level_of_tables;
use raft_server::row;

use crate::machine::fixture::TestGroup;
use crate::model::clusters::holders::Holdings;
use crate::model::upgrade::old_levels;

impl TestGroup {
    /// Checks that every stored total equals the sum of its rows.
    pub(crate) fn check_accounts(&self) {
        self.create_object_views();
        let wrong = self.number(
            "SELECT (SELECT count(*) FROM users u WHERE
                   used_bytes != (SELECT coalesce(sum(size_bytes - coalesce(shared_bytes, 0)), 0)
                                  FROM versions v JOIN buckets b USING (bucket_id) LEFT JOIN shared USING (version_id)
                                  WHERE b.owner = u.user_id AND version_id NOT IN retained)
                OR reserved_bytes != (SELECT coalesce(sum(reserved_bytes), 0) FROM uploads
                                      WHERE state = 1 AND charged_to = u.user_id)
                OR uploads_open != (SELECT count(*) FROM uploads p WHERE state = 1 AND p.user_id = u.user_id)
                OR uploads_failed != (SELECT count(*) FROM uploads p WHERE state IN (3, 4) AND p.user_id = u.user_id)
                OR entries != (SELECT coalesce(sum(1 + length(metadata) / 1024), 0) FROM versions v
                               JOIN buckets b USING (bucket_id) WHERE b.owner = u.user_id)
                   + (SELECT coalesce(sum((parent_id != 0) + length(metadata) / 1024), 0) FROM directories d
                      JOIN buckets b USING (bucket_id) WHERE b.owner = u.user_id)
                   + (SELECT count(*) FROM other_entries JOIN buckets b USING (bucket_id) WHERE b.owner = u.user_id)
                OR (used_bytes, entries) != (SELECT coalesce(sum(x.used_bytes), 0), coalesce(sum(x.entries), 0)
                        FROM bucket_details x JOIN buckets b USING (bucket_id) WHERE b.owner = u.user_id)
                    OR replies_bytes != (SELECT coalesce(sum(200 + length(reply)), 0) FROM requests r
                                     WHERE r.user_id = u.user_id))
                + (SELECT count(*) FROM versions v LEFT JOIN contents c USING (version_id)
                   WHERE (v.cluster = 0 AND version_id NOT IN composed) != (c.version_id IS NOT NULL)
                      OR v.size_bytes != coalesce(length(c.content), v.size_bytes))
                + (SELECT count(*) FROM contents WHERE version_id NOT IN (SELECT version_id FROM versions))
                + (SELECT count(*) FROM moves m LEFT JOIN versions v USING (version_id)
                   WHERE v.cluster IS NULL OR m.finished != (v.cluster != 0))
                + (SELECT coalesce(sum(length(content)), 0) FROM contents)
                - (SELECT coalesce(max(value), 0) FROM counters WHERE name = 'inline_bytes')
                + (SELECT count(*) FROM clusters c WHERE releases_made - releases_recorded
                   != (SELECT count(*) FROM outbox o WHERE o.cluster = c.cluster))",
        );
        assert_eq!(wrong, 0, "the usage accounting is inconsistent");
        self.check_directories();
        let named = self.count("versions WHERE trash_id = 0 AND version_id NOT IN unnamed");
        let below = self.number("SELECT sum(files_below) FROM directories WHERE parent_id IN (0, 1)");
        assert_eq!(below, named, "files below buckets and below directories in the trash");
        self.check_rows();
        self.check_holders();
        if level_of_tables(&self.tables).unwrap() >= old_levels::TRASH_RULES {
            let wrong = "bucket_usage u WHERE
                history_bytes != (SELECT coalesce(sum(size_bytes - coalesce(shared_bytes, 0)), 0)
                                  FROM history h JOIN versions USING (version_id) LEFT JOIN shared USING (version_id)
                                  WHERE h.bucket_id = u.bucket_id)
                OR part_bytes != (SELECT coalesce(sum(size_bytes), 0) FROM multiparts m
                                  JOIN extents e ON e.version_id = multipart_id JOIN versions v ON v.version_id = blob_id
                                  WHERE m.bucket_id = u.bucket_id)";
            assert_eq!(self.count(wrong), 0, "the breakdown of the usage is inconsistent");
        }
        if level_of_tables(&self.tables).unwrap() >= crate::model::levels::DIRECTORY_QUOTAS {
            let exact = "multiparts JOIN multipart_sizes USING (multipart_id)
                WHERE part_bytes = (SELECT coalesce(sum(size_bytes), 0) FROM extents e
                                    JOIN versions v ON v.version_id = blob_id WHERE e.version_id = multipart_id)";
            let counts = [self.count(exact), self.count("multipart_sizes")];
            assert_eq!(counts, [self.count("multiparts"); 2], "the sizes of multipart uploads are inconsistent");
        }
        if level_of_tables(&self.tables).unwrap() >= old_levels::MOUNTS {
            crate::mounts::tests::check_tables(self);
        }
        if level_of_tables(&self.tables).unwrap() >= old_levels::SNAPSHOTS {
            crate::snapshots::tests::check_tables(self);
        }
        if level_of_tables(&self.tables).unwrap() >= old_levels::SPACE_RULES {
            self.check_edited_versions();
        }
        if level_of_tables(&self.tables).unwrap() >= old_levels::BROWSING {
            let wrong = "directories d LEFT JOIN marker_totals USING (directory_id) WHERE coalesce(markers, 0) !=
                (SELECT coalesce(sum(markers), 0) FROM directories JOIN marker_totals USING (directory_id)
                 WHERE parent_id = d.directory_id)
                + (SELECT count(*) FROM aliases JOIN files USING (directory_id, name) JOIN versions USING (version_id)
                   WHERE directory_id = d.directory_id AND rest = '' AND size_bytes = 0)";
            assert_eq!(self.count(wrong), 0, "the totals of markers are inconsistent");
        }
    }

    /// Checks the totals of the versions by their clusters, once they are complete.
    pub(crate) fn check_holders(&self) {
        if Holdings::read(&self.tables).unwrap().totals.is_none() {
            return;
        }
        let counted = "SELECT holders, replicated, count(*) FROM (
                SELECT coalesce((SELECT group_concat(iif(l.damaged, -l.cluster, l.cluster)) FROM locations l
                                 WHERE l.version_id = v.version_id), CAST(v.cluster AS TEXT)) AS holders,
                       coalesce(p.clusters, 1) > 1 AS replicated
                FROM versions v LEFT JOIN bucket_policies p USING (bucket_id) WHERE v.cluster != 0)
            GROUP BY 1, 2 ORDER BY 1, 2";
        let read = |query: &str| row::all::<(String, bool, u64)>(&self.tables, query, []).unwrap();
        assert_eq!(read("SELECT holders, replicated, versions FROM holder_totals ORDER BY 1, 2"), read(counted));
    }

    fn check_edited_versions(&self) {
        for wrong in [
            "edited_versions WHERE version_id IN (SELECT version_id FROM files) OR version_id IN retained
             OR successor_id IN retained OR successor_id NOT IN (SELECT version_id FROM versions)
             OR version_id NOT IN (SELECT version_id FROM versions)",
            "held_versions h JOIN versions v USING (version_id) LEFT JOIN shared USING (version_id)
             WHERE h.size_bytes != v.size_bytes - coalesce(shared_bytes, 0)",
            "spare_trash s JOIN versions v USING (trash_id) LEFT JOIN shared USING (version_id)
             WHERE cost_bytes != size_bytes - coalesce(shared_bytes, 0)",
            "bucket_usage u
             WHERE spare_bytes != (SELECT coalesce(sum(cost_bytes), 0) FROM spare_trash WHERE bucket_id = u.bucket_id)",
        ] {
            assert_eq!(self.count(wrong), 0, "{wrong}");
        }
    }

    /// Creates views of the tables of level `OBJECTS`. Below that level, the views are empty.
    fn create_object_views(&self) {
        let has_tables = level_of_tables(&self.tables).unwrap() >= old_levels::OBJECTS;
        for (view, column, query) in [
            ("retained", "id", "SELECT version_id FROM retained_versions"),
            ("composed", "id", "SELECT version_id FROM extents"),
            ("blobs", "id", "SELECT blob_id FROM extents"),
            (
                "unnamed",
                "id",
                "SELECT version_id FROM retained_versions UNION ALL SELECT version_id FROM history WHERE NOT marker
                 UNION ALL SELECT blob_id FROM extents JOIN multiparts ON multipart_id = version_id",
            ),
            ("shared", "version_id, shared_bytes", "SELECT version_id, shared_bytes FROM edited_versions"),
            (
                "other_entries",
                "bucket_id",
                "SELECT bucket_id FROM history WHERE marker UNION ALL SELECT bucket_id FROM multiparts",
            ),
        ] {
            let mut query = if has_tables { query } else { "SELECT 0 WHERE false" }.to_owned();
            if view == "shared" && level_of_tables(&self.tables).unwrap() < old_levels::SPACE_RULES {
                "SELECT 0, 0 WHERE false".clone_into(&mut query);
            }
            if view == "unnamed" && level_of_tables(&self.tables).unwrap() >= old_levels::SNAPSHOTS {
                query += " UNION ALL SELECT version_id FROM held_versions";
            }
            if view == "blobs" && level_of_tables(&self.tables).unwrap() >= old_levels::SAFEGUARDS {
                query += " UNION ALL SELECT version_id FROM patch_bases";
            }
            if view == "blobs" && level_of_tables(&self.tables).unwrap() >= old_levels::APPENDED_BLOBS {
                query += " UNION ALL SELECT version_id FROM patch_blobs";
            }
            // A change of the schema invalidates every prepared statement, so a view that is up to date stays.
            let definition = format!("VIEW {view} ({column}) AS {query}");
            if self.count(&format!("sqlite_temp_schema WHERE sql = 'CREATE {definition}'")) == 0 {
                self.tables.execute_batch(&format!("DROP VIEW IF EXISTS {view}; CREATE TEMP {definition}")).unwrap();
            }
        }
    }

    /// Checks the stored totals of every directory by counting the rows below it.
    fn check_directories(&self) {
        let rows = |statement: &str| -> Vec<(u64, u64, String, [u64; 4])> {
            let mut statement = self.tables.prepare_cached(statement).unwrap();
            let rows = statement.query_map([], |row| {
                let figures = [3, 4, 5, 6].map(|at| row.get::<_, i64>(at).unwrap() as u64);
                Ok((row.get::<_, i64>(0)? as u64, row.get::<_, i64>(1)? as u64, row.get(2)?, figures))
            });
            rows.unwrap().collect::<rusqlite::Result<_>>().unwrap()
        };
        let directories = rows(
            "SELECT directory_id, parent_id, name, files_below, bytes_below, longest_below, deepest_below
             FROM directories",
        );
        let files = rows(
            "SELECT 0, f.directory_id, f.name, v.size_bytes, 0, 0, 0 FROM files f JOIN versions v USING (version_id)",
        );
        let mut counted: BTreeMap<u64, [u64; 4]> = BTreeMap::new();
        let above: BTreeMap<u64, (u64, usize)> =
            directories.iter().map(|(id, parent, name, _)| (*id, (*parent, name.len()))).collect();
        let mut climb = |parent: u64, name: &str, file: Option<u64>| {
            let mut at = parent;
            let mut bytes = 1 + name.len() as u64;
            let mut depth = 1;
            while let Some((up, length)) = above.get(&at) {
                let found = counted.entry(at).or_default();
                found[0] += u64::from(file.is_some());
                found[1] += file.unwrap_or(0);
                found[2] = found[2].max(bytes);
                found[3] = found[3].max(depth);
                (at, bytes, depth) = (*up, bytes + 1 + *length as u64, depth + 1);
            }
        };
        for (_, directory, name, [size, ..]) in &files {
            climb(*directory, name, Some(*size));
        }
        for (_, parent, name, _) in &directories {
            climb(*parent, name, None);
        }
        for (id, _, name, said) in &directories {
            let found = counted.get(id).copied().unwrap_or_default();
            assert_eq!(said[..2], found[..2], "files and bytes below {name}");
            assert!(said[2] >= found[2] && said[3] >= found[3], "bounds below {name}: {said:?}, {found:?}");
        }
    }

    /// Checks that no row refers to a missing one.
    fn check_rows(&self) {
        let dangling = self.number(
            "SELECT (SELECT count(*) FROM files LEFT JOIN versions USING (version_id) WHERE size_bytes IS NULL)
                      + (SELECT count(*) FROM versions v WHERE trash_id = 0 AND version_id NOT IN unnamed
                         AND NOT EXISTS (SELECT 1 FROM files f WHERE f.version_id = v.version_id))
                      + (SELECT count(*) FROM unnamed WHERE id NOT IN (SELECT version_id FROM versions WHERE trash_id = 0))
                      + (SELECT count(*) FROM blobs WHERE id NOT IN (SELECT version_id FROM versions))
                      + (SELECT count(*) FROM retained WHERE id NOT IN blobs)
                      + (SELECT count(*) FROM files f JOIN directories d
                         ON d.parent_id = f.directory_id AND d.name = f.name)",
        );
        assert_eq!(dangling, 0, "rows contradict each other");
    }
}
