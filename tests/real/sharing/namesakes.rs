//! `dbfs apply` gives nothing to a user of single sign-on who has taken the name of a user with a password.

use std::io::Write;
use std::process::{Command, Stdio};

use client::names::Role;

use super::actor::Actor;
use crate::clients::connect;
use crate::tenant::Tenant;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn apply_does_not_take_a_user_of_single_sign_on_for_one_with_a_password() {
    let owner = Tenant::new("namesakeowner");
    let admin = Actor::admin(owner.installation());
    let client = connect(owner.installation()).await;
    let file = owner.scratch().join("access.yaml");
    let plan = "
users: [{name: namesake, role: admin, password_file: password}]
buckets: [{name: namesakedata, owner: namesake}]
groups: [{name: namesakes, members: [namesake]}]
grants: [{path: /namesakeowner, user: namesake, rights: [read]}]
keys: [{id: namesake-key, user: namesake, secret_env: SECRET}]";
    std::fs::write(&file, plan).unwrap();
    let admin = admin.with("SECRET", "a secret of the key");
    let apply = format!("apply -f {}", file.display());

    // The command reads the password between its plan and its first change.
    let password = owner.scratch().join("password");
    assert!(Command::new("mkfifo").args(["-m", "600"]).arg(&password).status().unwrap().success());
    let mut running = admin.spawn(&apply, Stdio::null());
    let mut pipe = std::fs::File::options().write(true).open(&password).unwrap();
    client.users().import("namesake", "sso:http://localhost/id namesake", Role::User).await.unwrap();
    pipe.write_all(b"the password of the other one\n").unwrap();
    drop(pipe);
    assert!(!running.0.wait().unwrap().success());
    assert_eq!(admin.rows("grant list /namesakeowner").len(), 0);

    for option in ["-n", ""] {
        assert!(admin.exits(2, &format!("{apply} {option}")).err.contains("single sign-on"));
    }
    let role = || admin.rows("user list").into_iter().find(|user| user["name"] == "namesake").unwrap()["role"].clone();
    assert_eq!(role(), "user");
    assert_eq!(admin.rows("key list --user namesake").len(), 0);
    assert!(!admin.ok("group list").contains("namesake") && !admin.ok("bucket list").contains("namesakedata"));

    std::fs::write(&file, "users: [{name: namesake, role: admin}]").unwrap();
    admin.ok(&apply);
    assert_eq!(role(), "admin");
}
