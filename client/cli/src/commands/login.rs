//! `dbfs login` and `dbfs logout`: manage the profile of an installation, with a pinned CA certificate.

use std::path::Path;

use common::address;
use proto::error::ErrorCode;

use crate::connection::{Target, expiry};
use crate::context::Context;
use crate::first_contact;
use crate::options::ACCESS_KEY_ID;
use crate::output::console::Console;
use crate::output::failure::{Exit, Failure};
use crate::secret;
use crate::single_sign_on::{self, Flow};
use client::Client;
use client::profile::{Profile, is_profile_name};

const PORT_DEFAULT: u16 = 7001;
/// How many other nodes of the home cluster a profile keeps, in case the node that was used for the login is down.
const SPARE_HOME_NODES_MAX: usize = 3;

/// Logs in to an installation and saves the token in a profile.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
The first login shows the fingerprint of the installation's CA certificate and pins it. Compare it with the \
output of `dbfs cert fingerprint` on a server, or pass it with --ca-fingerprint. --yes does not confirm the \
fingerprint.

The password is read from a prompt, from DBFS_PASSWORD, or from stdin with --password-stdin.

With --sso, you log in with a browser on any machine. In the browser flow, a gateway then shows a code, which the \
command reads from stdin. The device flow needs neither a gateway nor input, but the provider must allow it.")]
pub struct Args {
    /// The address of a supernode, or of a chunkserver whose cluster becomes the profile's home: host:port or
    /// https://host:port (default: from the profile)
    #[arg(value_name = "URL")]
    url: Option<String>,
    /// The login name (default: from the profile)
    #[arg(short, long, value_name = "NAME", env = "DBFS_USER")]
    user: Option<String>,
    /// Read the password from the first line of stdin
    #[arg(long)]
    password_stdin: bool,
    /// Log in through the installation's identity provider (default: as the profile did)
    #[arg(long, conflicts_with = "password_stdin")]
    sso: bool,
    /// Like --sso, with only this flow (default: browser on a terminal and device elsewhere, if available)
    #[arg(long, value_name = "FLOW", ignore_case = true, conflicts_with = "password_stdin")]
    sso_flow: Option<Flow>,
    /// The expected CA fingerprint. The login continues without a prompt if it matches, and fails otherwise
    #[arg(long, value_name = "HEX")]
    ca_fingerprint: Option<String>,
    /// The name of the profile to write (default: the host name)
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
}

/// Revokes a profile's login and deletes its token.
#[derive(Clone, Debug, clap::Args)]
pub struct LogoutArgs {}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let store = context.environment.profiles()?;
    let profiles = store.load()?;
    let known = profiles.choose(context.options.profile.as_deref()).unwrap_or(None);
    let address = match (&args.url, known) {
        (Some(url), _) => parse_address(url)?,
        (None, Some((_, profile))) => profile.supernodes.first().cloned().unwrap_or_default(),
        (None, None) => return Err(Failure::usage("name a supernode: dbfs login HOST:PORT")),
    };
    // Reuses the CA certificate of an existing profile for this installation, instead of trusting a new one.
    let same = profiles.profiles.iter().find(|(_, profile)| profile.supernodes.contains(&address));
    let user = args.user.as_deref().map(|user| common::text::trim_value(user).to_owned());
    let repeats_sso = user.is_none() && !args.password_stdin && same.is_some_and(|(_, profile)| profile.single_sign_on);
    let user = match user.or_else(|| same.map(|(_, profile)| profile.user.clone())) {
        _ if args.sso || args.sso_flow.is_some() || repeats_sso => None,
        Some(user) => Some(user),
        None => Some(prompt_user_name(context).await?),
    };
    let name = args
        .name
        .clone()
        .or_else(|| context.options.profile.clone())
        .or_else(|| same.map(|(name, _)| name.clone()))
        .unwrap_or_else(|| host_of(&address));
    if !is_profile_name(&name) {
        return Err(Failure::usage(format!("'{name}' cannot be a profile's name: use letters, digits, - _ .")));
    }
    let ca_pem = trusted_ca(context, &args, &address, same.map(|(_, profile)| profile)).await?;
    let target = Target { supernodes: vec![address.clone()], ca_pem: ca_pem.clone(), profile: None };
    // Sends the token of an earlier login, as evidence that this client is not guessing passwords.
    let earlier = same.filter(|(_, profile)| Some(&profile.user) == user.as_ref() && profile.ca_pem == ca_pem);
    let client = context.connect(&target, earlier.and_then(|(_, profile)| profile.token.clone())).await?;
    let login = match &user {
        Some(user) => {
            context.log_in(&client, user, &secret::password(context, user, args.password_stdin).await?).await?
        }
        None => Box::pin(single_sign_on::log_in(context, &client, args.sso_flow)).await?,
    };
    let (single_sign_on, user) = (user.is_none(), user.unwrap_or_else(|| login.user.name.clone()));
    let supernodes = endpoints(&client, address);
    let expires = expiry(context.seams.clock.wall(), &login);
    let mut profile = Profile::new(supernodes, ca_pem, user.clone()).with_token(login.token.clone(), expires);
    profile.single_sign_on = single_sign_on;
    store.update(|all| {
        all.profiles.insert(name.clone(), profile);
        all.default = Some(name.clone());
    })?;
    if context.environment.get(ACCESS_KEY_ID).is_some() {
        context.console.warn(&format!("{ACCESS_KEY_ID} is set, so commands use that access key and not this login"));
    }
    if context.console.is_json() {
        return context.console.document(&serde_json::json!({
            "profile": name, "user": user, "token_expires_in_seconds": login.expires_in.as_secs(),
        }));
    }
    let home = client.connection().home().map(|home| format!(" with home cluster {home}")).unwrap_or_default();
    context.console.line(&format!("logged in as {user}{home}; profile '{name}' is the default now"))
}

