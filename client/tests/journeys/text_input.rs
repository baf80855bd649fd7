//! Files and variables with byte order marks, CRLF and UTF-16, as Windows tools write them.

use crate::user::User;

fn windows(text: &str) -> String {
    format!("\u{feff}{}", text.replace('\n', "\r\n"))
}

fn utf16(text: &str) -> Vec<u8> {
    windows(text).encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[tokio::test]
async fn files_saved_on_windows_are_read() {
    let user = User::new().await;
    let profiles = user.store().path();
    std::fs::write(&profiles, windows(&std::fs::read_to_string(&profiles).unwrap())).unwrap();
    let ca = user.write("ca.pem", &utf16(&user.fake.settings().ca_pem));
    user.write_secret("ada", windows("good enough\n").as_bytes());
    user.write_secret("bob", &utf16("good enough \n"));
    let users = "users:\n- name: ada\n  password_file: ada\n- name: bob\n  password_file: bob\n";
    let file = user.write("installation.yaml", &utf16(users));
    let ended = user.dbfs(&["apply", "--ca", &ca, "-f", &file]).await;
    assert_eq!(ended.err.matches("ends with a space").count(), 1, "{ended:?}");
    ended.succeeds();
    let mut state = user.fake.world.state();
    assert_eq!(state.account("ada").unwrap().password, "good enough");
    assert_eq!(state.account("bob").unwrap().password, "good enough ");
}

#[tokio::test]
async fn secrets_copied_from_windows_files_log_in() {
    let user = User::new().await;
    let login = |name: &str, password: &str| user.environment_with(&[("DBFS_USER", name), ("DBFS_PASSWORD", password)]);
    user.dbfs_in(login("me", &windows("secret\n")), &["whoami"]).await.succeeds();
    user.dbfs_in(login("marked", &windows("secret\n")), &["whoami"]).await.succeeds();
    user.dbfs_in(login("me", "wrong"), &["whoami"]).await.fails(4, "E_LOGIN");
    let token = windows("sesame \n");
    user.dbfs_in(user.environment_with(&[("DBFS_TOKEN", token.as_str())]), &["whoami"]).await.succeeds();
}
