//! `dbfs cert`: creates the installation's CA, issues and renews the identities of its processes, and replaces the CA.

pub(crate) mod identity;
pub mod probe;
mod rotate;
mod stored;

use std::path::PathBuf;
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use cli::run_interruptible;
use common::tls::{Authority, CertificateContent, Role, fingerprint};
use common::units::Span;
use proto::error::ErrorCode;
use serde_json::json;

use crate::local::layout::installation_dir;
use crate::local::provision::create_private;
use crate::machine::local::LocalMachine;
use crate::text_file;
use identity::CaDirectory;

/// Manages the CA and the server certificates.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
`dbfs server` manages its certificates by itself. These commands are mainly for servers that you configure.

Keep ca.key secret: anyone who has it can impersonate any server of the installation. A server needs only its own \
directory with ca.pem, node.pem and node.key. It loads a new certificate within 5 s, without a restart.

Examples:
  dbfs cert init --ca-dir ca
  dbfs cert issue --ca-dir ca --supernode --host s1.example.org ids/s1
  dbfs cert issue --ca-dir ca --chunkserver alpha --host n1.example.org ids/n1
  dbfs cert issue --ca-dir ca --gateway --host files.example.org ids/g1
  dbfs cert renew --ca-dir ca --all --before 30d ids")]
pub struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Verb {
    /// Creates a CA: ca.pem and ca.key
    Init(CaDirectory),
    /// Issues an identity: ca.pem, node.pem and node.key
    Issue(IssueArgs),
    /// Renews the certificate of an identity, keeping its name, hosts, lifetime and key
    Renew(RenewArgs),
    Rotate(rotate::Args),
    /// Gives the CA and its key to the supernodes, so that `dbfs invite` can add machines
    Upload(CaDirectory),
    /// Saves the supernodes' CA and its key, for a rotation or a recovery
    Download(CaDirectory),
    /// Shows the fingerprint of a CA certificate, as `dbfs login` does
    Fingerprint {
        /// The CA certificate. Default: that of this machine's `dbfs server` or `dbfs up`
        #[arg(value_name = "FILE")]
        file: Option<PathBuf>,
    },
}

#[derive(Clone, Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("role").required(true).args(["supernode", "chunkserver", "gateway"]))]
struct IssueArgs {
    #[command(flatten)]
    ca: CaDirectory,
    /// Issue it for a supernode
    #[arg(long)]
    supernode: bool,
    /// Issue it for a chunkserver of this cluster
    #[arg(long, value_name = "CLUSTER")]
    chunkserver: Option<String>,
    /// Issue it for a gateway. With --host, the gateway can also serve HTTPS with this identity
    #[arg(long)]
    gateway: bool,
    /// An additional host name or address for the certificate (repeatable)
    #[arg(long, value_name = "HOST")]
    host: Vec<String>,
    /// Validity period, for example 365d. Default: until 2099
    #[arg(long, value_name = "TIME")]
    valid_for: Option<Span>,
    /// Output directory; an existing key is kept
    #[arg(value_name = "IDENTITY_DIR")]
    to: PathBuf,
}

