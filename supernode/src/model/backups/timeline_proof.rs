//! Lets rebuilt supernodes prove their timeline to the supernodes that they have replaced, through a cluster.
//!
//! The proof is a MAC under a signing key from before the rebuild, which both sides have and no node has. A bare claim
//! would let one compromised node stop the supernodes permanently.

use raft_server::recovery::TIMELINE;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

use crate::model::access::key::{self, Seed};

/// The proof of this group's timeline; 0 if it was never rebuilt, or no longer has a key from before the rebuild.
pub(crate) fn create(tables: &Connection) -> rusqlite::Result<u64> {
    let timeline = TIMELINE.get(tables)?;
    if timeline == 0 {
        return Ok(0);
    }
    let inherited = key::all(tables)?.into_iter().find(|seed| seed.id.get() < timeline);
    Ok(inherited.map_or(0, |seed| sign(&seed, timeline)))
}

pub(crate) fn verify(tables: &Connection, timeline: u64, proof: u64) -> rusqlite::Result<bool> {
    Ok(key::all(tables)?.iter().any(|seed| sign(seed, timeline) == proof))
}

fn sign(seed: &Seed, timeline: u64) -> u64 {
    let mut hasher = blake3::Hasher::new_derive_key("dbfs timeline proof 1");
    let mut mac = [0; 8];
    hasher.update(seed.secret.0.as_slice()).update(&timeline.to_be_bytes()).finalize_xof().fill(&mut mac);
    u64::from_be_bytes(mac) % NUMBER_MAX + 1
}

#[cfg(test)]
mod tests {
    use common::ids::KeyId;
    use common::time::ClusterTime;

    use super::*;
    use crate::model::levels;
    use crate::model::upgrade::migrations;

    fn rotate(tables: &Connection, id: u8) {
        let secret = key::Secret([id; key::SEED_BYTES].into());
        key::rotate(tables, &Seed { id: KeyId::new(id.into()), secret, made: ClusterTime::default() }).unwrap();
    }

    #[test]
    fn former_supernodes_accept_only_the_proven_timeline() {
        let [former, rebuilt] = [(); 2].map(|()| {
            let tables = Connection::open_in_memory().unwrap();
            migrations::create_at(&tables, levels::LATEST).unwrap();
            rotate(&tables, 1);
            tables
        });
        assert_eq!(create(&former).unwrap(), 0);
        TIMELINE.set(&rebuilt, 100).unwrap();
        rotate(&rebuilt, 101);
        rotate(&former, 2);
        let proof = create(&rebuilt).unwrap();
        assert!(verify(&former, 100, proof).unwrap());
        assert!(!verify(&former, 101, proof).unwrap());
        assert!(!verify(&former, 100, 0).unwrap());
    }
}
