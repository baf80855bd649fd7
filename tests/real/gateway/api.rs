//! The JSON routes: their documents, pages and answers to bad input.

use serde_json::{Value, json};

use super::team::{CONTENT, Team, call};

fn cli_items(team: &Team, command: &str) -> Vec<Value> {
    let output = team.installation.run(command.split(' ').chain(["--json"])).ok().out;
    let items: Vec<Value> = serde_json::Deserializer::from_str(&output).into_iter().map(Result::unwrap).collect();
    assert!(!items.is_empty(), "{command}");
    items
}

fn without_countdowns(mut items: Vec<Value>) -> Vec<Value> {
    for (name, value) in items.iter_mut().flat_map(|item| item.as_object_mut().unwrap()) {
        if name.ends_with("_in_millis") || name.ends_with("_ago_millis") {
            *value = value.is_u64().into();
        }
    }
    items
}

#[test]
fn documents_and_pages_equal_the_output_of_the_cli() {
    let team = Team::start();
    for name in ["a%20b", "a%2Bb", "a%26b", "%C3%A4", "old", "sub/a"] {
        team.put(&format!("/team/docs/{name}"));
    }
    team.change("DELETE files/team/docs/old", Value::Null);
    team.change("PATCH grants", json!({"path": "/team", "group": "staff", "add": ["list", "manage"]}));
    team.change("POST keys", json!({"user": "alice", "rights": ["read"], "expires_in_millis": 3_600_000}));
    team.change("PATCH buckets/team", json!({"bucket_quota_bytes": 5000, "max_file_bytes": 99}));
    for (target, command) in [
        ("stat?path=/team/docs/report.pdf", "stat /team/docs/report.pdf"),
        ("placement?path=/team/docs/report.pdf", "placement /team/docs/report.pdf"),
        ("trash?path=/team", "trash list /team"),
        ("buckets", "bucket list"),
        ("users", "user list"),
        ("groups", "group list"),
        ("grants", "grant list"),
        ("grants/explain?path=/team&user=alice", "grant explain /team --user alice"),
        ("keys?user=alice", "key list --user alice"),
    ] {
        let document = team.get(target);
        let items = document["items"].as_array().cloned().unwrap_or_else(|| vec![document]);
        assert_eq!(without_countdowns(items), without_countdowns(cli_items(&team, command)), "{target}");
    }
    let mut records = cli_items(&team, "audit --path /team");
    records.reverse();
    for (target, expected) in [
        ("list?path=/team/docs/", cli_items(&team, "list /team/docs")),
        ("search?path=/team&pattern=a*", cli_items(&team, "search /team a*")),
        ("list?path=/team/docs&sort=name", cli_items(&team, "list /team/docs --sort natural")),
        ("search?pattern=CS%20DO&ignore_case=true&words=true&directories=true", cli_items(&team, "search -d docs")),
        ("audit?path=/team", records),
    ] {
        for limit in [1, 3, 1000] {
            assert_eq!(team.admin.all_items(target, limit), expected, "{target}, {limit} per page");
        }
    }

    let page = team.get("list?path=/team/docs&sort=size&descending=true&details=true&limit=1");
    assert_eq!(page["total"], cli_items(&team, "list /team/docs").len());
    assert_eq!(page["items"][0]["details"]["rights"], json!(["list", "read", "write", "delete", "manage"]));
    let (details, usage) = (&team.get("stat?path=/team&details=true")["details"], &cli_items(&team, "du -d 9 /team"));
    assert_eq!([&details["files"], &details["bytes"]], ["files", "bytes"].map(|field| &usage.last().unwrap()[field]));
    assert_eq!(team.get("grants?held=true")["items"], json!([]));

    // These records exceed the 1 MiB that a supernode returns in one call.
    let deep = format!("/team{}", format!("/{}", "d".repeat(250)).repeat(16));
    team.put(&format!("{deep}/0"));
    for step in 0..140 {
        team.change("POST move", json!({"from": format!("{deep}/{step}"), "to": format!("{deep}/{}", step + 1)}));
    }
    let moves = team.admin.all_items("audit?action=move", 1000);
    let steps = moves.iter().map(|record| record["path"].as_str().unwrap()[deep.len() + 1..].parse().unwrap());
    assert_eq!(steps.collect::<Vec<u32>>(), Vec::from_iter((0..140).rev()));
}

