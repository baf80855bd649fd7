//! Refreshes expired entries in batches, while a program such as `du` examines a directory that it has listed.
//!
//! The program's lookups come too late for the attributes of the listing. Loading pages again would not help, because
//! such programs visit a large directory in order of inode number.

use std::time::Duration;

use common::time::Instant;
use proto::mounts::v1 as wire;

use super::NameCache;
use crate::error::Result;
use crate::state::absorb::Found;
use crate::state::node::NodeId;
use crate::state::tree::Tree;

/// This many lookups of expired entries within the cache's lifetime are a scan.
const SCAN_LOOKUPS: usize = 8;
/// A batch has this many entries per recent lookup, so that a slow program leaves few of them unused.
const ENTRIES_PER_LOOKUP: usize = 8;
const BATCH_ENTRIES_MAX: usize = 1000;
/// This many ascending lookups show an order.
const ORDERED_LOOKUPS: u32 = 6;
/// In a directory of up to this size, a batch is worth its cost even if the order of the lookups is unknown.
const UNORDERED_ENTRIES_MAX: usize = 4 * BATCH_ENTRIES_MAX;

impl NameCache {
    /// Returns the entry if a batch has refreshed it. Each refresh answers only one lookup, because the kernel repeats
    /// a lookup when it needs a current answer.
    pub(super) async fn refresh_in_batch(&self, parent: NodeId, name: &str) -> Result<Option<NodeId>> {
        let (request, asked) = {
            let state = &mut *self.context.working_state()?;
            if self.is_contended(parent, name) {
                return Ok(None);
            }
            let tree = &mut state.tree;
            let names = plan_batch(tree, parent, name, self.context.now(), self.context.options.cache_ttl)?;
            let request =
                wire::ReadDirectoryRequest { names, ..self.servers.listing_request(tree.node(parent)?.number) };
            (request, tree.begin_request(self.context.now()))
        };
        if !request.names.is_empty() {
            let reply = self.servers.call(|| self.servers.client.mounts().read_directory(request.clone())).await;
            let tree = &mut self.context.working_state()?.tree;
            // The user may have lost the right to list.
            tree.directory(parent)?.was_listed = reply.is_ok();
            let nodes = if tree.is_outdated(parent, asked)? { Vec::new() } else { reply.unwrap_or_default().nodes };
            for found in nodes.into_iter().map(Found::from) {
                if let Some(id) = tree.absorb(parent, &found.name.clone(), Some(found), asked)? {
                    tree.node(id)?.is_refreshed_ahead = !tree.policy(id).trusts_cache();
                }
            }
        }
        let tree = &mut self.context.working_state()?.tree;
        let Some(id) = tree.child(parent, name)? else { return Ok(None) };
        let node = tree.node(id)?;
        let is_fresh = std::mem::take(&mut node.is_refreshed_ahead) && self.context.now() < node.fresh_until;
        Ok((is_fresh && node.name_count() == 1).then_some(id))
    }
}

/// Records a lookup of `name`. Returns the entries to refresh, which are none unless the lookup belongs to a scan.
fn plan_batch(tree: &mut Tree, parent: NodeId, name: &str, now: Instant, ttl: Duration) -> Result<Vec<String>> {
    let Some(id) = tree.child(parent, name)? else { return Ok(Vec::new()) };
    let node = tree.node(id)?;
    let number = node.number;
    let is_expired = now >= node.fresh_until;
    // The lookup of a name with hard links must be current, because `open` revalidates only one of them.
    if node.name_count() > 1 || !(is_expired || node.is_refreshed_ahead) {
        return Ok(Vec::new());
    }
    let directory = tree.directory(parent)?;
    let scan = &mut directory.scan;
    scan.record(name, number, now, ttl);
    let is_ordered = scan.ascending_names.max(scan.ascending_numbers) >= ORDERED_LOOKUPS;
    let is_predictable = is_ordered || directory.children.len() <= UNORDERED_ENTRIES_MAX;
    if !(is_expired && is_predictable && directory.was_listed && scan.lookups >= SCAN_LOOKUPS) {
        return Ok(Vec::new());
    }
    let count = BATCH_ENTRIES_MAX.min(scan.lookups * ENTRIES_PER_LOOKUP);
    let is_by_number = scan.ascending_numbers > scan.ascending_names;
    let delegation = tree.delegation_of(parent);
    let uncovered = tree.children(parent).filter(|(_, it)| delegation.is_none() || it.delegation != delegation);
    let mut expired: Vec<_> = uncovered.filter(|(_, it)| now >= it.fresh_until).collect();
    if is_by_number {
        expired.sort_by_cached_key(|(_, it)| it.number);
    }
    let start = expired.iter().position(|(other, _)| *other == name).unwrap_or(0);
    let (earlier, later) = expired.split_at(start);
    let next = later.iter().chain(earlier.iter().filter(|_| !is_ordered));
    Ok(next.take(count).map(|(name, _)| (*name).clone()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attributes::{Kind, Owner, Properties};
    use crate::state::node::Node;

    const TTL: Duration = Duration::from_secs(1);
    const NOW: Instant = Instant::new(TTL);

    /// The requests for one lookup of each name, in a directory whose numbers descend as its names ascend.
    fn count_requests(entries: u64, order: impl Iterator<Item = u64>) -> usize {
        let new = |number, kind| Node::new(number, kind, Properties::default(), NOW);
        let mut tree =
            Tree::new(new(2, Kind::Directory), "/b".parse().unwrap(), Owner { uid: 0, gid: 0 }, 0, None, TTL);
        tree.directory(NodeId::ROOT).unwrap().was_listed = true;
        for index in 0..entries {
            tree.insert(new(100_000 - index, Kind::File), NodeId::ROOT, &format!("{index:05}")).unwrap();
        }
        let id_of = |name: &str| NodeId(100_000 - name.parse::<u64>().unwrap());
        let mut requests = 0;
        for name in order.map(|index| format!("{index:05}")) {
            requests += usize::from(!tree.node(id_of(&name)).unwrap().is_refreshed_ahead);
            for name in plan_batch(&mut tree, NodeId::ROOT, &name, NOW, TTL).unwrap() {
                let node = tree.node(id_of(&name)).unwrap();
                node.fresh_until = NOW + TTL;
                node.is_refreshed_ahead = true;
            }
        }
        requests
    }

    #[test]
    fn scan_by_name_by_number_or_of_a_small_directory_takes_few_requests() {
        assert!(count_requests(6000, 0..6000) < 20);
        assert!(count_requests(6000, (0..6000).rev()) < 20);
        assert!(count_requests(1000, (0..1000).map(|index| index * 387 % 1000)) < 20);
    }
}
