//! `dbfs debug bundle`: collects diagnostics for a bug report, with secrets redacted.

mod archive;
mod redact;

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;

use cli::context::Context;
use cli::options::{ACCESS_KEY_ID, SECRET_ACCESS_KEY};
use cli::output::failure::Failure;
use cli::output::human;
use common::error::chain;
use common::units::ByteCount;
use install::local::layout::{Plan, installation_dir};
use role::config::{self, Config};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::doctor;
use archive::{Archive, Contents, IncludedFile, MissingFile};
use redact::Redactor;

/// How long a process may take to answer with its metrics.
const METRICS_WAIT_MAX: Duration = Duration::from_secs(10);
/// How much of the end of each log is included.
const LOG_BYTES_MAX: u64 = 1 << 20;

/// Collects diagnostics for a bug report.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Command {
    Bundle(BundleArgs),
}

/// Writes version, status, findings, configuration, metrics and logs to one file, without secrets.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
By default, configurations, metrics and logs come from the local installation of `dbfs up`. For any other server, \
run the command on its machine and pass its files:

  dbfs debug bundle --config /etc/dbfs/s1.yaml --log s1.log

Passwords, keys, tokens and tickets are redacted. So are user names and file names, unless you pass --names. Node \
names, addresses and directories are kept, so review the bundle before you publish it.")]
struct BundleArgs {
    /// The file to write; it must not exist. Default: dbfs-bundle-TIME.tar.gz
    #[arg(value_name = "FILE.tar.gz")]
    file: Option<PathBuf>,
    /// Keep the names of users and files
    #[arg(long)]
    names: bool,
    /// The configuration file of a server on this machine (repeatable)
    #[arg(long, value_name = "FILE")]
    config: Vec<PathBuf>,
    /// A log file (repeatable)
    #[arg(long, value_name = "FILE")]
    log: Vec<PathBuf>,
    /// The directory of the local installation. Default: $XDG_DATA_HOME/dbfs/local
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

/// A local file and its name in the archive.
struct NamedFile {
    name: String,
    path: PathBuf,
}

/// The local files to include.
struct Files {
    configs: Vec<NamedFile>,
    logs: Vec<NamedFile>,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let Command::Bundle(args) = args.command;
    let now = context.seams.clock.wall();
    let file = args.file.clone().unwrap_or_else(|| {
        let time: String = human::date(now).chars().filter(char::is_ascii_digit).collect();
        format!("dbfs-bundle-{time}.tar.gz").into()
    });
    let files = find_local_files(context, &args)?;
    let archive = Archive::create(&file, now)?;
    let contents = match add_diagnostics(context, archive, &files, args.names).await {
        Ok(contents) => contents,
        Err(failure) => {
            // An incomplete archive is useless, so remove it.
            let _ = std::fs::remove_file(&file);
            return Err(failure);
        }
    };
    let path = file.display().to_string();
    context.console.answer(&json!({ "file": path, "contents": contents }), || {
        let included = contents.included.iter();
        let included =
            included.map(|IncludedFile { name, bytes }| format!("  {name}  {}", ByteCount::new(*bytes as u64)));
        let missing = contents.missing.iter();
        let missing = missing.map(|MissingFile { name, reason }| format!("  {name}  missing: {reason}"));
        std::iter::once(path.clone()).chain(included).chain(missing).collect::<Vec<_>>().join("\n")
    })
}

async fn add_diagnostics(
    context: &Context,
    mut archive: Archive,
    files: &Files,
    names: bool,
) -> Result<Contents, Failure> {
    let configs: Vec<Result<Config, Failure>> =
        files.configs.iter().map(|file| config::load(&file.path, &context.environment, &[])).collect();
    let mut redactor = Redactor { keeps_names: names, ..Redactor::default() };
    collect_secrets(context, &mut redactor, configs.iter().flatten());
    archive.add("version.json", Ok(version()))?;
    add_installation(context, &mut archive, &mut redactor).await?;
    for (NamedFile { name, path }, config) in files.configs.iter().zip(&configs) {
        let text = read(path).map(|text| redactor.redact(&text));
        archive.add(&format!("config/{name}.yaml"), text)?;
        let metrics = match config {
            Ok(config) => metrics(context, &config.metrics).await.map(|text| redactor.redact(&text)),
            Err(failure) => Err(redactor.redact(&failure.message).trim_end().to_owned()),
        };
        archive.add(&format!("metrics/{name}.txt"), metrics)?;
    }
    for NamedFile { name, path } in &files.logs {
        let text = read_tail(path).map(|text| redactor.redact_log(&text)).map_err(|error| error.to_string());
        archive.add(&format!("logs/{name}"), text)?;
    }
    let missing: String =
        archive.contents.missing.iter().map(|MissingFile { name, reason }| format!("{name}: {reason}\n")).collect();
    archive.add("missing.txt", Ok(missing))?;
    archive.finish()
}

/// The configurations and logs given as arguments, or else those of the local installation.
fn find_local_files(context: &Context, args: &BundleArgs) -> Result<Files, Failure> {
    let named = |path: &PathBuf, name: Option<&OsStr>| NamedFile {
        name: name.unwrap_or(path.as_os_str()).to_string_lossy().into_owned(),
        path: path.clone(),
    };
    let mut configs: Vec<NamedFile> = args.config.iter().map(|path| named(path, path.file_stem())).collect();
    let mut logs: Vec<NamedFile> = args.log.iter().map(|path| named(path, path.file_name())).collect();
    if configs.is_empty() && logs.is_empty() {
        let home = installation_dir(context, args.data.clone())?;
        for (process, ..) in home.plan()?.iter().flat_map(Plan::processes) {
            configs.push(NamedFile { name: process.name.clone(), path: home.config(&process.name) });
            logs.push(NamedFile { name: format!("{}.log", process.name), path: home.log(&process.name) });
        }
    }
    Ok(Files { configs, logs })
}

/// Adds the secrets from the profiles, the environment and `configs` to `redactor`. Also adds the directories listed in
/// `configs`.
fn collect_secrets<'a>(context: &Context, redactor: &mut Redactor, configs: impl Iterator<Item = &'a Config>) {
    // Profiles that cannot be read contribute no secrets.
    let profiles = context.environment.profiles().and_then(|store| Ok(store.load()?)).unwrap_or_default();
    let profiles = profiles.profiles.into_values().flat_map(|profile| [profile.token, profile.password]);
    let variables = ["DBFS_PASSWORD", "DBFS_NEW_PASSWORD", "DBFS_TOKEN", ACCESS_KEY_ID, SECRET_ACCESS_KEY];
    let variables = variables.into_iter().map(|name| context.environment.value(name).map(str::to_owned));
    redactor.secrets.extend(profiles.chain(variables).flatten());
    for Config { metrics, supernode, chunkserver, gateway, .. } in configs {
        redactor.secrets.extend([metrics.token.clone(), supernode.admin.secret_access_key.clone()]);
        redactor.secrets.extend([supernode.sso.client_secret.clone()]);
        for file in [&supernode.admin.password_file, &supernode.sso.client_secret_file] {
            redactor.secrets.extend(read(file).unwrap_or_default().lines().next().map(str::to_owned));
        }
        let disks = chunkserver.store.directories.iter().map(|disk| &disk.path);
        let directories = [
            &supernode.data_dir,
            &supernode.identity_dir,
            &chunkserver.data_dir,
            &chunkserver.identity_dir,
            &gateway.identity_dir,
        ];
        let all = directories.into_iter().chain(disks).filter(|path| path.is_absolute());
        redactor.directories.extend(all.map(|path| path.display().to_string()));
    }
}

