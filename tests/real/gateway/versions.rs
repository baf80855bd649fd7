//! Version history through the REST API.

use serde_json::{Value, json};

use super::team::{CONTENT, Team, call};

const FILE: &str = "/team/docs/report.pdf";

/// Returns `field` of every item in the listing `target`. Requests one version per page.
fn column(team: &Team, target: &str, field: &str) -> Vec<Value> {
    team.admin.all_items(target, 1).iter().map(|item| item[field].clone()).collect()
}

#[test]
fn earlier_versions_and_deleted_files_are_listed_read_and_restored() {
    let team = Team::start();
    let (url, history) = (format!("/api/v1/files{FILE}"), format!("versions?path={FILE}"));
    assert_eq!(team.get("buckets/team/history")["versioning"], "off");
    team.change("PATCH buckets/team/history", json!({"versioning": "on", "keep_versions": 9}));
    let first = team.get(&format!("stat?path={FILE}"))["version"].take();
    let second = team.admin.send("PUT", &url, "revised").expect(201).json()["version"].take();
    assert_eq!(column(&team, &history, "version"), [second, first.clone()]);
    let earlier = format!("{url}?version={first}");
    assert_eq!(team.admin.with("range", "bytes=4-").get(&earlier).expect(206).text(), CONTENT[4..]);

    team.put("/team/docs/kept");
    team.put("/team/docs2/other");
    team.change("DELETE files/team/docs2?recursive=true", Value::Null);
    team.admin.send("DELETE", &url, "").expect(204);
    assert_eq!(column(&team, &history, "delete_marker"), [true, false, false]);
    assert_eq!(column(&team, "versions/deleted?path=/team/docs", "path"), [FILE]);
    assert_eq!(column(&team, "versions/deleted?path=/team", "path"), [FILE, "/team/docs2/other"]);
    assert_eq!(team.admin.get(&earlier).expect(200).text(), CONTENT);
    let marker = column(&team, &history, "version").remove(0);

    team.change("POST versions/restore", json!({"path": FILE}));
    assert_eq!(team.admin.get(&url).expect(200).text(), "revised");
    team.change("POST versions/restore", json!({"path": FILE, "version": first}));
    assert_eq!(team.admin.get(&url).expect(200).text(), CONTENT);

    for (request, body, status) in [
        (format!("GET {url}?version={marker}"), Value::Null, 404),
        (format!("GET /api/v1/files/team/docs/kept?version={first}"), Value::Null, 404),
        (format!("GET {url}?version=first"), Value::Null, 400),
        (format!("GET {history}&page_token=x"), Value::Null, 400),
        ("GET versions?path=/team".into(), Value::Null, 400),
        ("GET versions/deleted?path=/".into(), Value::Null, 400),
        ("POST versions/restore".into(), json!({"path": FILE}), 409),
        ("POST versions/restore".into(), json!({"path": FILE, "version": marker}), 404),
        ("POST versions/restore".into(), json!({"path": FILE, "version": 0}), 404),
        ("POST versions/restore".into(), json!({"path": "/team/missing"}), 404),
        ("PATCH buckets/team/history".into(), json!({}), 400),
        ("PATCH buckets/team/history".into(), json!({"versioning": "yes"}), 400),
        ("PATCH buckets/missing/history".into(), json!({"versioning": "on"}), 404),
    ] {
        let reply = call(&team.admin, &request, body.clone());
        assert_eq!(reply.status, status, "{request} {body}: {}", reply.text());
    }
    assert_eq!(column(&team, &history, "latest"), [true, false, false, false, false]);

    team.change("PATCH buckets/team/history", json!({"keep_versions_for_millis": 86_400_000}));
    assert_eq!(team.get("buckets/team/history")["keep_versions"], 9);
    team.change("PATCH buckets/team/history", json!({"versioning": "off", "keep_versions": null}));
    let expected = json!({
        "versioning": "suspended", "keep_versions": null, "keep_versions_for_millis": 86_400_000, "object_lock": false,
    });
    assert_eq!(team.get("buckets/team/history"), expected);
}
