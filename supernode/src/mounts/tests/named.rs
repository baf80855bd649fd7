//! Listings of chosen names.

use proto::rights::Rights;

use super::*;
use crate::model::names::walk::Budget;

const PAGE_NODES: usize = 4;

fn list(group: &TestGroup, user: &str, path: &str, names: &[&str]) -> Result<Vec<Node>, ApplyError> {
    let request = wire::ReadDirectoryRequest {
        directory: group.inode(path).number,
        names: names.iter().map(|name| (*name).to_owned()).collect(),
        in_place: true,
        ..Default::default()
    };
    let reply = nodes::read_directory(&group.tables, group.as_caller(user), &request, PAGE_NODES, Budget::rows(100))?;
    assert_eq!(reply.next, "");
    Ok(reply.nodes)
}

#[test]
fn chosen_names_show_exactly_the_entries_of_the_whole_listing() {
    let mut group = TestGroup::with_file(&["/ada/e/f"]);
    let names = ["", "..", "a", "absent", "ada", "b", "bob", "d", "d/f", "e", "root"];
    assert_eq!(code(list(&group, "bob", "/ada", &names)), "E_NOT_FOUND");
    group.grant("ada", "/ada", "bob", Rights::WRITE);
    assert_eq!(code(list(&group, "bob", "/ada", &names)), "E_DENIED");
    for path in ["/ada/a", "/ada/b/below-a-file", "/ada/d/f"] {
        assert_eq!(group.grant("ada", path, "bob", Rights::LIST), "ok");
    }
    // A grant cannot be made for an existing file.
    for path in ["/ada/a", "/ada/b"] {
        assert_eq!(group.act_in_place(SHARED, group.link_action("/ada/e/f", path)), "ok");
    }
    for (user, path, count) in [("ada", "/ada", 4), ("bob", "/ada", 2), ("ada", "/", 1)] {
        let whole = list(&group, user, path, &[]).unwrap();
        assert_eq!(whole.len(), count);
        assert_eq!(list(&group, user, path, &names).unwrap(), whole);
    }
}

#[test]
fn reply_has_the_first_names_in_the_order_of_the_request() {
    let group = TestGroup::with_file(&["/ada/a", "/ada/b", "/ada/c"]);
    let nodes = list(&group, "ada", "/ada", &["e", "c", "absent", "d", "a", "b"]).unwrap();
    let paths: Vec<String> = nodes.into_iter().map(|node| node.entry.unwrap().path).collect();
    assert_eq!(paths, ["/ada/e", "/ada/c", "/ada/d", "/ada/a"]);
    assert_eq!([1000, 1001].map(|count| code(list(&group, "ada", "/ada", &vec!["a"; count]))), ["ok", "E_INVALID"]);
}
