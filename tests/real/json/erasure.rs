//! The JSON fields that only appear with coded chunks.

use dbfs_tests::{Installation, Shape, until, write_generated};

use super::{Contract, values};

#[test]
fn coded_chunks_print_json_as_documented() {
    let mut contract = Contract::new(Installation::start_with(Shape { supernodes: 1, clusters: 1, nodes: 3 }, &[]));
    write_generated(&contract.installation.scratch().join("FILE"), 1 << 20, 1);
    contract.check_success("upload", &["upload", "FILE", "/admin/f"]);
    contract.check_success("bucket list", &["bucket", "set", "admin", "--erasure", "2+1", "--erasure-after", "0s"]);
    until("the chunk to be coded", || {
        values(&contract.run(&["erasure", "status"]).ok().out)[0]["clusters"][0]["tolerance"]["nodes"] == 1
    });
    contract.check_success("erasure status", &["erasure", "status"]);
    contract.check_success("placement", &["placement", "/admin/f"]);
    contract.check_success("status", &["status"]);
}
