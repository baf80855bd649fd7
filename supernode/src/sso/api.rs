//! Begins and finishes logins: the code flow with PKCE for browsers, and the device flow (RFC 8628) for commands.
//!
//! Only the leader handles them, so that the limits count in one place, and so that no code is spent on a supernode
//! that cannot commit the login.

use std::sync::Arc;

use common::error::Kind;
use common::ids::UserId;
use proto::access::v1 as wire;
use proto::audit::v1::Record;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1::LoginReply;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use serde_json::Value;
use tier::web::parse_url;

use super::core::attempt::{Attempt, Flow, Proofs};
use crate::config::Sso;
use crate::context::call::Call;
use crate::context::identity::provider::{Discovery, failure, quote};
use crate::context::login_session;
use crate::context::names_group::unexpected_reply;
use crate::core::id_token::{self, Expected, Verified, claim, text};
use crate::core::refusal::Refusal;
use crate::core::user_name;
use crate::model::access::{key, user};

const ATTEMPT_MILLIS_MAX: u64 = 15 * 60_000;
const ATTEMPT_BYTES_MAX: usize = 3 << 10;
/// These two bound the size of a command.
const GROUPS_MAX: usize = 1000;
const CLAIM_BYTES_MAX: usize = 255;

pub(crate) async fn describe(call: Call, _: wire::DescribeSsoRequest) -> Result<wire::DescribeSsoReply, RpcError> {
    let config = &call.context.config.sso;
    let is_available = !config.issuer.is_empty() && call.context.accepts(Command::SsoLogin(log::SsoLogin::default()));
    Ok(wire::DescribeSsoReply { provider: is_available.then(|| config.name.clone()) })
}

