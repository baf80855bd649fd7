//! Relinks users of single sign-on. Nobody logs in, so the provider is never contacted.

use client::names::Role;

use super::Contract;

pub(super) const SETTINGS: [(&str, &str); 2] =
    [("DBFS__SUPERNODE__SSO__ISSUER", "http://localhost/new"), ("DBFS__SUPERNODE__SSO__CLIENT_ID", "dbfs")];

impl Contract {
    pub(super) fn relink_users(&mut self) {
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let client = crate::clients::connect(&self.installation).await;
            for name in ["old", "new"] {
                client.users().import(name, &format!("sso:http://localhost/{name} 1"), Role::User).await.unwrap();
            }
        });
        let findings = self.run(&["doctor"]).out;
        assert!(findings.contains("has no restriction") && findings.contains("former issuer"), "{findings}");
        let relink = |option| ["user", "relink", "--old-issuer", "http://localhost/old", option];
        for _ in 0..2 {
            assert_eq!(self.run(&relink("-n")).ok().json()["users"][0]["replaces"], "new");
        }
        self.check_success("user relink", &relink("--yes"));
        assert_eq!(self.run(&["user", "relink", "old", "--from", "new"]).ok().json()["users"], serde_json::json!([]));
        self.check_failure(&["user", "relink", "admin", "--from", "old", "--yes"], "");
    }
}
