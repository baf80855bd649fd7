//! Checks `packaging/compose.yaml` with the real command line and the real configuration.

use std::collections::BTreeMap;
use std::path::Path;

use cli::options::Environment;
use dbfs_tests::{Unavailable, skip_unavailable};
use role::config;
use serde_json::{Value, json};

use super::pods::text;
use super::{command_of, documents, repository};
use crate::command_line::Command;

/// A container's group membership settings.
struct Member {
    group: String,
    address: String,
    join: Vec<String>,
    supernodes: Vec<String>,
    founds: bool,
}

/// Substitutes the user's variables, as `docker compose` does.
fn interpolate(value: &str) -> &str {
    match value {
        "${DBFS_ADMIN_ACCESS_KEY_ID:-}" => "minioadmin",
        "${DBFS_ADMIN_SECRET_ACCESS_KEY:-}" => "12345678",
        _ => value,
    }
}

fn member(name: &str, service: &Value, file: &Path) -> Member {
    let command = command_of(&json!({ "args": service["command"] }));
    let (Command::Supernode(args) | Command::Chunkserver(args)) = &command else { panic!("{command:?}") };
    assert_eq!(args.server.config, Path::new(&text(&service["configs"][0]["target"])));
    let variables = service["environment"].as_object().unwrap();
    let variables = variables.iter().map(|(key, value)| (key.as_str(), interpolate(value.as_str().unwrap())));
    let environment = Environment::of(variables);
    let config =
        config::load(file, &environment, &args.server.set).unwrap_or_else(|failure| panic!("{name}: {failure}"));

    assert_eq!(service["volumes"], json!([format!("./installation/{name}:/var/lib/dbfs")]));
    let host = text(&service["networks"]["default"]["ipv4_address"]);
    let founds = args.should_found_group(name);
    // In a container, the advertised address is derived from the routing table. The test sets the address itself,
    // because this machine may lack a suitable route.
    let announced = |listen: &str| listen.replace("0.0.0.0", &host);
    if matches!(command, Command::Supernode(_)) {
        let mut own = config.supernode;
        own.advertise = announced(&own.listen);
        own.validate().unwrap();
        assert!(own.name == name && own.data_dir.starts_with("/var/lib/dbfs"));
        assert_eq!([&own.admin.access_key_id, &own.admin.secret_access_key], ["minioadmin", "12345678"]);
        let (group, supernodes) = ("supernodes".to_owned(), own.join.clone());
        return Member { group, address: own.advertise, join: own.join, supernodes, founds };
    }
    let mut own = config.chunkserver;
    (own.advertise.control, own.advertise.data) = (announced(&own.listen.control), announced(&own.listen.data));
    own.validate().unwrap();
    assert_eq!(own.kv.listen, "0.0.0.0:7103");
    assert!(own.node == name && own.data_dir.starts_with("/var/lib/dbfs"));
    Member { group: own.cluster, address: own.advertise.control, join: own.join, supernodes: own.supernodes, founds }
}

fn check_gateway(service: &Value, file: &Path, supernodes: &[String]) {
    let Command::Gateway(args) = command_of(&json!({ "args": service["command"] })) else { panic!("{service}") };
    let own = config::load(file, &Environment::default(), &args.set).unwrap().gateway;
    own.validate().unwrap();
    assert_eq!(own.supernodes, supernodes);
    let host = text(&service["networks"]["default"]["ipv4_address"]);
    assert_eq!(own.public_url, format!("https://{}", own.listen.replace("0.0.0.0", &host)));
    assert_eq!(own.s3.public_url, format!("https://{}", own.s3.listen.replace("0.0.0.0", &host)));
}

#[test]
fn the_containers_form_three_groups_with_one_founder_each() {
    let packaging = repository().join("packaging");
    let compose = documents(&std::fs::read_to_string(packaging.join("compose.yaml")).unwrap()).remove(0);
    let file = packaging.join(text(&compose["configs"]["dbfs"]["file"]));
    let mut groups: BTreeMap<String, Vec<Member>> = BTreeMap::new();
    for (name, service) in compose["services"].as_object().unwrap() {
        assert_eq!(service["healthcheck"]["disable"], true, "{name}: the image's check is for `dbfs server`");
        if name != "gateway" {
            let member = member(name, service, &file);
            groups.entry(member.group.clone()).or_default().push(member);
        }
    }
    assert_eq!(groups.values().map(Vec::len).collect::<Vec<_>>(), [3, 3, 3]);
    let addresses = |group: &str| groups[group].iter().map(|member| member.address.clone()).collect::<Vec<_>>();
    for (group, members) in &groups {
        assert_eq!(members.iter().filter(|member| member.founds).count(), 1, "{group}");
        for member in members {
            assert_eq!((&member.join, &member.supernodes), (&addresses(group), &addresses("supernodes")));
        }
    }
    check_gateway(&compose["services"]["gateway"], &file, &addresses("supernodes"));
    skip_unavailable(
        Unavailable::ContainerRegistry,
        "the containers of compose.yaml are not started, because their image needs a registry; run: \
         docker build --file packaging/Dockerfile --tag dbfs . && packaging/setup.sh \
         && docker compose --file packaging/compose.yaml up",
    );
}
