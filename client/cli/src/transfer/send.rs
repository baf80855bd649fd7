//! Uploads one local file, and resumes it if an earlier run of the same command was interrupted.
//!
//! Invariant (P1, P4): a version from an earlier run is reported as stored only if the remote path currently has the
//! same content as the local file. An earlier upload cannot be resumed if the local file was replaced or changed, or if
//! the upload's session has ended. In that case the command first aborts the earlier upload on the servers, so that the
//! old content never replaces the new. It then uploads the file from the beginning.

use crate::output::failure::Failure;
use crate::transfer::resume::{ResumeFile, ResumeStates};
use crate::transfer::stdin::Stdin;
use crate::transfer::upload_plan::Item;
use client::pinned::PinnedPath;
use client::upload::{OnInterrupt, ResumeState, Source, UploadDetails, UploadOptions, UploadReceipt};
use client::{Client, Error};

pub(crate) async fn send_one(
    client: &Client,
    states: &ResumeStates,
    item: &Item,
    stdin: Stdin,
    options: UploadOptions,
) -> Result<UploadDetails, Failure> {
    let Some(local) = &item.local else {
        return Ok(client.uploads().send(stdin.source(), &item.to, options).await?);
    };
    let local = &PinnedPath::below(&item.named, local).map_err(|error| Failure::local("cannot open", local, &error))?;
    let Some(unfinished) = states.state_file(local.path(), &item.to) else {
        return Ok(upload(client, item, local, options).await?);
    };
    let options = UploadOptions { on_interrupt: OnInterrupt::Keep, ..options };
    if let Some(state) = unfinished.load() {
        match resume(client, &unfinished, &state, item, local, &options).await? {
            ResumeResult::Done(details) => return Ok(*details),
            ResumeResult::Restart(why) => {
                let name = local.path().display();
                unfinished.note(&format!("{name} is uploaded from the beginning: {why}"));
            }
        }
        let aborted = options.shutdown.guard(Box::pin(client.uploads().forget(&state))).await;
        aborted.unwrap_or(Err(Error::Interrupted))?;
        unfinished.delete();
    }
    let kept = unfinished.save_periodically(&options.checkpoint);
    let result = upload(client, item, local, options.clone()).await;
    drop(kept);
    unfinished.save_or_delete(&options, &result);
    Ok(result?)
}

async fn upload(
    client: &Client,
    item: &Item,
    local: &PinnedPath,
    options: UploadOptions,
) -> Result<UploadDetails, Error> {
    match item.only_changes {
        true => client.upload_changes(Source::pinned_file(local.clone()), &item.to, options).await,
        false => client.uploads().send(Source::pinned_file(local.clone()), &item.to, options).await,
    }
}

enum ResumeResult {
    Done(Box<UploadDetails>),
    /// The upload cannot be resumed, for this reason.
    Restart(String),
}

async fn resume(
    client: &Client,
    unfinished: &ResumeFile,
    state: &ResumeState,
    item: &Item,
    local: &PinnedPath,
    options: &UploadOptions,
) -> Result<ResumeResult, Failure> {
    if !unfinished.place.resumes {
        return Ok(ResumeResult::Restart("--no-resume".to_owned()));
    }
    if state.condition != options.condition {
        return Ok(ResumeResult::Restart("its precondition has changed".to_owned()));
    }
    if state.metadata != options.metadata {
        return Ok(ResumeResult::Restart("its metadata has changed".to_owned()));
    }
    let kept = unfinished.save_periodically(&options.checkpoint);
    let result = match item.only_changes {
        true => client.uploads().resume_changes(state, Source::pinned_file(local.clone()), options.clone()).await,
        false => client.uploads().resume(state, Source::pinned_file(local.clone()), options.clone()).await,
    };
    drop(kept);
    let details = match result {
        Err(error) if error.is_upload_over() => {
            return Ok(ResumeResult::Restart(error.root_cause().to_string()));
        }
        result => {
            if result.is_err() {
                unfinished.save_or_delete(options, &result);
            }
            result?
        }
    };
    let receipt = &details.receipt;
    // If this check returns an error, the resume state must be kept. Without the state, the next run would store the
    // file a second time.
    if receipt.already_published && !is_current(client, receipt).await? {
        let path = &receipt.path;
        return Ok(ResumeResult::Restart(format!("an earlier run stored the file, but {path} has changed since")));
    }
    unfinished.delete();
    Ok(ResumeResult::Done(Box::new(details)))
}

/// Whether the path of `receipt` currently has the content that the receipt describes.
async fn is_current(client: &Client, receipt: &UploadReceipt) -> Result<bool, Failure> {
    match client.stat(&receipt.path).await {
        Ok(entry) => Ok(!entry.is_lost() && (entry.size(), entry.digest()) == (receipt.size, Some(receipt.digest))),
        Err(error) if error.kind() == common::error::Kind::NotFound => Ok(false),
        Err(error) => Err(error.into()),
    }
}