/// The addresses to save in the profile after a login at `address`. The nodes of the home cluster come first, so that a
/// client makes its first contact at a supernode only if none of these nodes is running.
fn endpoints(client: &Client, address: String) -> Vec<String> {
    let mut endpoints = client.connection().home_nodes();
    endpoints.retain(|node| *node != address);
    endpoints.truncate(SPARE_HOME_NODES_MAX);
    if client.connection().home().is_some() {
        endpoints.insert(0, address.clone());
    }
    endpoints.extend(client.connection().supernodes());
    if !endpoints.contains(&address) {
        endpoints.push(address);
    }
    endpoints
}

/// Revokes the login and deletes the token. If the revocation fails, still deletes the token and returns an error.
pub(crate) async fn logout(context: &Context, _args: LogoutArgs) -> Result<(), Failure> {
    let store = context.environment.profiles()?;
    let profiles = store.load()?;
    let Some((name, profile)) = profiles.choose(context.options.profile.as_deref())? else {
        return Err(Failure::new(Exit::NotFound, ErrorCode::NoProfile, "no profile is in use"));
    };
    let ended = revoke_login(context, profile).await;
    store.update(|all| {
        if let Some(profile) = all.profiles.get_mut(name) {
            profile.token = None;
            profile.token_expires = None;
            profile.password = None;
        }
    })?;
    if let Err(mut failure) = ended {
        failure.exit = Exit::Partial;
        failure.message = format!(
            "deleted the token of profile '{name}', but the servers did not end the login: {}",
            failure.message
        );
        return Err(failure.hint("log in again and run `dbfs user logout`: it ends all your logins"));
    }
    if context.console.is_json() {
        return context.console.document(&serde_json::json!({ "profile": name, "logged_out": true }));
    }
    context.console.note(&format!("profile '{name}' is logged out"));
    Ok(())
}

/// Revokes the login of `profile` on the servers, which invalidates its token.
async fn revoke_login(context: &Context, profile: &Profile) -> Result<(), Failure> {
    let Some(token) = profile.token.clone() else {
        return Ok(());
    };
    let client = context.connect(&context.target(None)?, Some(token)).await?;
    match client.users().logout(None).await {
        // The login had already expired or been revoked.
        Err(error) if error.is_denied() => Ok(()),
        ended => Ok(ended.map(drop)?),
    }
}

