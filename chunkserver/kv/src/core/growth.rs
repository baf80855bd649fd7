//! Lets a store of three replicas begin with one, in a cluster that has fewer than three nodes so far.
//!
//! Invariant (P1): a store that was placed with three replicas never returns to one.

use super::nodes::{Availability, Nodes};

const REPLICAS_USUAL: u32 = 3;

/// Returns the number of replicas to place now for a store that was created with `wanted`. `placed` is the number in
/// its current placement. The result is never two, because a quorum would need both.
pub fn replicas_for_now(nodes: &Nodes, wanted: u32, placed: Option<u32>) -> u32 {
    let states = nodes.0.values().map(|node| node.availability);
    let present = match placed {
        None => states.filter(|state| *state != Availability::Gone).count(),
        Some(1) => states.filter(|state| *state == Availability::Live).count(),
        Some(_) => return wanted,
    };
    if wanted == REPLICAS_USUAL && present < REPLICAS_USUAL as usize { 1 } else { wanted }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::nodes::Availability::{Gone, Leaving, Live};
    use crate::core::nodes::NodeView;

    #[test]
    fn store_grows_with_the_third_live_node_and_never_shrinks() {
        for (states, placed, expected) in [
            ([Live, Live, Gone], None, 1),
            ([Live, Live, Leaving], None, 3),
            ([Live, Live, Leaving], Some(1), 1),
            ([Live, Live, Live], Some(1), 3),
            ([Live, Gone, Gone], Some(3), 3),
        ] {
            let view = |availability| NodeView {
                name: String::new(),
                host: String::new(),
                zone: String::new(),
                availability,
                report: None,
            };
            let nodes = Nodes((0..).zip(states.map(view)).collect());
            assert_eq!(replicas_for_now(&nodes, 3, placed), expected, "{states:?} {placed:?}");
        }
    }
}
