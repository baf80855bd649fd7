//! A secret setting reaches only the machines whose roles read it.

use proto::access::v1::ReadAuditRequest;
use proto::machines::v1::{ChangeSettingRequest, CheckInRequest, GetSettingsRequest};
use proto::names::v1::ServerKind;

use super::{Site, assert_refused};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secret_reaches_only_the_machines_that_read_it() {
    let site = Site::start().await;
    let set = |key: &str| ChangeSettingRequest { key: key.to_owned(), value: Some("sesame".to_owned()) };
    assert_refused(site.as_root(set("supernode.sso.client_secret")).await, "E_CONFIG", "no machine");
    let node = site.invite("node", ServerKind::Node).await;
    let host = site.invite("host", ServerKind::Supernode).await;
    for join in [&node, &host] {
        site.as_machine(join.clone()).await.unwrap();
    }
    for key in ["encryption.key_command", "gateway.tls.key_file", "supernode.admin.user", "LOG.filter", "log"] {
        assert_eq!(site.as_root(set(key)).await.unwrap_err().code, "E_CONFIG", "{key}");
    }
    site.as_root(set("supernode.sso.client_secret")).await.unwrap();

    for (join, gets_it) in [(node, false), (host, true)] {
        let check_in = CheckInRequest { key: join.key, address: join.address, ..CheckInRequest::default() };
        let shared = site.as_machine(check_in).await.unwrap().shared.unwrap();
        assert_eq!(shared.settings.iter().any(|setting| setting.value == "sesame"), gets_it);
    }
    let settings = format!("{:?}", site.as_root(GetSettingsRequest {}).await.unwrap());
    let audit = format!("{:?}", site.as_root(ReadAuditRequest::default()).await.unwrap());
    for shown in [settings, audit] {
        assert!(shown.contains("client_secret") && !shown.contains("sesame"), "{shown}");
    }
    site.supernode.stop().await;
}
