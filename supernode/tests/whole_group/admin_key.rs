//! The access key that the configuration gives to the first administrator.

use dbfs_tests::eventually;
use proto::access::v1::LoginWithKeyRequest;
use proto::access::v1::access_client::AccessClient;

use crate::support::{Installation, Supernode, opened};

#[tokio::test]
async fn another_configured_secret_or_id_replaces_the_key() {
    let installation = Installation::new();
    let keys = [("minio", "first secret"), ("minio", "second secret"), ("other", "second secret")];
    for (at, (id, secret)) in keys.into_iter().enumerate() {
        let mut config = installation.config("only");
        (config.admin.access_key_id, config.admin.secret_access_key) = (id.to_owned(), secret.to_owned());
        let supernode = Supernode::start(config).await;
        let access = AccessClient::new(installation.channel(&supernode.address));
        let log_in = async |id: &str, secret: &str| {
            let request = LoginWithKeyRequest { access_key_id: id.to_owned(), secret_access_key: secret.to_owned() };
            opened(access.clone().login_with_key(tonic::Request::new(request)).await)
        };
        let login = eventually("the key works", async || log_in(id, secret).await).await;
        assert_eq!(login.user.unwrap().name, "root");
        for (id, secret) in &keys[..at] {
            assert_eq!(log_in(id, secret).await.unwrap_err().code, "E_LOGIN");
        }
        supernode.stop().await;
    }
}
