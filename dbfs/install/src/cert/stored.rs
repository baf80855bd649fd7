//! `dbfs cert upload` and `download`: the copy of the CA from which the supernodes issue the certificates of machines.

use std::path::Path;
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use client::Client;
use common::tls::Authority;
use proto::error::ErrorCode;

use super::identity;

/// A rotation also works without supernodes, so it waits only this long for them.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Covers the check-in at which a machine installs a step, and the next one, at which it reports that.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_PERIOD: Duration = Duration::from_secs(1);

pub(super) async fn upload(context: &Context, directory: &Path) -> Result<(), Failure> {
    let authority = identity::open_authority(directory)?;
    let client = context.connection(None).await?.client;
    client.machines().set_authority(authority.certificate_pem(), &authority.keys_pem()).await?;
    context.console.note("The supernodes and their backups now hold the CA's key. `dbfs invite` adds a machine.");
    identity::print_authority(context, directory, &authority)
}

pub(super) async fn download(context: &Context, directory: &Path) -> Result<(), Failure> {
    let authority = context.connection(None).await?.client.machines().authority().await?;
    for (name, content) in [("ca.pem", authority.certificate_pem()), ("ca.key", &authority.keys_pem())] {
        let path = directory.join(name);
        if path.exists() && !common::text::read(&path).is_ok_and(|there| there.trim_end() == content.trim_end()) {
            let message = format!("{} has other content and was not changed", path.display());
            return Err(Failure::of(ErrorCode::Exists, message).hint("use another directory"));
        }
    }
    identity::print_authority(context, directory, &authority.save(directory)?)
}

/// Returns a client if the supernodes of the current profile hold `authority`, at this or an earlier step.
pub(super) async fn find_holder(context: &Context, authority: &Authority) -> Option<Client> {
    let ask = async {
        let client = context.connection(None).await?.client;
        let stored = client.machines().authority_certificates().await?;
        Ok::<_, Failure>(authority.trusts_signer_of(&stored).then_some(client))
    };
    let has_no_copy = [ErrorCode::NoProfile, ErrorCode::NoHome, ErrorCode::NoCa];
    let reason = match context.seams.clock.timeout(ANSWER_TIMEOUT, Box::pin(ask)).await {
        Some(Ok(Some(client))) => return Some(client),
        Some(Ok(None)) => "they hold another CA".to_owned(),
        Some(Err(failure)) if has_no_copy.contains(&failure.code) => return None,
        Some(Err(failure)) => failure.message.clone(),
        None => "they do not answer".to_owned(),
    };
    context.console.warn(&format!("this step is not sent to the supernodes, so no `dbfs server` follows it: {reason}"));
    None
}

/// Uploads a step of a rotation, once the machines have followed the previous one.
pub(super) async fn upload_step(context: &Context, client: &Client, authority: &Authority) -> Result<(), Failure> {
    let clock = &context.seams.clock;
    let deadline = clock.now() + FOLLOW_TIMEOUT;
    while let Err(error) = client.machines().set_authority(authority.certificate_pem(), &authority.keys_pem()).await {
        if error.error_code() != ErrorCode::Rotation || clock.now() > deadline {
            return Err(error.into());
        }
        clock.sleep(POLL_PERIOD).await;
    }
    context.console.note("The supernodes have this step, and every `dbfs server` follows it.");
    Ok(())
}
