//! The classes of callers. All grants are at `/team/docs`.

use std::cell::LazyCell;

use serde_json::{Value, json};

use crate::gateway::team::{Team, call};
use crate::gateway::web::Web;

/// The column for `alice` in `rows.rs`. She owns the bucket and the other objects that the requests use.
pub(super) const OWNER: usize = 6;
const USERS: [(&str, usize); 6] =
    [("unrelated", 0), ("lister", 1), ("reader", 2), ("writer", 3), ("alice", OWNER), ("root", 7)];

#[derive(Clone, Copy)]
pub(super) enum Class {
    /// The index of the column in `rows.rs` that holds this caller's expected outcomes.
    Column(usize),
    Unauthenticated,
    /// The owner's cookie alone.
    NoCsrfHeader,
    /// The owner's cookie and the CSRF header, from a page of another origin.
    OtherOrigin,
}

pub(super) struct Callers {
    pub(super) team: Team,
    pub(super) all: Vec<(&'static str, Class, Web)>,
}

impl Callers {
    pub(super) fn new(team: Team) -> Self {
        for user in ["unrelated", "lister", "reader", "writer", "root", "disabled"] {
            team.add_user(user);
        }
        for user in ["root", "disabled"] {
            team.change(&format!("PATCH users/{user}"), json!({"role": "admin"}));
        }
        for (user, rights) in [("lister", &["list"][..]), ("reader", &["list", "read"]), ("writer", &["write"])] {
            team.change("PATCH grants", json!({"path": "/team/docs", "user": user, "add": rights}));
        }
        let key = |user, path| team.anonymous.with_key(&team.change("POST keys", json!({"user": user, "path": path})));
        let mut all = Vec::from(unauthenticated(&team).map(|(name, web)| (name, Class::Unauthenticated, web)));
        all.push(("an administrator's key for another path", Class::Column(4), key("root", "/team/other")));
        all.push(("the owner's key for the path", Class::Column(5), key("alice", "/team/docs")));
        let mut callers = Self { team, all };
        callers.log_in_again();
        callers
    }

    pub(super) fn owner(&self) -> &Web {
        &self.all.iter().find(|(name, ..)| *name == "alice").unwrap().2
    }

    /// Replaces the logins that are missing or have ended.
    pub(super) fn log_in_again(&mut self) {
        let Self { team, all } = self;
        let mut renew = |name, class, log_in: &dyn Fn() -> Web| match all.iter_mut().find(|caller| caller.0 == name) {
            Some((.., web)) if web.get("/api/v1/session").status == 401 => *web = log_in(),
            Some(_) => {}
            None => all.push((name, class, log_in())),
        };
        for (user, column) in USERS {
            renew(user, Class::Column(column), &|| team.log_in(user));
        }
        // The callers with a cookie share one login, like the pages in one browser.
        let token = LazyCell::new(|| team.token_of("alice"));
        let cookie = || team.anonymous.with("cookie", format!("dbfs_session={}", *token));
        let page = |origin: &str| cookie().with("x-dbfs-csrf", 1).with("origin", origin);
        renew("a cookie without the CSRF header", Class::NoCsrfHeader, &cookie);
        renew("a page of another origin", Class::OtherOrigin, &|| page("http://other.invalid"));
        renew("the owner in the console", Class::Column(OWNER), &|| page(&team.installation.gateway_url(0)));
    }
}

/// Returns callers whose credentials are missing or invalid. Uses the credentials once before invalidating them, so
/// that the test fails if the gateway caches them.
fn unauthenticated(team: &Team) -> [(&'static str, Web); 6] {
    let [mut key, revoked_key] = [(); 2].map(|()| team.change("POST keys", json!({})));
    let (logged_out, disabled) = (team.log_in("root"), team.log_in("disabled"));
    let revoked = team.anonymous.with_key(&revoked_key);
    for web in [&logged_out, &disabled, &revoked, &team.anonymous.with_key(&key)] {
        web.get("/api/v1/stat?path=/team").expect(200);
    }
    call(&logged_out, "DELETE session", Value::Null).expect(204);
    team.change("PATCH users/disabled", json!({"enabled": false}));
    team.change(&format!("DELETE keys/{}", revoked_key["access_key_id"].as_str().unwrap()), Value::Null);
    key["secret_access_key"] = revoked_key["secret_access_key"].clone();
    [
        ("anonymous", team.anonymous.clone()),
        ("a malformed token", team.anonymous.with("authorization", "Bearer nonsense")),
        ("a wrong secret", team.anonymous.with_key(&key)),
        ("a revoked token", logged_out),
        ("a revoked key", revoked),
        ("a disabled administrator", disabled),
    ]
}
