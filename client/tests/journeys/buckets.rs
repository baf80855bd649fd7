//! The configuration of buckets.

use common::error::Kind;
use proto::error::RpcError;
use proto::names::v1::CreateUserRequest;

use crate::fake::world::Fault;
use crate::user::User;

const OPTIONS: &str = "--owner me --quota 1KiB --copies 3 --cluster-ack sync --tier cold --tier-mode move \
    --tier-after 2d --audit-reads true --max-file-size 9 --allowed-extensions pdf,txt --versioning on \
    --keep-versions 4 --keep-versions-for 1h --object-lock";
const FILE: &str = "buckets: [{name: new, owner: me, quota: 1KiB, copies: 3, cluster_ack: sync, tier: cold, \
    tier_mode: move, tier_after: 2d, audit_reads: true, max_file_size: 9, allowed_extensions: [pdf, txt], \
    versioning: on, keep_versions: 4, keep_versions_for: 1h, object_lock: true}]";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[tokio::test]
async fn create_set_and_apply_each_send_all_settings_in_one_request() {
    let user = User::new().await;
    user.dbfs(&words(&format!("bucket create new {OPTIONS}"))).await.succeeds();
    user.dbfs(&words(&format!("bucket set new {OPTIONS}"))).await.succeeds();
    user.dbfs(&["apply", "-f", &user.write("buckets.yaml", FILE.as_bytes())]).await.succeeds();
    let planned = user.dbfs(&words("bucket set new -n --copies 1 --tier none")).await.succeeds();
    assert_eq!(planned, "would change bucket new: copies 1, tier none\n");
    let sent = user.fake.world.state().bucket_changes.clone();
    assert_eq!(sent.iter().map(|request| request.create).collect::<Vec<_>>(), [true, false, true]);
    assert!(sent.iter().all(|request| request.config == sent[0].config), "{sent:#?}");
    let config = sent[0].config.as_ref().unwrap();
    assert_eq!((config.tier_after_millis, config.object_lock), (Some(172_800_000), Some(true)));
}

#[tokio::test]
async fn apply_changes_nothing_if_the_supernodes_refuse_a_setting() {
    let user = User::new().await;
    let refusal = RpcError::new(Kind::NotFound, "E_TIER_NOT_FOUND", "there is no tier");
    user.fake.world.inject("configure bucket", Fault::Refuse(refusal));
    let file = user.write("buckets.yaml", b"users: [{name: me, quota: 5}]\nbuckets: [{name: me, tier: cold}]");
    let ended = user.dbfs(&["apply", "-f", &file]).await;
    ended.fails(2, "E_CONFIG");
    assert!(ended.result.unwrap_err().message.ends_with("me: there is no tier at line 2"));
    assert_eq!(user.fake.world.count("set quota"), 0);
}

#[tokio::test]
async fn listing_takes_one_call_per_page() {
    let user = User::new().await;
    let second = CreateUserRequest { name: "second".to_owned(), ..Default::default() };
    user.fake.world.state().create_user(second).unwrap();
    let listed = user.dbfs(&words("bucket list --json")).await.json_objects();
    assert_eq!(listed.iter().map(|it| it["name"].as_str().unwrap()).collect::<Vec<_>>(), ["me", "second"]);
    assert_eq!(user.fake.world.count("list bucket configs"), 2);
}
