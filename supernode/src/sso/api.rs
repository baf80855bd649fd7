//! Begins and finishes logins: the code flow with PKCE, and the device flow (RFC 8628).
//!
//! Only the leader handles them, so that the limits count in one place, and so that no code is spent on a supernode
//! that cannot commit the login.

use std::sync::Arc;

use common::error::Kind;
use common::ids::UserId;
use http_client::web::{parse_http_url, parse_url};
use proto::access::v1 as wire;
use proto::account::COMMAND_STATE_PREFIX;
use proto::audit::v1::Record;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1::LoginReply;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use serde_json::Value;
use url::Url;

use super::claims::{self, refused};
use super::core::attempt::{Attempt, Flow, Proofs};
use super::core::spelling;
use crate::config::Sso;
use crate::context::call::Call;
use crate::context::identity::provider::{Credentials, Discovery, describe_fault, failure, quote_error};
use crate::context::identity::reply::Fault;
use crate::context::login_session;
use crate::context::names_group::unexpected_reply;
use crate::core::id_token::{self, Expected, Verified, text};
use crate::core::refusal::Refusal;
use crate::model::access::{key, user};

const ATTEMPT_MILLIS_MAX: u64 = 15 * 60_000;
const ATTEMPT_BYTES_MAX: usize = 3 << 10;

pub(crate) async fn describe(call: Call, _: wire::DescribeSsoRequest) -> Result<wire::DescribeSsoReply, RpcError> {
    let config = &call.context.config.sso;
    Ok(wire::DescribeSsoReply { provider: (!config.issuer.is_empty()).then(|| config.name.clone()) })
}

pub(crate) async fn begin(call: Call, request: wire::BeginSsoRequest) -> Result<wire::BeginSsoReply, RpcError> {
    require_provider(&call)?;
    Box::pin(begin_attempt(&call, request)).await.inspect_err(|error| report(&call, error))
}

pub(crate) async fn finish(call: Call, request: wire::FinishSsoRequest) -> Result<wire::FinishSsoReply, RpcError> {
    require_provider(&call)?;
    Box::pin(finish_attempt(&call, &request)).await.inspect_err(|error| report(&call, error))
}

fn require_provider(call: &Call) -> Result<(), RpcError> {
    call.context.require_leader()?;
    if call.context.config.sso.issuer.is_empty() {
        let error = RpcError::new(Kind::Invalid, ErrorCode::Sso, "this installation has no identity provider");
        return Err(error.hint("log in with a password, or ask an administrator to set supernode.sso"));
    }
    Ok(())
}

fn report(call: &Call, error: &RpcError) {
    let outcome = match error.error_code() {
        ErrorCode::Sso => "wrong",
        ErrorCode::SsoProvider => "provider_failed",
        ErrorCode::LoginDelayed => "delayed",
        _ => return,
    };
    call.context.metrics.logins.with_label_values(&[outcome]).inc();
    if call.context.provider.admit_warning() {
        tracing::warn!(from = call.peer_address(), reason = error.message, "single sign-on failed");
    }
}

/// The redirect URI for a command, which knows no gateway before its login.
fn find_callback(call: &Call) -> Result<String, RpcError> {
    let context = &call.context;
    let configured = context.config.sso.gateway_url.trim().trim_end_matches('/');
    let gateway = if configured.is_empty() {
        context.gateways.locate(context.require_leader()?, context.clock.now())?.ok_or_else(|| {
            RpcError::new(Kind::Invalid, ErrorCode::NoGateway, "the browser flow needs a gateway, and none is running")
                .hint("start a gateway, or use --sso-flow device")
        })?
    } else if parse_http_url(configured).is_ok_and(|url| url.path() == "/") && !configured.contains(['?', '#']) {
        configured.to_ascii_lowercase()
    } else {
        return Err(failure("supernode.sso.gateway_url: write a gateway's public_url, without a path".to_owned()));
    };
    Ok(format!("{gateway}/sso/callback"))
}

