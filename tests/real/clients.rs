//! Library clients that are logged in to an installation, by default as its administrator.

use std::path::Path;

use client::profile::Store;
use client::{CacheSettings, Client, Seams, Settings};
use common::net::Network;
use dbfs_tests::Installation;

pub(crate) async fn connect(installation: &Installation) -> Client {
    connect_with(installation, CacheSettings::default()).await
}

pub(crate) async fn connect_with(installation: &Installation, cache: CacheSettings) -> Client {
    let ca = std::fs::read_to_string(installation.data().join("ca/ca.pem")).unwrap();
    let settings = Settings { cache, ..Settings::new(vec![installation.processes[0].control.clone()], ca) };
    let client = Client::connect(settings).await.unwrap();
    client.login("admin", &installation.admin_password()).await.unwrap();
    client
}

/// A client with the profile that the commands of `Caller::new(home)` use.
pub(crate) async fn connect_with_profile(home: &Path) -> Client {
    connect_through(home, Network::tcp(None)).await.unwrap()
}

/// Like [`connect_with_profile`], with its connections on `network`.
pub(crate) async fn connect_through(home: &Path, network: Network) -> Result<Client, client::Error> {
    let profiles = Store::in_config_home(&home.join("config")).load().unwrap();
    let profile = profiles.choose(None).unwrap().unwrap().1.clone();
    let seams = Seams { network, ..Seams::real() };
    let client = Client::connect(Settings { seams, ..Settings::new(profile.supernodes, profile.ca_pem) }).await?;
    match profile.token {
        Some(token) => client.connection().set_token(token),
        None => drop(client.login(&profile.user, &profile.password.unwrap()).await?),
    }
    Ok(client)
}
