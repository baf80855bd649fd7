//! A small installation with the objects that appear in the examples of the OpenAPI document.

use dbfs_tests::{Installation, Ran, Shape};
use serde_json::{Value, json};

use super::web::{Reply, Web};
use crate::settings::SMALL_SEGMENTS;

pub(super) const PASSWORD: &str = "correct horse";
pub(super) const CONTENT: &str = "the quarterly figures";

/// The user `alice` is in the group `staff`, and owns the bucket `team` with the file `/team/docs/report.pdf`.
pub(super) struct Team {
    pub(super) installation: Installation,
    pub(super) anonymous: Web,
    pub(super) admin: Web,
}

impl Team {
    pub(super) fn start() -> Self {
        let shape = Shape::SMALLEST;
        let installation = Installation::start_with_gateways(shape, 1, SMALL_SEGMENTS);
        let anonymous = Web::new(&installation.gateway_url(0));
        let password = installation.scratch().join("password");
        std::fs::write(&password, PASSWORD).unwrap();
        let mut add = installation.command();
        add.args(["user", "add", "operator", "--admin", "--password-stdin"]);
        Ran::of(add.stdin(std::fs::File::open(password).unwrap())).ok();
        let mut team = Self { installation, admin: anonymous.clone(), anonymous };
        team.admin = team.log_in("operator");
        team.add_user("alice");
        team.change("POST buckets", json!({"name": "team", "owner": "alice"}));
        team.change("POST groups", json!({"name": "staff"}));
        team.change("PATCH groups/staff", json!({"add": ["alice"]}));
        team.put("/team/docs/report.pdf");
        team
    }

    pub(super) fn token_of(&self, user: &str) -> String {
        let reply = call(&self.anonymous, "POST session", json!({"user": user, "password": PASSWORD}));
        reply.expect(200).json()["token"].as_str().unwrap().to_owned()
    }

    pub(super) fn log_in(&self, user: &str) -> Web {
        self.anonymous.with("authorization", format!("Bearer {}", self.token_of(user)))
    }

    pub(super) fn add_user(&self, name: &str) {
        self.change("POST users", json!({"name": name, "password": PASSWORD}));
    }

    pub(super) fn put(&self, path: &str) {
        self.admin.send("PUT", &format!("/api/v1/files{path}"), CONTENT).expect(201);
    }

    /// Sends a request as the administrator. The request must succeed.
    #[track_caller]
    pub(super) fn change(&self, request: &str, body: Value) -> Value {
        let reply = call(&self.admin, request, body);
        assert!(reply.status < 300, "{request}: {}", reply.text());
        serde_json::from_slice(&reply.body).unwrap_or_default()
    }

    #[track_caller]
    pub(super) fn get(&self, target: &str) -> Value {
        self.change(&format!("GET {target}"), Value::Null)
    }
}

/// Splits `METHOD TARGET`. A relative target is below `/api/v1`.
pub(super) fn parse_request(request: &str) -> (&str, String) {
    let (method, target) = request.split_once(' ').unwrap();
    (method, if target.starts_with('/') { target.to_owned() } else { format!("/api/v1/{target}") })
}

/// A `body` of null sends no body.
pub(super) fn call(web: &Web, request: &str, body: Value) -> Reply {
    let (method, target) = parse_request(request);
    web.send(method, &target, if body.is_null() { String::new() } else { body.to_string() })
}
