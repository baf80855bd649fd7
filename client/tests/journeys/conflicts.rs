//! If a file or directory is in the way of a transfer, only the items that it blocks fail.

use std::path::Path;

use common::error::Kind;

use crate::user::User;

async fn with_tree() -> User {
    let user = User::new().await;
    for name in ["a", "b", "d/x", "d/y", "d.txt"] {
        user.write(&format!("tree/{name}"), b"remote");
    }
    std::fs::create_dir(user.local("tree/empty")).unwrap();
    user.dbfs(&["upload", "-r", &user.local("tree"), "/me/t"]).await.succeeds();
    user
}

#[tokio::test]
async fn local_conflicts_do_not_stop_a_recursive_download() {
    let user = with_tree().await;
    let several = ["/me/t/a", "/me/t/b", "/me/t/d", "/me/t/d.txt", "/me/t/empty"];
    for (sources, to) in [(&["/me/t"][..], "one"), (&several[..], "several/")] {
        std::fs::create_dir_all(user.local(&format!("{to}/a"))).unwrap();
        let in_the_way = ["d", "empty"].map(|name| user.write(&format!("{to}/{name}"), b"local"));
        let to = user.local(to);
        let ended = user.dbfs(&[&["download", "-r"][..], sources, &[to.as_str()][..]].concat()).await;
        ended.fails(9, "E_PARTIAL");
        assert!(ended.out.starts_with("2 files of 5"), "{ended:?}");
        assert!(ended.err.contains("[E_IS_A_DIRECTORY]") && ended.err.contains("[E_NOT_A_DIRECTORY]"), "{ended:?}");
        let failure = ended.result.unwrap_err();
        assert!(failure.hint.starts_with("move or delete") && !failure.hint.contains("again"), "{failure:?}");
        let mut not_done = failure.sides.unwrap().not_done;
        not_done.sort();
        assert_eq!(not_done, ["/me/t/a", "/me/t/d/x", "/me/t/d/y", "/me/t/empty/"]);
        for name in ["b", "d.txt"] {
            assert_eq!(std::fs::read(Path::new(&to).join(name)).unwrap(), b"remote");
        }
        for file in in_the_way {
            assert_eq!(std::fs::read(file).unwrap(), b"local");
        }
    }
}

#[tokio::test]
async fn one_blocked_source_does_not_stop_a_recursive_upload() {
    let user = with_tree().await;
    let (blocked, free) = (user.write("other/d", b"1"), user.write("other/new", b"2"));
    // The fake does not distinguish files from directories, so the test scripts the refusal to replace the directory.
    user.fake.world.refuse("open upload", Kind::Conflict, "E_IS_A_DIRECTORY");
    let ended = user.dbfs(&["upload", "-r", "-j", "1", &blocked, &free, "/me/t/"]).await;
    ended.fails(9, "E_PARTIAL");
    assert!(ended.result.unwrap_err().hint.starts_with("move or delete"));
    assert!(user.fake.world.state().files.contains_key("/me/t/new"));
}
