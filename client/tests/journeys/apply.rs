//! Tests `dbfs apply` against the fake installation.

use std::os::unix::fs::PermissionsExt;

use common::error::Kind;
use proto::names::v1::UserRole;
use serde_json::json;

use crate::user::User;

const FILE: &str = "\
users:
  - name: ada
    password_file: ada.password
    quota: 1GiB
    enabled: false
  - {name: root, role: admin, password_file: new.password, generate_password: true}
  - {name: me, quota: 5}
buckets:
  - {name: ada, copies: 3}
  - {name: me}
";

/// Counts the calls that changed users or buckets.
fn count_changes(user: &User) -> usize {
    let world = &user.fake.world;
    let of_users: usize =
        ["create user", "enable user", "set role", "set quota"].iter().map(|call| world.count(call)).sum();
    of_users + world.state().bucket_changes.len()
}

#[tokio::test]
async fn apply_converges_to_the_file_and_is_idempotent() {
    let user = User::new().await;
    let file = user.write("installation.yaml", FILE.as_bytes());
    user.write_secret("ada.password", b"good enough\n");
    let plan = user.dbfs(&["apply", "-n", "-f", &file]).await.succeeds();
    let expected = "\
create     user ada: quota 1 GiB, enabled false
create     user root: role admin
change     user me: quota none -> 5 B
create     bucket ada: copies 3
unchanged  bucket me
";
    assert_eq!(plan, expected);
    let generated = std::path::PathBuf::from(user.local("new.password"));
    assert!(count_changes(&user) == 0 && !generated.exists());
    assert_eq!(user.dbfs(&["apply", "-f", &file]).await.succeeds(), expected);
    {
        let mut state = user.fake.world.state();
        let ada = state.account("ada").unwrap();
        assert_eq!((ada.password.as_str(), ada.copies, ada.user.enabled), ("good enough", 3, false));
        assert_eq!(ada.user.quota_bytes, Some(1 << 30));
        let root = state.account("root").unwrap();
        assert_eq!((root.user.role(), root.user.quota_bytes), (UserRole::Admin, None));
        let written = std::fs::read_to_string(&generated).unwrap();
        assert_eq!((root.password.len(), written), (24, format!("{}\n", root.password)));
        assert_eq!(std::fs::metadata(&generated).unwrap().permissions().mode() & 0o777, 0o600);
    }
    // The second run changes nothing and needs no passwords.
    std::fs::remove_file(&generated).unwrap();
    std::fs::remove_file(user.local("ada.password")).unwrap();
    let before = count_changes(&user);
    let again = user.dbfs(&["apply", "--json", "-f", &file]).await.json_objects();
    assert!(again.len() == 5 && again.iter().all(|step| step["action"] == "unchanged"), "{again:?}");
    assert!(count_changes(&user) == before && !generated.exists());
    user.write("installation.yaml", FILE.replace("1GiB", "none").replace("role: admin", "role: user").as_bytes());
    let changed = user.dbfs(&["apply", "--json", "-f", &file]).await.json_objects();
    let quota = json!([{ "field": "quota_bytes", "from": 1 << 30, "to": null }]);
    assert_eq!((&changed[0]["action"], &changed[0]["changes"]), (&json!("change"), &quota));
    let role = json!([{ "field": "role", "from": "admin", "to": "user" }]);
    assert_eq!((&changed[1]["action"], &changed[1]["changes"]), (&json!("change"), &role));
    assert_eq!(user.fake.world.state().account("root").unwrap().user.role(), UserRole::User);
    assert_eq!(count_changes(&user), before + 2);
    let promoted = user.dbfs(&["user", "set", "root", "--role", "admin", "--quota", "1GiB"]).await.succeeds();
    assert!(promoted.contains("admin") && promoted.contains("quota 1 GiB"), "{promoted}");
    user.dbfs(&["user", "set", "root"]).await.fails(2, "E_USAGE");
}

#[tokio::test]
async fn invalid_file_is_refused_before_any_change() {
    let user = User::new().await;
    let password = user.write_secret("password", b"good enough\n");
    user.write_secret("empty", b"\n");
    user.write_secret("short", b"1234567\n");
    let open = user.write("open", b"good enough\n");
    std::fs::set_permissions(&open, std::fs::Permissions::from_mode(0o644)).unwrap();
    let add = format!("users:\n- {{name: ada, password_file: {password}}}\n");
    for (more, exit, code, said) in [
        ("- {name: eve}", 2, "E_CONFIG", "eve: the user does not exist yet, and needs a password_file at line 3"),
        ("- {name: eve, password_file: none}", 3, "E_LOCAL_FILE", "none"),
        ("- {name: eve, password_file: empty}", 2, "E_USAGE", "no password"),
        ("- {name: eve, password_file: short}", 2, "E_CONFIG", "the password is too short"),
        ("- {name: Eve, password_file: password}", 2, "E_CONFIG", "cannot be a user name"),
        ("- {name: me, quota: 9000PiB}", 2, "E_CONFIG", "the quota is too large"),
        ("- {name: eve, password_file: no/file, generate_password: true}", 3, "E_LOCAL_FILE", "cannot write"),
        (
            "- {name: eve, password_file: new, generate_password: true}\n\
             - {name: bob, password_file: ./new, generate_password: true}",
            2,
            "E_CONFIG",
            "would overwrite that of eve",
        ),
        ("- {name: eve, password_file: open}", 4, "E_EXPOSED", "chmod 600"),
        (
            "- {name: me, role: user}",
            2,
            "E_CONFIG",
            "me: you are logged in as this user, who would no longer be an administrator",
        ),
        ("- {name: me, enabled: false}", 2, "E_CONFIG", "me: you are logged in as this user"),
        ("buckets: [{name: eve}]", 2, "E_CONFIG", "eve: there is no such bucket"),
    ] {
        let file = user.write("installation.yaml", format!("{add}{more}\n").as_bytes());
        for arguments in [&["apply", "-f", &file][..], &["apply", "-n", "-f", &file]] {
            let ended = user.dbfs(arguments).await;
            ended.fails(exit, code);
            let failure = ended.result.unwrap_err();
            assert!(failure.message.contains(said), "{failure}");
        }
    }
    user.fake.world.state().account("").unwrap().user.role = UserRole::User.into();
    let file = user.write("installation.yaml", add.as_bytes());
    user.dbfs(&["apply", "-f", &file]).await.fails(4, "E_DENIED");
    assert_eq!(count_changes(&user), 0);
}

#[tokio::test]
async fn apply_after_a_partial_failure_makes_the_remaining_changes() {
    let user = User::new().await;
    user.write_secret("ada.password", b"good enough\n");
    let file = user.write("installation.yaml", FILE.as_bytes());
    // Fails the run after it has created the user, but before it has disabled the user.
    user.fake.world.refuse("enable user", Kind::Full, "E_NO_SPACE");
    let ended = user.dbfs(&["apply", "-f", &file]).await;
    ended.fails(9, "E_PARTIAL");
    assert_eq!(ended.result.unwrap_err().sides.unwrap().not_done, ["user ada"]);
    let rest = user.dbfs(&["apply", "-f", &file]).await.succeeds();
    assert!(rest.starts_with("change     user ada: enabled true -> false\nunchanged  user root\n"), "{rest}");
    assert_eq!(user.fake.world.count("create user"), 2);
}