async fn begin_attempt(call: &Call, request: wire::BeginSsoRequest) -> Result<wire::BeginSsoReply, RpcError> {
    let redirect_url = if request.paste_code { find_callback(call)? } else { request.redirect_url };
    let (context, config) = (&call.context, &call.context.config.sso);
    let (discovery, secret) = (context.provider.discover(None).await?, context.random.bytes::<32>());
    let proofs = Proofs::new(&secret);
    let scope =
        Vec::from_iter(["openid"].into_iter().chain(config.scopes.split_whitespace().filter(|it| *it != "openid")));
    let scope = scope.join(" ");
    let fields = [
        ("scope", scope.as_str()),
        ("nonce", &proofs.nonce),
        ("code_challenge", &proofs.challenge),
        ("code_challenge_method", "S256"),
    ];
    let mut reply = wire::BeginSsoReply { expires_in_millis: ATTEMPT_MILLIS_MAX, ..Default::default() };
    let flow = if redirect_url.is_empty() {
        context.provider.admit_call(call.peer_address())?;
        let endpoint = discovery.device_endpoint()?;
        // Dex reads only the form here, and accepts a request without credentials, which fails later in the browser.
        let device = discovery.post(&endpoint, &fields, Credentials::Form).await;
        let device = device.map_err(|fault| failure(describe_fault(&endpoint, &fault)))?;
        let millis = |name: &str| device.get(name).and_then(Value::as_u64).map(|it| it.saturating_mul(1000));
        let url = ["verification_uri_complete", "verification_uri", "verification_url"].map(|it| text(&device, it));
        let url = url.into_iter().flatten().find_map(parse_url);
        reply.url = url.ok_or_else(|| missing("verification_uri"))?.into();
        reply.user_code = field(&device, "user_code")?.to_owned();
        reply.interval_millis = millis("interval").unwrap_or(5000).clamp(1000, 60_000);
        reply.expires_in_millis = millis("expires_in").unwrap_or(u64::MAX).min(ATTEMPT_MILLIS_MAX);
        Flow::Device { device_code: field(&device, "device_code")?.to_owned() }
    } else {
        let mut url = discovery.endpoint("authorization_endpoint")?;
        let prefix = if request.paste_code { COMMAND_STATE_PREFIX } else { "" };
        let state = format!("{prefix}{}", proofs.state);
        let client = [("client_id", &config.client_id), ("redirect_uri", &redirect_url), ("state", &state)];
        url.query_pairs_mut().append_pair("response_type", "code").extend_pairs(client).extend_pairs(fields);
        reply.url = url.into();
        Flow::Code { redirect_url }
    };
    let seeds = context.read_local(|tables| Ok(key::all(tables)?)).await?;
    let seed =
        seeds.first().ok_or_else(|| RpcError::new(Kind::Retry, ErrorCode::NoKey, "there is no signing key yet"))?;
    let expires_millis = context.now().as_millis() + reply.expires_in_millis;
    reply.attempt = Attempt { secret, expires_millis, flow }.seal(seed.secret.0.as_slice());
    if reply.attempt.len() > ATTEMPT_BYTES_MAX {
        return Err(refused("the redirect URL or the provider's device code is too long"));
    }
    Ok(reply)
}

async fn finish_attempt(call: &Call, request: &wire::FinishSsoRequest) -> Result<wire::FinishSsoReply, RpcError> {
    let (context, now) = (&call.context, call.context.now());
    let seeds = context.read_local(|tables| Ok(key::all(tables)?)).await?;
    let attempt = seeds.iter().find_map(|seed| Attempt::open(&request.attempt, seed.secret.0.as_slice(), now));
    let attempt = attempt.ok_or_else(|| refused("the login has expired; start it again"))?;
    let proofs = Proofs::new(&attempt.secret);
    let is_polling = matches!(attempt.flow, Flow::Device { .. });
    let discovery = match context.provider.discover(None).await {
        Err(error) if is_polling => return Ok(keep_polling(call, &error)),
        discovery => discovery?,
    };
    let mut fields = match &attempt.flow {
        Flow::Code { redirect_url } => {
            check_redirect(request, &proofs, &discovery)?;
            vec![("grant_type", "authorization_code"), ("code", &request.code), ("redirect_uri", redirect_url)]
        }
        Flow::Device { device_code } => {
            vec![("grant_type", "urn:ietf:params:oauth:grant-type:device_code"), ("device_code", device_code)]
        }
    };
    fields.push(("code_verifier", &proofs.verifier));
    match context.provider.admit_call(call.peer_address()) {
        Err(error) if is_polling => return Ok(wire::FinishSsoReply { slow_down: true, ..keep_polling(call, &error) }),
        admitted => admitted?,
    }
    let endpoint = discovery.endpoint("token_endpoint")?;
    let tokens = match discovery.post(&endpoint, &fields, discovery.token_credentials()).await {
        Ok(tokens) => tokens,
        Err(fault) if is_polling => return answer_poll(call, &endpoint, &fault),
        Err(fault) => return Err(token_error(&endpoint, &fault)),
    };
    // Only somebody who has logged in at the provider gets here, so refusals now get an audit record.
    call.trail.identify("", None);
    let expected = Expected {
        issuer: &discovery.issuer,
        client_id: &context.config.sso.client_id,
        nonce: &proofs.nonce,
        needs_nonce: !is_polling,
        now: context.clock.wall(),
    };
    let verified = verify(call, &discovery, field(&tokens, "id_token")?, &expected).await?;
    let profile = fetch_profile(&context.config.sso, &discovery, &tokens, &verified).await?;
    Ok(wire::FinishSsoReply { login: Some(log_in(call, &verified, &profile).await?), ..Default::default() })
}

/// Only a refusal ends the device flow.
fn answer_poll(call: &Call, endpoint: &Url, fault: &Fault) -> Result<wire::FinishSsoReply, RpcError> {
    let reply = match fault.code() {
        "authorization_pending" | "slow_down" => wire::FinishSsoReply::default(),
        _ if fault.is_temporary() => keep_polling(call, &failure(describe_fault(endpoint, fault))),
        _ => return Err(token_error(endpoint, fault)),
    };
    Ok(wire::FinishSsoReply { slow_down: fault.is_rate_limit(), ..reply })
}

