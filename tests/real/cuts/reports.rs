//! Checks that `dbfs status` and `dbfs doctor` name a cut, and blame nothing else.

use dbfs_tests::{Installation, until};
use serde_json::Value;

use super::table::{CLIENTS, Cut, Packets, host_of};

pub(super) fn check(installation: &Installation, cut: Cut) {
    // Ask at every supernode that the client reaches, including one that is cut off from the others.
    let supernodes = installation.processes.iter().filter(|process| process.name.starts_with("supernode"));
    for entry in supernodes.filter(|process| !cut.breaks(CLIENTS, host_of(&process.name), false)) {
        until(&format!("the status at {} to describe {cut:?}", entry.name), || {
            let ran = installation.run(["status", "--json", "--endpoints", &entry.control]);
            let status: Value = serde_json::from_str(&ran.out).map_err(|_| ran.err)?;
            check_status(&status, cut).map_err(|error| format!("{error}: {}", status["problems"]))
        });
    }
    if let Cut::Link(CLIENTS, host, _) | Cut::Link(host, CLIENTS, _) = cut {
        let node = installation.find(&format!("alpha-{host}"));
        let findings = installation.run(["doctor"]).out;
        assert!(findings.contains(&node.data), "{cut:?}: {findings}");
    }
}

fn check_status(status: &Value, cut: Cut) -> Result<(), String> {
    let require = |holds: bool, error: String| if holds { Ok(()) } else { Err(error) };
    let host = |name: &Value| host_of(name.as_str().unwrap());
    require(status["health"] != "unavailable", "the installation works".to_owned())?;
    let links = status["broken_links"].as_array().unwrap();
    for link in links {
        require(cut.breaks(host(&link["from"]), host(&link["to"]), link["port"] == "data"), format!("{link} works"))?;
    }
    let groups = if cut.packets() == Packets::ToDataPort { &["alpha"][..] } else { &["alpha", "supernode"] };
    let affected = match cut {
        Cut::Link(CLIENTS, ..) | Cut::Link(_, CLIENTS, _) => vec![],
        Cut::Host(host, ..) | Cut::Island(host, _) => vec![host],
        Cut::Link(from, to, _) => {
            for group in groups {
                let ends = [from, to].map(|host| Value::from(format!("{group}-{host}")));
                let is_named = links.iter().any(|link| ends.contains(&link["from"]) && ends.contains(&link["to"]));
                require(is_named, format!("the link {ends:?} is missing"))?;
            }
            vec![from, to]
        }
    };
    for name in groups.iter().flat_map(|group| affected.iter().map(move |host| format!("{group}-{host}"))) {
        let is_named = status["health"] == "degraded" && status["problems"].to_string().contains(&name);
        require(is_named, format!("{name} is not named"))?;
    }
    let servers = [&status["names"]["members"], &status["clusters"][0]["nodes"]].map(|list| list.as_array().unwrap());
    for server in servers.into_iter().flatten().filter(|server| !affected.contains(&host(&server["name"]))) {
        let is_well = server["replication"] == "up_to_date" && server["state"].as_str().is_none_or(|it| it == "live");
        require(is_well, format!("{} is blamed", server["name"]))?;
    }
    Ok(())
}