fn version() -> String {
    let system = rustix::system::uname();
    let text = |part: &std::ffi::CStr| part.to_string_lossy().into_owned();
    let version = json!({
        "version": env!("CARGO_PKG_VERSION"),
        "protocol": proto::PROTOCOL_VERSION,
        "system": text(system.sysname()),
        "release": text(system.release()),
        "machine": text(system.machine()),
    });
    format!("{version:#}\n")
}

/// Adds the installation's status and the doctor's findings, as far as this user may see them.
async fn add_installation(context: &Context, archive: &mut Archive, redactor: &mut Redactor) -> Result<(), Failure> {
    let status = async {
        let client = context.connection_without_quorum().await?.client;
        // If the users cannot be listed, fewer names can be redacted.
        let users = client.users().list().await.into_iter().flatten().map(|user| user.name);
        // Do not redact "admin", the usual first administrator, because it is also a configuration key.
        redactor.users.extend(users.filter(|user| user != "admin"));
        redactor.users.extend(client.stores().list().await.into_iter().flatten().map(|store| store.name));
        let report = client.monitoring().report().await?;
        let (health, problems) = report.assess();
        // The rest of the report has names and URLs that the redactor does not know.
        let installation = json!({
            "names": report.names, "clusters": report.clusters, "files": report.files,
            "logical_bytes": report.size.get(), "uploads_open": report.uploads_open,
            "buckets_with_one_copy": report.buckets_with_one_copy, "requests_queued": report.requests_queued,
        });
        Ok::<_, Failure>(json!({ "health": health, "problems": problems, "installation": installation }))
    };
    let status = status.await;
    let findings = doctor::check(context, None).await.map(|findings| json!(findings));
    for (name, answer) in [("status.json", status), ("doctor.json", findings)] {
        let text = answer.map(|value| redactor.redact(&format!("{value:#}")));
        archive.add(name, text.map_err(|failure| redactor.redact(&failure.message).trim_end().to_owned()))?;
    }
    Ok(())
}

