//! Creates an installation on its first machine. Every step can be repeated after a crash.
//!
//! The machine creates the CA and issues its own first certificates. Once its supernodes run, it gives them the CA and
//! joins like any other machine. From then on, nothing depends on it.

use std::path::PathBuf;
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use client::Client;
use client::access::KeyCredentials;
use client::buckets::{BucketConfig, ConfigureMode};
use client::machines::{InvitationTerms, JoinRequest};
use common::text::Secret;
use common::tls::Authority;
use proto::error::ErrorCode;
use serde::{Deserialize, Serialize};

use super::data_dir::DataDir;
use super::record::Record;
use super::settings::Settings;
use crate::local::provision::{create_private, write_if_changed};
use crate::text_file;

const OWN_INVITATION_LIFETIME: Duration = Duration::from_secs(600);

/// The values from the environment. A file keeps them until the installation exists, because the process that creates
/// it may have another environment than `dbfs server --prepare`.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct FirstStart {
    password: Option<String>,
    access_key_id: String,
    secret_access_key: String,
    buckets: Vec<String>,
}

impl FirstStart {
    /// Reads and validates the environment.
    pub(super) fn from_environment(context: &Context, settings: &Settings) -> Result<Self, Failure> {
        let password = context.environment.value("DBFS_ADMIN_PASSWORD").map(str::to_owned);
        if let Some(password) = &password {
            let one_line = if password.contains('\n') { Err("write a single line".to_owned()) } else { Ok(()) };
            let checked = proto::account::check_password(password).and(one_line);
            checked.map_err(|rule| Failure::usage(format!("DBFS_ADMIN_PASSWORD: {rule}")))?;
        }
        let list = context.environment.value("DBFS_BUCKETS").unwrap_or_default().replace(',', " ");
        let buckets: Vec<String> = list.split_whitespace().map(str::to_owned).collect();
        for bucket in &buckets {
            let checked = proto::account::check_name_of("bucket", bucket);
            checked.map_err(|rule| Failure::usage(format!("DBFS_BUCKETS: {rule}")))?;
        }
        let admin = settings.base.supernode.admin.clone();
        Ok(Self { password, access_key_id: admin.access_key_id, secret_access_key: admin.secret_access_key, buckets })
    }

    fn file(data: &DataDir) -> PathBuf {
        data.path().join("first-start.json")
    }

    fn read(data: &DataDir) -> Self {
        text_file::read_json(&Self::file(data)).unwrap_or_default()
    }

    /// Stores the values, and creates the password file and the CA. Returns the CA's certificate.
    pub(super) fn create_files(&self, context: &Context, data: &DataDir) -> Result<String, Failure> {
        write_if_changed(&Self::file(data), &serde_json::to_vec(self).unwrap_or_default(), 0o600)?;
        let file = data.home.password_file();
        match &self.password {
            Some(password) => write_if_changed(&file, format!("{password}\n").as_bytes(), 0o600)?,
            None => drop(cli::secret::generate(&file, &context.seams.random)?),
        }
        create_private(&data.home.ca())?;
        Ok(Authority::open_or_create(&data.home.ca())?.certificate_pem().to_owned())
    }

    /// Adds the stored access key to `settings`, unless they have one.
    pub(super) fn restore_access_key(data: &DataDir, settings: &mut Settings) {
        let admin = &mut settings.base.supernode.admin;
        if admin.access_key_id.is_empty() {
            let stored = Self::read(data);
            admin.access_key_id = stored.access_key_id;
            admin.secret_access_key = stored.secret_access_key;
        }
    }

    /// Deletes the stored values, and the password file if the user chose the password.
    pub(super) fn forget(data: &DataDir) {
        // Only the server's user can read files that remain.
        if Self::read(data).password.is_some() {
            let _ = std::fs::remove_file(data.home.password_file());
        }
        let _ = std::fs::remove_file(Self::file(data));
    }
}

/// Gives the supernodes the CA, registers the machine and creates the first buckets. Fails while the servers are still
/// starting.
pub(super) async fn complete(
    context: &Context,
    client: &Client,
    data: &DataDir,
    settings: &Settings,
    record: &Record,
    request: &JoinRequest,
) -> Result<(), Failure> {
    let admin = &settings.base.supernode.admin;
    if client.users().whoami().await.is_err() {
        let file = &admin.password_file;
        let password = Secret::read_file(file).map_err(|error| Failure::local("cannot read", file, &error))?;
        client.login(&admin.user, &password.text).await?;
    }
    let report = client.monitoring().report().await?;
    if report.clusters.iter().all(|cluster| cluster.leader.is_none()) {
        return Err(Failure::of(ErrorCode::Start, format!("the cluster {} has no leader yet", record.cluster)));
    }
    if !record.site.is_empty() {
        client.clusters().set_site(&record.cluster, &record.site, false).await?;
    }
    let file = data.home.ca().join("ca.key");
    let keys = text_file::read(&file)?;
    client.machines().set_authority(&record.ca_pem, &keys).await?;
    // The supernodes would refuse a second join, because the machine is running.
    if report.machines.iter().all(|machine| machine.name != record.name) {
        let terms = InvitationTerms {
            expires_in: OWN_INVITATION_LIFETIME,
            roles: record.roles.clone(),
            cluster: record.cluster.clone(),
            ..InvitationTerms::default()
        };
        let invitation = client.machines().invite(&terms).await?;
        client.machines().join(&invitation.token, request).await?;
    }
    for bucket in FirstStart::read(data).buckets {
        if client.buckets().find(&bucket).await?.is_some() {
            continue;
        }
        match client
            .buckets()
            .configure(&bucket, &BucketConfig::default(), ConfigureMode::Create)
            .await
            .map_err(Failure::from)
        {
            Err(failure) if failure.retryable => return Err(failure),
            Err(failure) => context.console.warn(&format!("cannot create the bucket {bucket}: {}", failure.message)),
            Ok(_) => {}
        }
    }
    if !admin.access_key_id.is_empty() {
        // The supernodes create the key in the background.
        client.login_with_key(KeyCredentials::new(&admin.access_key_id, &admin.secret_access_key)).await?;
    }
    Ok(())
}
