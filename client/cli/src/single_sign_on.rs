//! Chooses the flow of `dbfs login --sso`, and leads the user through it.

use client::Client;
use client::names::{Login, SsoAnswer, SsoAttempt};
use proto::error::ErrorCode;

use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::{Exit, Failure};
use crate::secret;

const NOT_A_CODE: &str = "this is not a complete login code; copy it from the page that appears after the login";

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum Flow {
    Browser,
    Device,
}

pub(crate) async fn log_in(context: &Context, client: &Client, flow: Option<Flow>) -> Result<Login, Failure> {
    let login = match flow {
        Some(Flow::Browser) => run_browser_flow(context, client).await,
        Some(Flow::Device) => run_device_flow(context, client).await,
        None if context.console.can_ask() => prefer_browser_flow(context, client).await,
        None => prefer_device_flow(context, client).await,
    };
    // The supernodes report a failure of the provider as permanent, so that no call repeats a spent code.
    login.map_err(|failure| match failure.code {
        ErrorCode::SsoProvider | ErrorCode::NoGateway => Failure { exit: Exit::Unavailable, ..failure },
        _ => failure,
    })
}

/// Only the user sees whether the provider accepts the gateway's redirect URI, so the user can change the flow.
async fn prefer_browser_flow(context: &Context, client: &Client) -> Result<Login, Failure> {
    match client.sso().begin_with_login_code().await {
        Ok(attempt) => {
            let question = "Login code (or only Enter, to use the device flow): ";
            if let Some(login) = redeem_code(context, client, &attempt, question).await? {
                return Ok(login);
            }
        }
        Err(error) if error.error_code() == ErrorCode::NoGateway => {
            context.console.note(&format!("using the device flow: {}", Failure::from(error).message));
        }
        Err(error) => return Err(error.into()),
    }
    run_device_flow(context, client).await
}

/// A script may be unable to pass a code, and the device flow needs no input.
async fn prefer_device_flow(context: &Context, client: &Client) -> Result<Login, Failure> {
    let refusal = match client.sso().begin(None).await {
        Ok(attempt) => return wait_for_confirmation(context, client, attempt).await,
        Err(error) if error.error_code() == ErrorCode::SsoProvider => device_failure(error),
        Err(error) => return Err(error.into()),
    };
    let Ok(attempt) = client.sso().begin_with_login_code().await else { return Err(refusal) };
    redeem_code(context, client, &attempt, "").await?.ok_or(refusal)
}

async fn run_browser_flow(context: &Context, client: &Client) -> Result<Login, Failure> {
    let attempt = client.sso().begin_with_login_code().await?;
    let login = redeem_code(context, client, &attempt, "Login code: ").await?;
    login.ok_or_else(|| Failure::usage("no login code was entered").hint("--sso-flow device needs no input"))
}

/// Returns `None` if the user enters no code.
async fn redeem_code(
    context: &Context,
    client: &Client,
    attempt: &SsoAttempt,
    question: &'static str,
) -> Result<Option<Login>, Failure> {
    let url = context.console.name(&attempt.url);
    context.console.message(&format!("to log in, open {url} in a browser on any machine, and paste the code here"));
    let prompt = context.run_prompt(move |console| read_code(console, question));
    let Some(answer) = context.seams.clock.timeout(attempt.expires_in, prompt).await else {
        return Err(Failure::of(ErrorCode::Sso, "the login has expired"));
    };
    let Some(answer) = answer? else { return Ok(None) };
    Ok(Some(client.sso().answer(&attempt.secret, answer).await?))
}

/// On a terminal, asks again after an incomplete code. Blocks.
fn read_code(console: &Console, question: &str) -> Result<Option<SsoAnswer>, Failure> {
    if !console.can_ask() {
        let Ok(line) = secret::read_stdin_line("login code") else { return Ok(None) };
        return SsoAnswer::from_login_code(&line.text).map(Some).ok_or_else(|| Failure::usage(NOT_A_CODE));
    }
    loop {
        let line = console.ask(question)?;
        if line.trim().is_empty() {
            return Ok(None);
        }
        if let Some(answer) = SsoAnswer::from_login_code(&line) {
            return Ok(Some(answer));
        }
        console.warn(NOT_A_CODE);
    }
}

async fn run_device_flow(context: &Context, client: &Client) -> Result<Login, Failure> {
    let attempt = client.sso().begin(None).await.map_err(device_failure)?;
    wait_for_confirmation(context, client, attempt).await
}

async fn wait_for_confirmation(context: &Context, client: &Client, attempt: SsoAttempt) -> Result<Login, Failure> {
    let console = &context.console;
    let url = console.name(&attempt.url);
    let code = console.name(&attempt.user_code);
    console.message(&format!("to log in, open {url} and enter or confirm the code {code}"));
    let warn = |reason: &str| console.warn(&format!("{reason}; still waiting"));
    client.sso().wait_for(attempt, warn).await.map_err(device_failure)
}

fn device_failure(error: client::Error) -> Failure {
    let failure = Failure::from(error);
    if failure.code != ErrorCode::SsoProvider {
        return failure;
    }
    failure
        .hint("if the provider does not allow the device flow, use --sso-flow browser; otherwise check supernode.sso")
}
