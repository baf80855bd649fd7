//! Rebuilds the crate when a file is added to the embedded console.

fn main() {
    println!("cargo::rerun-if-changed=console/static");
}
