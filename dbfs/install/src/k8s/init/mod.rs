//! `dbfs k8s init`: the Helm chart's hook before an installation, upgrade or rollback. It never changes a secret.

pub mod release;

mod certificate;
mod plan;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::PathBuf;

use cli::context::Context;
use cli::output::failure::Failure;
use common::random::Random;
use common::tls::Authority;
use hyper::{Method, StatusCode};
use serde_json::{Value, json};

use super::api::{APPS, Api, CORE, SERVERS, ServiceAccount};
use crate::encryption::key_file;
use crate::local::provision::create_private;
use crate::text_file;
use plan::{Namespace, RECORD};
use release::{Purpose, Release, Secret};

#[derive(Clone, Debug, clap::Args)]
pub(super) struct InitArgs {
    /// The chart's description of the release: its secrets and StatefulSets
    #[arg(value_name = "FILE")]
    release: PathBuf,
    /// Also check the keys and types of this server configuration
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Also copy the CA certificate to this ConfigMap, for pods that must not refer to the CA's secret
    #[arg(long, value_name = "NAME")]
    ca_config_map: Option<String>,
    #[command(flatten)]
    account: ServiceAccount,
    /// Check the release, and print the secrets that would be created
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(super) async fn run(context: &Context, args: InitArgs) -> Result<(), Failure> {
    let release: Release = common::config::parse(&text_file::read(&args.release)?)
        .map_err(|reason| Failure::usage(format!("{}: {reason}", args.release.display())))?;
    if let Some(file) = &args.config {
        role::config::load(file, &context.environment, &[])?;
    }
    let api = Api::open(context, &args.account)?;
    let namespace = observe(&api, &release).await?;
    let plan = namespace.plan(&release)?;
    if !args.dry_run {
        for secret in &plan.create {
            let object = json!({ "metadata": { "name": secret.name }, "stringData": generate(secret)? });
            create(&api, "secrets", &object).await?;
        }
        if let Some(name) = &args.ca_config_map {
            write_config_map(&api, name, json!({ "ca.pem": certificate::read(&api, &release).await? })).await?;
        }
        // Written last, so that an interrupted run records no secret that was never created.
        if plan.in_use != namespace.in_use {
            write_config_map(&api, RECORD, json!(plan.in_use)).await?;
        }
    }
    let created: Vec<&str> = plan.create.iter().map(|secret| secret.name.as_str()).collect();
    context.console.answer(&json!({ "created": created, "dry_run": args.dry_run }), || {
        let verb = if args.dry_run { "would create" } else { "created" };
        if created.is_empty() { "all secrets exist".to_owned() } else { format!("{verb} {}", created.join(", ")) }
    })
}

async fn observe(api: &Api<'_>, release: &Release) -> Result<Namespace, Failure> {
    let mut secrets = Vec::new();
    for secret in &release.secrets {
        secrets.extend(api.find(&format!("secrets/{}", secret.name)).await?);
    }
    let record = api.find(&format!("configmaps/{RECORD}")).await?.unwrap_or_default();
    let entries = record.get("data").and_then(Value::as_object).into_iter().flatten();
    let in_use = entries.map(|(key, value)| (key.clone(), value.as_str().unwrap_or_default().to_owned())).collect();
    Ok(Namespace {
        name: api.namespace().to_owned(),
        claims: api.list(CORE, "persistentvolumeclaims", SERVERS).await?,
        sets: api.list(APPS, "statefulsets", SERVERS).await?,
        secrets,
        in_use,
    })
}

/// Returns false if the object exists, as it does when a request is repeated after its reply was lost.
async fn create(api: &Api<'_>, resource: &str, object: &Value) -> Result<bool, Failure> {
    let reply = api.send(Method::POST, CORE, resource, Some(object)).await?;
    if reply.status == StatusCode::CONFLICT { Ok(false) } else { reply.into_body().map(|_| true) }
}

async fn write_config_map(api: &Api<'_>, name: &str, data: Value) -> Result<(), Failure> {
    let object = json!({ "metadata": { "name": name }, "data": data });
    if !create(api, "configmaps", &object).await? {
        api.send(Method::PUT, CORE, &format!("configmaps/{name}"), Some(&object)).await?.into_body()?;
    }
    Ok(())
}

/// The entries of a new secret. Passwords have no line break, because some become environment variables.
fn generate(secret: &Secret) -> Result<BTreeMap<&'static str, String>, Failure> {
    let scratch =
        tempfile::tempdir().map_err(|error| Failure::local("cannot write to", &std::env::temp_dir(), &error))?;
    let path = scratch.path().join("secret");
    let random = Random::system();
    let token = || blake3::Hash::from(random.bytes::<32>()).to_string();
    Ok(match secret.purpose {
        Purpose::Ca => {
            create_private(&path)?;
            let authority = Authority::open_or_create(&path)?;
            [("ca.pem", authority.certificate_pem().to_owned()), ("ca.key", authority.keys_pem())].into()
        }
        Purpose::MasterKey => {
            key_file::create(&path)?;
            [("master.key", text_file::read(&path)?)].into()
        }
        Purpose::Admin | Purpose::Controller => [("password", cli::secret::generate(&path, &random)?)].into(),
        Purpose::Metrics => [("token", token())].into(),
        Purpose::KeySeed => [("key-seed", token())].into(),
    })
}