/// Returns the CA certificate of the installation at `address`. An unknown certificate must be confirmed by its
/// fingerprint before any secret is sent.
async fn trusted_ca(context: &Context, args: &Args, address: &str, known: Option<&Profile>) -> Result<String, Failure> {
    let (ca_pem, is_trusted) = match (&context.options.ca, known) {
        (Some(file), _) => (read(file)?, true),
        (None, Some(profile)) => (profile.ca_pem.clone(), true),
        (None, None) => (first_contact::fetch_ca(&context.seams, address).await?, false),
    };
    let fingerprint = common::tls::fingerprint(&ca_pem)?;
    if let Some(expected) = &args.ca_fingerprint {
        let digits = |text: &str| -> String {
            text.chars().filter(char::is_ascii_hexdigit).collect::<String>().to_ascii_lowercase()
        };
        if digits(expected) == digits(&fingerprint) {
            return Ok(ca_pem);
        }
        return Err(Failure::new(
            Exit::Denied,
            ErrorCode::Fingerprint,
            format!("the CA of {address} has another fingerprint: {fingerprint}"),
        )
        .hint("do not continue until you know why: the connection may be intercepted"));
    }
    if is_trusted {
        return Ok(ca_pem);
    }
    context
        .console
        .note(&format!("{address} is not known yet. Its CA certificate has the fingerprint\n  {fingerprint}"));
    let ask = |console: &Console| {
        let otherwise = "compare the fingerprint with `dbfs cert fingerprint` on a server, and pass it with \
                         --ca-fingerprint";
        console.confirm_interactively("Trust this installation from now on?", otherwise)
    };
    context.run_prompt(ask).await?;
    Ok(ca_pem)
}

fn read(file: &Path) -> Result<String, Failure> {
    common::text::read(file).map_err(|error| Failure::local("cannot read", file, &error))
}

async fn prompt_user_name(context: &Context) -> Result<String, Failure> {
    if !context.console.can_ask() {
        return Err(Failure::usage("a login name is needed").hint("use --user or DBFS_USER"));
    }
    let answer = context.run_prompt(|console| console.ask("Login name: ")).await?;
    match answer.trim() {
        "" => Err(Failure::usage("a login name is needed")),
        name => Ok(name.to_owned()),
    }
}

/// Parses the `host:port` that a user typed. Accepts a URL, and a host without a port if it is unambiguous.
fn parse_address(url: &str) -> Result<String, Failure> {
    let rest = match url.split_once("://") {
        Some(("https" | "dbfs", rest)) => rest.trim_end_matches('/'),
        Some(_) => {
            let failure = Failure::usage(format!("'{url}' is not an address"));
            return Err(failure.hint("write host:port or https://host:port"));
        }
        None => url,
    };
    let error = match address::parse(rest) {
        Ok(_) => return Ok(rest.to_owned()),
        Err(error) => error,
    };
    // The parse error suggests a corrected address. If the suggestion only adds a port, use the default port.
    match error.instead.strip_suffix(":PORT") {
        Some(host) if host == rest || host.trim_matches(['[', ']']) == rest => {
            let whole = format!("{host}:{PORT_DEFAULT}");
            address::parse(&whole)?;
            Ok(whole)
        }
        _ => Err(error.into()),
    }
}

fn host_of(address: &str) -> String {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let plain: String = host.trim_matches(['[', ']']).replace(':', "-");
    if is_profile_name(&plain) { plain } else { "default".to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_parse_with_optional_scheme_and_port() {
        for (text, address) in [
            ("host:7001", "host:7001"),
            ("https://host:7001/", "host:7001"),
            ("host", "host:7001"),
            ("[::1]:9", "[::1]:9"),
            ("::1", "[::1]:7001"),
            ("[::1]", "[::1]:7001"),
        ] {
            assert_eq!(parse_address(text).unwrap(), address, "{text}");
        }
        for text in ["", "ftp://host", "host:port", "host:", "a/b", "user@host", ":1", "::1:47061", "::1:7001"] {
            assert!(parse_address(text).is_err(), "{text}");
        }
        assert_eq!(host_of("10.0.0.1:7000"), "10.0.0.1");
        assert_eq!(host_of("[::1]:7000"), "--1");
    }
}