fn keep_polling(call: &Call, error: &RpcError) -> wire::FinishSsoReply {
    report(call, error);
    wire::FinishSsoReply { provider_failure: error.message.clone(), ..Default::default() }
}

/// Checks that the redirect answers this attempt, and comes from this provider (RFC 9207).
fn check_redirect(request: &wire::FinishSsoRequest, proofs: &Proofs, discovery: &Discovery) -> Result<(), RpcError> {
    if request.state != proofs.state {
        return Err(refused("the provider's answer belongs to another login; start it again"));
    }
    // The state proves that the provider wrote this text, and not the author of a link.
    if request.code.is_empty() {
        return Err(refused_by_provider(&request.error, &request.error_description));
    }
    let is_promised =
        discovery.metadata.get("authorization_response_iss_parameter_supported") == Some(&Value::Bool(true));
    if (is_promised || !request.issuer.is_empty()) && request.issuer != discovery.issuer {
        return Err(refused("the answer comes from another identity provider"));
    }
    Ok(())
}

async fn verify(
    call: &Call,
    known: &Arc<Discovery>,
    token: &str,
    expected: &Expected<'_>,
) -> Result<Verified, RpcError> {
    let mut verified = id_token::verify(token, &known.keys, expected);
    if matches!(verified, Err(id_token::Error::Signature)) {
        // The provider may have rotated its keys.
        verified = id_token::verify(token, &call.context.provider.discover(Some(known)).await?.keys, expected);
    }
    verified.map_err(|error| refused(format!("the ID token {error}")))
}

/// Returns the reply of the userinfo endpoint if the ID token lacks a needed claim, and otherwise null.
async fn fetch_profile(config: &Sso, discovery: &Discovery, tokens: &Value, id: &Verified) -> Result<Value, RpcError> {
    if !claims::needs_profile(config, &id.claims) || discovery.metadata.get("userinfo_endpoint").is_none() {
        return Ok(Value::Null);
    }
    let bearer = format!("Bearer {}", field(tokens, "access_token")?);
    let profile = discovery.get(&discovery.endpoint("userinfo_endpoint")?, Some(&bearer)).await?;
    if text(&profile, "sub") != Some(id.subject.as_str()) {
        return Err(refused("the provider's userinfo describes another user than the ID token"));
    }
    Ok(profile)
}

async fn log_in(call: &Call, id: &Verified, profile: &Value) -> Result<LoginReply, RpcError> {
    let (context, config) = (&call.context, &call.context.config.sso);
    let identity = claims::identify(config, id, profile)?;
    if let Some(known) = context.read_local(move |tables| Ok(user::of_sso_login(tables, &identity)?)).await? {
        call.trail.identify(&known.name, None);
    }
    let wall_millis = context.clock.wall().as_millis();
    let source = Some(call.trail.source());
    let command = log::SsoLogin { wall_millis, source, ..claims::plan_login(config, id, profile)? };
    let settings = config.clone();
    let mut command = context.read_local(move |tables| claims::admit(tables, &settings, command)).await?;
    command.group_names = command.groups.iter().map(|group| spelling::name_group(group)).collect();
    let Reply::UserMade(log::UserMade { user_id: Some(id) }) = call.propose(Command::SsoLogin(command), None).await?
    else {
        return Err(unexpected_reply());
    };
    let user = context.read_local(move |tables| Ok(user::by_id(tables, UserId::new(id))?)).await?;
    let user = user.ok_or_else(|| Refusal::no_user(""))?;
    let login = login_session::issue(context, &user, None)?;
    context.metrics.logins.with_label_values(&["ok"]).inc();
    call.trail.identify(&user.name, None);
    call.trail.record(Record { detail: "single sign-on".to_owned(), ..Record::default() });
    Ok(login)
}

/// Tells a refusal of the user from a failure of the provider or the settings.
fn token_error(endpoint: &Url, fault: &Fault) -> RpcError {
    match (fault.code(), fault) {
        ("access_denied" | "authorization_declined", Fault::OAuth { code, description, .. }) => {
            refused_by_provider(code, description)
        }
        ("expired_token" | "invalid_grant", Fault::OAuth { code, description, .. }) => {
            refused(format!("the login has expired or was already used {}", quote_error(code, description)))
        }
        _ => failure(describe_fault(endpoint, fault)),
    }
}

fn refused_by_provider(code: &str, description: &str) -> RpcError {
    refused(format!("the identity provider refused the login {}", quote_error(code, description)))
}

fn field<'a>(reply: &'a Value, name: &str) -> Result<&'a str, RpcError> {
    text(reply, name).ok_or_else(|| missing(name))
}

fn missing(name: &str) -> RpcError {
    failure(format!("the identity provider's reply has no valid {name}"))
}
