//! Tests the binding of the cluster to its names group.

use common::ids::ClusterId;
use proto::cluster_log::v1::{BindNamesGroup, command::Command as C};

use super::log::Log;
use crate::cluster::store::names_group;

#[test]
fn only_the_first_valid_names_group_is_recorded() {
    let mut log = Log::new();
    let first = Some(ClusterId::new([1; 16]));
    for (group_id, recorded) in [(vec![9; 3], None), (vec![1; 16], first), (vec![0; 16], first)] {
        log.apply(C::BindNamesGroup(BindNamesGroup { group_id: group_id.into() }));
        assert_eq!(names_group::find(&log.connection).unwrap(), recorded);
    }
}
