//! Finds the files that no path leads to, because the names tables are missing, damaged or out of date.
//!
//! Each file goes to `/lost+found`, under the original path that its chunk headers record. It is not restored to the
//! original path itself, because the file may have been renamed, replaced or deleted after the upload.

use std::collections::BTreeSet;

use cli::output::failure::Failure;
use common::ids::{Digest, VersionId};
use common::lifecycle::Version as State;
use common::path::RemotePath;
use consensus::copied::StateCopy;
use raft_server::row::{self, sql};

use super::chunks::Replica;
use super::content::Content;
use super::report::Origin;
use super::sources::{Scratch, Sources};
use super::tree::{Entry, Tree, Visit};

pub(super) fn walk(tree: &mut Tree<'_>, sources: &Sources, scratch: &Scratch, visit: Visit<'_>) -> Result<(), Failure> {
    let (names, report) = (tree.names, tree.report);
    if names.is_intact && names.is_current {
        return Ok(());
    }
    let mut paths = Paths::default();
    let mut unknown: BTreeSet<VersionId> = tree.index.versions()?.into_iter().collect();
    let (known, _) = names.readable_rows("SELECT version_id FROM versions ORDER BY version_id", ());
    for stored_as in known.iter().flat_map(|id| tree.storage_ids(*id)) {
        unknown.remove(&stored_as);
    }
    if !names.is_intact {
        walk_unreached(tree, known, &mut paths, visit)?;
    }
    let released: Vec<VersionId> = row::all(names.tables(), "SELECT version_id FROM outbox", []).unwrap_or_default();
    for id in released.iter().chain(&tree.reached) {
        unknown.remove(id);
    }

    let mut clusters = Vec::new();
    for path in sources.states.iter().filter(|_| !unknown.is_empty()) {
        let state = scratch.copy(path, sources, StateCopy::open, &report.console)?;
        clusters.extend(state.filter(|state| state.tables.table_exists(None, "manifest").unwrap_or(false)));
    }
    // Until their rebuild is confirmed, the supernodes may lack versions that a rebuilt cluster lacks too.
    let is_rolled_back = raft_server::recovery::is_unconfirmed(names.tables()).unwrap_or(false);
    let has_names = names.is_intact && names.state.applied().is_some() && !is_rolled_back;
    for id in unknown.into_iter().rev() {
        let query = "SELECT state, size, digest FROM versions WHERE version = ?1";
        let rows = clusters.iter().map(|copy| row::one::<(State, u64, Digest)>(&copy.tables, query, [sql(id)]));
        let rows = Vec::from_iter(rows);
        let is_unreadable = rows.iter().any(|found| matches!(found, Err(rusqlite::Error::SqliteFailure(..))));
        // State codes increase over a version's life, so the highest code comes from the most up-to-date member.
        let sealed = rows.into_iter().flatten().max_by_key(|(state, ..)| state.code());
        // If neither the names group nor a cluster knows the version, its upload did not finish.
        if sealed.map_or(has_names && !is_unreadable, |(state, ..)| !state.holds_chunks()) {
            continue;
        }
        let replicas = tree.index.replicas(id)?;
        let path = paths.choose(id, &replicas)?;
        let content = match sealed {
            Some((_, size, digest)) => Ok(Content { size, digest, inline: None, replicas }),
            None => Content::from_records(replicas, &report.shutdown),
        };
        match content.map(|content| Some(content.into())) {
            Ok(content) => visit(Entry::bare(path, content, Origin::Tree))?,
            Err(failure) => report.record_loss(path.as_str(), failure)?,
        }
    }
    Ok(())
}

/// Visits the versions in `known` whose content no walk has reached.
fn walk_unreached(
    tree: &mut Tree<'_>,
    known: Vec<VersionId>,
    paths: &mut Paths,
    visit: Visit<'_>,
) -> Result<(), Failure> {
    let ids = |query| tree.names.readable_rows(query, ()).0.into_iter().collect::<BTreeSet<VersionId>>();
    let retained = ids("SELECT version_id FROM retained_versions ORDER BY version_id");
    let unfinished = ids("SELECT blob_id FROM extents JOIN multiparts ON multipart_id = version_id ORDER BY blob_id");
    let replaced_bases = ids("SELECT version_id FROM patch_bases b
         WHERE sequence < (SELECT max(sequence) FROM patch_bases WHERE chain_id = b.chain_id) ORDER BY version_id");
    for base in replaced_bases {
        tree.shared.extend(tree.sources_of(base).into_iter().chain([base]));
    }
    // Some versions are retained only for their content. Visit them last, because other versions may refer to them.
    let (sources, files): (Vec<_>, Vec<_>) = known.into_iter().rev().partition(|id| retained.contains(id));
    for id in files.into_iter().chain(sources) {
        let is_saved = tree.reached.contains(&id) || (retained.contains(&id) && tree.shared.contains(&id));
        if !is_saved && !unfinished.contains(&id) {
            let first = tree.sources_of(id).first().copied().unwrap_or(id);
            tree.visit_file(id, paths.choose(id, &tree.index.replicas(first)?)?, Origin::Tree, visit)?;
        }
    }
    Ok(())
}

/// The paths that were assigned so far.
#[derive(Default)]
struct Paths(BTreeSet<String>);

impl Paths {
    fn choose(&mut self, id: VersionId, replicas: &[Replica]) -> Result<RemotePath, Failure> {
        let hint = replicas.iter().map(|replica| &replica.record.path_hint).find(|hint| hint.starts_with('/'));
        let hinted =
            hint.into_iter().flat_map(|hint| [format!("/lost+found{hint}"), format!("/lost+found{hint}.~{id}~")]);
        let free = hinted.filter_map(|text| text.parse().ok()).find(|path| self.is_free(path));
        let path = free.map_or_else(|| format!("/lost+found/~{id}~").parse(), Ok)?;
        self.0.insert(path.to_string());
        Ok(path)
    }

    /// Whether no file is at, above or below `path`.
    fn is_free(&self, path: &RemotePath) -> bool {
        std::iter::successors(Some(path.clone()), RemotePath::parent).all(|above| !self.0.contains(above.as_str()))
            && self.0.range(format!("{path}/")..format!("{path}0")).next().is_none()
    }
}
