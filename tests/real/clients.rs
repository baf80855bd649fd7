//! Library clients that are logged in as the administrator of an installation.

use client::{CacheSettings, Client, Settings};
use dbfs_tests::Installation;

pub(crate) async fn connect(installation: &Installation) -> Client {
    connect_with(installation, CacheSettings::default()).await
}

pub(crate) async fn connect_with(installation: &Installation, cache: CacheSettings) -> Client {
    let ca = std::fs::read_to_string(installation.data().join("ca/ca.pem")).unwrap();
    let client =
        Client::connect(Settings { cache, ..Settings::new(vec![installation.processes[0].control.clone()], ca) }).await;
    let (client, password) = (client.unwrap(), installation.data().join("admin.password"));
    client.login("admin", std::fs::read_to_string(password).unwrap().trim()).await.unwrap();
    client
}
