//! The search for the nearest copy.

use dbfs_tests::{Hosts, enter_namespaces, until};

use super::{LENGTH, Overlay};

const FILE: &str = "/admin/file";

fn link_in_line(overlay: &Overlay) {
    for pair in ["alpha beta", "gamma beta", "gamma delta"] {
        overlay.run(&format!("cluster link {pair}")).ok();
    }
}

#[test]
fn file_moves_to_a_reader_that_reaches_only_its_home_cluster() {
    if !enter_namespaces(Hosts::PROGRAMS, 5, "network namespaces need root and iproute2") {
        return;
    }
    let mut overlay = Overlay::start(4, 1, &[]);
    let hosts = Hosts::of(&mut overlay.installation);
    until("all clusters to accept files", || {
        let status = overlay.installation.status()?;
        status["clusters"].as_array()?.iter().all(|cluster| cluster["accepts_files"] == true).then_some(())
    });
    link_in_line(&overlay);
    assert_eq!(overlay.upload("delta", FILE, LENGTH), "delta");

    hosts.cut_clients_from(&["beta-1", "gamma-1", "delta-1"]);
    overlay.wait_for_location("alpha", FILE, ("delta", Some(3), false));
    overlay.download("alpha", FILE);
    overlay.wait_for_location("alpha", FILE, ("alpha", Some(0), true));
    assert_eq!(overlay.upload("alpha", "/admin/reply", 70_000), "alpha");

    // From here on, only caches have the file.
    overlay.installation.kill("delta");
    overlay.download("alpha", FILE);
    hosts.cut_clients_from(&["alpha-1", "gamma-1", "delta-1"]);
    overlay.wait_for_location("beta", FILE, ("alpha", Some(1), true));
    overlay.download("beta", FILE);
    overlay.wait_for_location("beta", FILE, ("beta", Some(0), true));
    assert_eq!(overlay.cache_files("gamma-1").len(), 0);
}

#[test]
#[ignore = "soak"]
fn search_copes_with_cycles_dead_neighbours_and_the_hop_limit() {
    let mut overlay = Overlay::start(4, 1, &[("DBFS__CHUNKSERVER__CACHE__HOPS_MAX", "2")]);
    overlay.upload("delta", FILE, LENGTH);
    overlay.wait_for_location("alpha", FILE, ("delta", Some(1), false));
    overlay.wait_for_location("delta", FILE, ("delta", Some(0), false));

    link_in_line(&overlay);
    overlay.wait_for_location("alpha", FILE, ("delta", None, false));
    overlay.download("alpha", FILE);
    assert_eq!(overlay.fetched_bytes("alpha-1"), 0, "beyond the hop limit, the client reads directly");

    overlay.run("cluster link ALPHA gamma").ok();
    overlay.download("beta", FILE);
    overlay.wait_for_location("alpha", FILE, ("beta", Some(1), true));
    for dead in ["beta", "gamma"] {
        overlay.installation.kill(dead);
    }
    overlay.wait_for_location("alpha", FILE, ("delta", Some(2), false));
    overlay.download("alpha", FILE);
    overlay.wait_for_location("alpha", FILE, ("alpha", Some(0), true));

    overlay.run("cluster unlink delta gamma").ok();
    overlay.run("cluster unlink delta gamma").ok();
    let links = overlay.run("cluster links").ok();
    assert_eq!(links.out.split_whitespace().collect::<Vec<_>>(), ["alpha", "beta", "alpha", "gamma", "beta", "gamma"]);
    assert!(links.err.contains("without neighbours: delta"), "{}", links.err);
    assert_eq!((overlay.run("cluster link alpha alpha").code, overlay.run("cluster link alpha none").code), (2, 3));
    until("gamma to be retired", || overlay.run("cluster retire --yes gamma").code == 0);
    let links = overlay.run("cluster links --json").ok().json();
    assert_eq!(links["links"], serde_json::json!([{ "first": "alpha", "second": "beta" }]));
}