fn read(path: &Path) -> Result<String, String> {
    common::text::read(path).map_err(|error| error.to_string())
}

/// The last [`LOG_BYTES_MAX`] bytes of a log.
fn read_tail(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let begin = file.metadata()?.len().saturating_sub(LOG_BYTES_MAX);
    file.seek(SeekFrom::Start(begin))?;
    let mut end = Vec::new();
    file.take(LOG_BYTES_MAX).read_to_end(&mut end)?;
    let text = String::from_utf8_lossy(&end);
    // Drop the partial first line: it may start in the middle of a secret.
    let whole = if begin == 0 { &text } else { text.split_once('\n').map_or("", |(_, whole)| whole) };
    Ok(whole.to_owned())
}

/// Fetches the metrics of a process.
async fn metrics(context: &Context, config: &server::probes::Config) -> Result<String, String> {
    let (address, token) = (&config.listen, &config.token);
    if address.is_empty() {
        return Err("metrics.listen is not set".to_owned());
    }
    let asking = async {
        let mut stream = context.seams.network.connect(address).await?;
        let request = format!(
            "GET /metrics HTTP/1.1\r\nHost: {address}\r\nAuthorization: Bearer {token}\r\nConnection: close\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).await?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await?;
        Ok::<_, io::Error>(String::from_utf8_lossy(&answer).into_owned())
    };
    let answer = context.seams.clock.timeout(METRICS_WAIT_MAX, asking).await;
    let answer = answer.ok_or("no answer")?.map_err(|error| chain(&error))?;
    match answer.split_once("\r\n\r\n") {
        Some((head, body)) if head.contains(" 200 ") => Ok(body.to_owned()),
        _ => Err(answer.lines().next().unwrap_or("no answer").to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use cli::options::{Environment, Options};
    use cli::output::console::Console;
    use client::profile::Profile;
    use common::shutdown::Shutdown;
    use flate2::read::GzDecoder;

    use super::*;

    /// The name and text of every file in a bundle.
    fn unpack(file: &Path) -> String {
        let mut text = String::new();
        let mut archive = tar::Archive::new(GzDecoder::new(File::open(file).unwrap()));
        for entry in archive.entries().unwrap() {
            let mut entry = entry.unwrap();
            text.push_str(&format!("\n== {}\n", entry.path().unwrap().display()));
            entry.read_to_string(&mut text).unwrap();
        }
        text
    }

    #[tokio::test]
    async fn no_secret_gets_into_the_file() {
        let home = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = home.path().join(name);
            std::fs::write(&path, text).unwrap();
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
            path
        };
        let password = write("admin.password", "SEEDED first\n");
        let config = format!(
            "metrics: {{token: SEEDED-metrics}}\nsupernode:\n  name: s1\n  admin: {{user: lovelace, password_file: {}}}\n",
            password.display()
        );
        let log = "started name=s1\nread SEEDED first, SEEDED-login, SEEDED-profile and SEEDED-metrics\n\
                   -----BEGIN PRIVATE KEY-----\nSEEDED\n-----END PRIVATE KEY-----\nuser=lovelace ticket=SEEDED\nno /lovelace/file\n";
        let environment = Environment::of([("HOME", home.path().to_str().unwrap())]);
        let mut profile = Profile::new(vec!["127.0.0.1:1".to_owned()], String::new(), String::new());
        (profile.token, profile.password) = (Some("SEEDED-login".to_owned()), Some("SEEDED-profile".to_owned()));
        let store = environment.profiles().unwrap();
        store.update(|all| drop(all.profiles.insert("lab".to_owned(), profile))).unwrap();
        let mut context = Context::of_process(Options::default(), environment, Shutdown::new());
        context.console = Console::to_writers(&context.options, Box::new(io::sink()), Box::new(io::sink()));
        let file = home.path().join("bundle.tar.gz");
        let bundle = |names| BundleArgs {
            file: Some(file.clone()),
            names,
            config: vec![write("s1.yaml", &config)],
            log: vec![write("s1.log", log)],
            data: None,
        };
        run(&context, Args { command: Command::Bundle(bundle(false)) }).await.unwrap();
        let text = unpack(&file);
        assert!(!text.contains("SEEDED") && !text.contains("lovelace"), "{text}");
        for part in ["config/s1.yaml", "logs/s1.log", "started name=s1", "status.json: ", "metrics/s1.txt: "] {
            assert!(text.contains(part), "{part} in {text}");
        }
        let again = run(&context, Args { command: Command::Bundle(bundle(true)) }).await.unwrap_err();
        assert_eq!(again.code, "E_LOCAL_FILE", "an existing file must not be overwritten");
        std::fs::remove_file(&file).unwrap();
        run(&context, Args { command: Command::Bundle(bundle(true)) }).await.unwrap();
        let text = unpack(&file);
        assert!(!text.contains("SEEDED") && text.contains("no /lovelace/file"), "{text}");
    }
}