#[derive(Clone, Debug, clap::Args)]
struct RenewArgs {
    #[command(flatten)]
    ca: CaDirectory,
    /// Renew every identity below IDENTITY_DIR
    #[arg(long, conflicts_with = "host")]
    all: bool,
    /// Renew only certificates that expire within this time, for example 30d
    #[arg(long, value_name = "TIME")]
    before: Option<Span>,
    /// New host names and addresses (repeatable). Default: unchanged
    #[arg(long, value_name = "HOST")]
    host: Vec<String>,
    /// New validity period, for example 365d. Default: unchanged
    #[arg(long, value_name = "TIME")]
    valid_for: Option<Span>,
    /// Also create a new key. The server registers it with its Raft group
    #[arg(long)]
    new_key: bool,
    /// Print what would be renewed
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// The identity directory, or with --all a directory that contains identities
    #[arg(value_name = "IDENTITY_DIR")]
    identity: PathBuf,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let console = &context.console;
    match args.verb {
        Verb::Init(ca) => {
            create_private(&ca.path)?;
            let certificate = ca.path.join("ca.pem");
            for path in [&certificate, &ca.path.join("ca.key")] {
                if path.exists() {
                    let message = format!("{} already exists and was not changed", path.display());
                    return Err(Failure::of(ErrorCode::Exists, message).hint("use another directory for a new CA"));
                }
            }
            identity::print_authority(context, &ca.path, &Authority::open_or_create(&ca.path)?)
        }
        Verb::Issue(IssueArgs { ca, chunkserver, gateway, host, valid_for, to, .. }) => {
            let role = if gateway { Role::Gateway } else { chunkserver.map_or(Role::Supernode, Role::Chunkserver) };
            let mut content = CertificateContent::new(role, &host);
            if let Some(lifetime) = valid_for {
                content = content.valid_for(lifetime.get(), context.seams.clock.wall());
            }
            identity::issue(&ca.path, &content, &to)?;
            let (directory, name) = (to.display().to_string(), content.role.server_name());
            console.answer(&json!({ "identity": directory, "name": name }), || format!("{directory}  {name}"))
        }
        Verb::Renew(args) => renew(context, &args),
        Verb::Rotate(args) => run_interruptible(context, Some(Duration::ZERO), rotate::run(context, args)).await,
        Verb::Upload(ca) => run_interruptible(context, Some(Duration::ZERO), stored::upload(context, &ca.path)).await,
        Verb::Download(ca) => {
            run_interruptible(context, Some(Duration::ZERO), stored::download(context, &ca.path)).await
        }
        Verb::Fingerprint { file } => {
            let file = file.map_or_else(|| find_own_ca(context), Ok)?;
            let pem = text_file::read(&file)?;
            let fingerprint = fingerprint(&pem)?;
            console.answer(&identity::ca_json(&file, &fingerprint), || fingerprint.clone())
        }
    }
}

/// Never uses a profile's CA, which is the one that the user wants to verify.
fn find_own_ca(context: &Context) -> Result<PathBuf, Failure> {
    let of_up = || Some(installation_dir(context, None).ok()?.ca().join("ca.pem")).filter(|file| file.exists());
    LocalMachine::find(context, None).map(|machine| machine.ca_file()).or_else(of_up).ok_or_else(|| {
        Failure::usage("cannot find a `dbfs server` or `dbfs up` of this user")
            .hint("run it on a server, with sudo for a service; or name the ca.pem in a server's identity_dir")
    })
}

fn renew(context: &Context, args: &RenewArgs) -> Result<(), Failure> {
    let authority = identity::open_authority(&args.ca.path)?;
    let now = context.seams.clock.wall();
    let directories = if args.all { identity::find_below(&args.identity)? } else { vec![args.identity.clone()] };
    // Everything is checked before anything is changed.
    let mut renewals = Vec::new();
    for directory in &directories {
        let earlier = identity::read(directory)?;
        let mut content = earlier.clone().renewed(now);
        if !args.host.is_empty() {
            content.hosts.clone_from(&args.host);
        }
        if let Some(lifetime) = args.valid_for {
            content = content.valid_for(lifetime.get(), now);
        }
        let left = earlier.valid_until.as_millis().saturating_sub(now.as_millis());
        let is_due = args.before.is_none_or(|before| left < before.as_millis());
        if is_due {
            identity::check_trust(&authority, directory)?;
        }
        renewals.push((directory, content, is_due));
    }
    let mut rows = Vec::new();
    for (directory, content, is_due) in &renewals {
        if *is_due && !args.dry_run {
            authority.issue_with(content, args.new_key, directory)?;
        }
        let (directory, name) = (directory.display().to_string(), content.role.server_name());
        rows.push(json!({ "identity": directory, "name": name, "renewed": is_due }));
    }
    let cells = |(directory, content, is_due): &(&PathBuf, CertificateContent, bool)| {
        let outcome = match (*is_due, args.dry_run) {
            (true, false) => "renewed",
            (true, true) => "would be renewed",
            (false, _) => "kept",
        };
        vec![directory.display().to_string(), content.role.server_name(), outcome.to_owned()]
    };
    let console = &context.console;
    if console.is_screen() && !console.is_json() {
        let mut table = vec![["IDENTITY", "NAME", "RESULT"].map(str::to_owned).to_vec()];
        table.extend(renewals.iter().map(cells));
        return console.table(&table, &[]);
    }
    console.answer(&json!({ "identities": rows, "dry_run": args.dry_run }), || {
        renewals.iter().map(|renewal| cells(renewal).join("  ")).collect::<Vec<_>>().join("\n")
    })
}