#[test]
fn changes_affect_only_their_targets_and_bad_input_changes_nothing() {
    let team = Team::start();
    team.change("PATCH buckets/team", json!({"bucket_quota_bytes": 5000, "max_file_bytes": 99}));
    let bucket = team.change("PATCH buckets/team", json!({"max_file_bytes": null}));
    assert_eq!(json!([bucket["bucket_quota_bytes"], bucket["max_file_bytes"]]), json!([5000, null]));

    check_that_all_interfaces_accept_the_same_settings(&team);

    for path in ["/team/old/a", "/team/old/b"] {
        team.put(path);
    }
    team.change("DELETE files/team/old?recursive=true", Value::Null);
    let id = team.get("trash")["items"][0]["id"].take();
    team.change("POST trash/restore", json!({"id": id, "part": "/team/old/a", "to": "/team/a"}));
    assert_eq!(team.change("POST move", json!({"from": "/team/a", "to": "/team/docs/"}))["path"], "/team/docs/a");

    let link =
        team.change("POST shares", json!({"path": "/team/docs/a", "max_downloads": 1, "expires_in_millis": 900_000}));
    assert!(link["expires_in_millis"].as_u64().unwrap() <= 900_000);
    let target = link["url"].as_str().unwrap().strip_prefix(&team.installation.gateway_url(0)).unwrap();
    assert_eq!(team.anonymous.get(target).text(), CONTENT);
    team.anonymous.get(target).expect(410);

    let lists = ["list?path=/team&recursive=true", "trash", "buckets", "users", "groups", "grants", "keys", "shares"];
    let state = || lists.map(|list| without_countdowns(team.get(list)["items"].as_array().unwrap().clone()));
    let before = state();
    for (request, body, status) in [
        ("POST move", json!({"from": "/team/docs/a", "to": "/team/docs/report.pdf"}), 409),
        ("POST move", json!({"from": "/team/docs/a", "to": "/team/../alice/a"}), 400),
        ("DELETE trash", Value::Null, 400),
        ("DELETE trash?path=", Value::Null, 400),
        ("DELETE trash?path=/team&id=1", Value::Null, 400),
        ("DELETE buckets/team", Value::Null, 409),
        ("PATCH buckets/team", json!({}), 400),
        ("PATCH buckets/team", json!({"audit_reads": true, "copies": 99}), 400),
        ("PATCH buckets/team", json!({"audit_reads": true, "clusters": 2}), 400),
        ("PATCH buckets/team", json!({"copies": 1, "owner": "nobody"}), 404),
        ("PATCH buckets/team", json!({"copies": 1, "versioning": "on", "tier": "absent"}), 404),
        ("PATCH buckets/team", json!({"copies": 1, "versioning": "suspended", "object_lock": true}), 409),
        ("POST buckets", json!({"name": "new", "tier_mode": "move"}), 400),
        ("PATCH buckets/team", json!({"copies": 1, "erasure": "4"}), 400),
        ("PATCH buckets/team", json!({"copies": 1, "erasure": "16+4"}), 409),
        ("POST buckets", json!({"name": "new", "tier": "absent", "tier_after_millis": 1}), 404),
        ("PATCH users/alice", json!({"role": "admin", "password": "short"}), 400),
        ("PATCH users/alice", json!({"quota_bytes": u64::MAX}), 400),
        ("PATCH groups/staff", json!({"add": ["operator", "nobody"]}), 404),
        ("PATCH grants", json!({"path": "/team", "user": "alice", "group": "staff", "add": ["read"]}), 400),
        ("POST keys", json!({"pth": "/team/docs"}), 400),
        ("POST keys", json!({"user": ""}), 400),
        ("POST keys", json!({"rights": []}), 400),
        ("POST shares", json!({"path": "/team", "max_downloads": 0}), 400),
        ("GET list?path=/team&limit=0", Value::Null, 400),
        ("GET audit?page_token=x", Value::Null, 400),
    ] {
        let reply = call(&team.admin, request, body.clone());
        assert_eq!(reply.status, status, "{request} {body}: {}", reply.text());
    }
    assert_eq!(state(), before);
}

fn check_that_all_interfaces_accept_the_same_settings(team: &Team) {
    let settings = json!({
        "owner": "alice", "bucket_quota_bytes": 1024, "copies": 1, "clusters": 1, "cluster_ack": "sync", "tier": null,
        "audit_reads": true, "max_file_bytes": 9, "allowed_extensions": ["pdf"], "versioning": "on",
        "keep_versions": 4, "keep_versions_for_millis": 1000, "object_lock": true,
        "trash_millis": 0, "trash_strict": true, "links": false, "link_max_age_millis": 2000, "changes": true,
        "place": ["alpha"],
    });
    let options = "--owner alice --quota 1KiB --copies 1 --clusters 1 --cluster-ack sync --tier none --audit-reads true \
                   --max-file-size 9 --allowed-extensions pdf --versioning on --keep-versions 4 --keep-versions-for 1s \
                   --object-lock --trash off --trash-strict on --links off --link-max-age 2s --changes on \
                   --place alpha";
    let keys = "owner: alice, quota: 1KiB, copies: 1, clusters: 1, cluster_ack: sync, tier: none, audit_reads: true, \
                max_file_size: 9, allowed_extensions: [pdf], versioning: on, keep_versions: 4, keep_versions_for: 1s, \
                object_lock: true, trash: off, trash_strict: on, links: off, link_max_age: 2s, changes: on, \
                place: [alpha]";
    let mut new = settings.clone();
    new["name"] = "same-post".into();
    team.change("POST buckets", new);
    team.change("POST buckets", json!({"name": "same-patch"}));
    team.change("PATCH buckets/same-patch", settings.clone());
    cli_items(team, &format!("bucket create same-create {options}"));
    cli_items(team, "bucket create same-set");
    cli_items(team, &format!("bucket set same-set {options}"));
    let file = team.installation.scratch().join("buckets.yaml");
    std::fs::write(&file, format!("buckets: [{{name: same-apply, {keys}}}]")).unwrap();
    let apply = || cli_items(team, &format!("apply -f {}", file.display()))[0]["action"].take();
    assert_eq!([apply(), apply()], ["create", "unchanged"]);

    let mut buckets = cli_items(team, "bucket list");
    let first = buckets.iter().find(|bucket| bucket["name"] == "admin").unwrap();
    assert_eq!(first["trash_strict"], false, "the first bucket of a new installation is a new bucket");
    buckets.retain(|bucket| bucket["name"].as_str().unwrap().starts_with("same-"));
    assert_eq!(buckets.len(), 5);
    for bucket in buckets {
        assert!(settings.as_object().unwrap().iter().all(|(name, value)| bucket[name] == *value), "{bucket}");
    }
}