pub(crate) async fn begin(call: Call, request: wire::BeginSsoRequest) -> Result<wire::BeginSsoReply, RpcError> {
    require_provider(&call)?;
    Box::pin(begin_attempt(&call, request.redirect_url)).await.inspect_err(|error| report(&call, error))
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

async fn begin_attempt(call: &Call, redirect_url: String) -> Result<wire::BeginSsoReply, RpcError> {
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
        let device = check_reply(discovery.post("device_authorization_endpoint", &fields).await?)?;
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
        let client = [("client_id", &config.client_id), ("redirect_uri", &redirect_url), ("state", &proofs.state)];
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
    let (proofs, discovery) = (Proofs::new(&attempt.secret), context.provider.discover(None).await?);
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
    context.provider.admit_call(call.peer_address())?;
    let tokens = discovery.post("token_endpoint", &fields).await?;
    if let Some(error @ ("authorization_pending" | "slow_down")) = text(&tokens, "error") {
        return Ok(wire::FinishSsoReply { login: None, slow_down: error == "slow_down" });
    }
    let tokens = check_reply(tokens)?;
    // Only somebody who has logged in at the provider gets here, so refusals now get an audit record.
    call.trail.identify("", None);
    let expected = Expected {
        issuer: &discovery.issuer,
        client_id: &context.config.sso.client_id,
        nonce: &proofs.nonce,
        needs_nonce: matches!(attempt.flow, Flow::Code { .. }),
        now: context.clock.wall(),
    };
    let verified = verify(call, &discovery, field(&tokens, "id_token")?, &expected).await?;
    let profile = fetch_profile(&context.config.sso, &discovery, &tokens, &verified).await?;
    Ok(wire::FinishSsoReply { login: Some(log_in(call, &verified, &profile).await?), slow_down: false })
}

/// Checks that the redirect answers this attempt, and comes from this provider (RFC 9207).
fn check_redirect(request: &wire::FinishSsoRequest, proofs: &Proofs, discovery: &Discovery) -> Result<(), RpcError> {
    if request.state != proofs.state {
        return Err(refused("the provider's answer belongs to another login; start it again"));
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

/// Returns the reply of the userinfo endpoint if the ID token lacks the name or the groups, and otherwise null.
async fn fetch_profile(config: &Sso, discovery: &Discovery, tokens: &Value, id: &Verified) -> Result<Value, RpcError> {
    let has = |name: &String| name.is_empty() || claim(&id.claims, name).is_some();
    if (has(&config.name_claim) && has(&config.groups_claim)) || discovery.metadata.get("userinfo_endpoint").is_none() {
        return Ok(Value::Null);
    }
    let bearer = format!("Bearer {}", field(tokens, "access_token")?);
    let profile = discovery.get(&discovery.endpoint("userinfo_endpoint")?, Some(&bearer)).await?;
    if text(&profile, "sub") != Some(id.subject.as_str()) {
        return Err(refused("the provider's userinfo describes another user than the ID token"));
    }
    Ok(profile)
}

/// Applies the configuration to the claims. Errors: the user is in none of the allowed groups.
pub(super) fn plan_login(config: &Sso, id: &Verified, profile: &Value) -> Result<log::SsoLogin, RpcError> {
    let sources = [&id.claims, profile];
    let first_text = |name: &str| sources.into_iter().find_map(|claims| text(claims, name));
    let name = [config.name_claim.as_str(), "email", "name"].into_iter().find_map(first_text).unwrap_or_default();
    let groups = sources.into_iter().find_map(|claims| claim(claims, &config.groups_claim));
    let groups = groups.map(id_token::groups).unwrap_or_default();
    let is_in = |group: &String| groups.contains(id_token::group(group));
    if !config.allowed_groups.is_empty() && !config.allowed_groups.iter().chain([&config.admin_group]).any(is_in) {
        return Err(refused(format!("{} is in no group that may log in; ask an administrator", quote(name))));
    }
    let kept: Vec<String> =
        groups.iter().filter(|it| it.len() <= CLAIM_BYTES_MAX).take(GROUPS_MAX).map(|it| (*it).to_owned()).collect();
    // Entra ID sends a reference instead of more than 200 groups.
    if kept.len() < groups.len() || claim(&id.claims, &format!("_claim_names.{}", config.groups_claim)).is_some() {
        tracing::warn!(
            subject = id.subject,
            "ignoring groups of a user: there are too many, or their names are too long"
        );
    }
    Ok(log::SsoLogin {
        issuer: config.issuer().to_owned(),
        subject: id.subject.clone(),
        name: name.chars().take(CLAIM_BYTES_MAX).collect(),
        quota_bytes: Some(config.quota_bytes.get()).filter(|bytes| *bytes > 0),
        groups: kept,
        admin: (!config.admin_group.is_empty()).then(|| is_in(&config.admin_group)),
        token_digest: id.digest.as_bytes().to_vec().into(),
        replay_millis: id.valid_millis,
        ..log::SsoLogin::default()
    })
}

async fn log_in(call: &Call, id: &Verified, profile: &Value) -> Result<LoginReply, RpcError> {
    let (context, config) = (&call.context, &call.context.config.sso);
    let identity = user_name::identity(config.issuer(), &id.subject);
    if let Some(known) = context.read_local(move |tables| Ok(user::by_identity(tables, &identity)?)).await? {
        call.trail.identify(&known.name, None);
    }
    let (wall_millis, source) = (context.clock.wall().as_millis(), call.trail.source());
    let command = log::SsoLogin { wall_millis, source, ..plan_login(config, id, profile)? };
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

/// Converts an OAuth error.
fn check_reply(reply: Value) -> Result<Value, RpcError> {
    let Some(code) = text(&reply, "error") else { return Ok(reply) };
    let reason = quote(text(&reply, "error_description").unwrap_or(code));
    Err(match code {
        "access_denied" => refused("the login was refused at the identity provider"),
        "expired_token" | "invalid_grant" => refused(format!("the login has expired or was already used: {reason}")),
        _ => failure(format!("the identity provider refuses DBFS with {}: {reason}", quote(code))),
    })
}

fn field<'a>(reply: &'a Value, name: &str) -> Result<&'a str, RpcError> {
    text(reply, name).ok_or_else(|| missing(name))
}

fn missing(name: &str) -> RpcError {
    failure(format!("the identity provider's reply has no valid {name}"))
}

fn refused(message: impl Into<String>) -> RpcError {
    RpcError::new(Kind::Denied, ErrorCode::Sso, message.into())
}
