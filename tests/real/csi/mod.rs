//! The CSI driver, over its sockets. `cargo xtask soak kubernetes` runs it with real kubelets.

mod controller;
mod kubelet;
mod node;
mod node_faults;
