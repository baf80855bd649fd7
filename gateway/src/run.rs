//! Starts and stops a gateway.

use std::sync::Arc;

use client::gateway::GatewayLink;
use common::shutdown::Shutdown;
use common::tls::{ALPN_CONTROL, Identity, Reloadable};
use futures::future::{BoxFuture, OptionFuture};
use parking_lot::{Mutex, RwLock};
use quick_cache::sync::Cache;
use server::certificate::PublicCertificate;
use server::metrics::{CertificateState, MetricTable, register_certificate};
use server::seams::Seams;

use crate::anonymous_state::Anonymous;
use crate::config::Config;
use crate::error::{Cause, Error};
use crate::listener::{Port, Protocol};
use crate::memory::Budget;
use crate::metrics::Metrics;
use crate::state::{Gateway, Shared};
use crate::{access_log, drain, heartbeat, listener};

const KEY_TOKENS_MAX: usize = 4096;

/// Runs a gateway until `seams.shutdown` triggers.
pub fn run(config: Config, seams: Seams) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(run_process(config, seams))
}

async fn run_process(config: Config, seams: Seams) -> Result<(), Error> {
    config.validate()?;
    let identity = Identity::load(&config.identity_dir).map_err(|error| Error::Identity(error.into()))?;
    let link = link(&config, &seams, &identity).map_err(Error::Identity)?;
    let load = || PublicCertificate::load(&config.identity_dir, &config.tls.certificate_file, &config.tls.key_file);
    let certificate = config.tls.enabled.then(load).transpose();
    let certificate = certificate.map_err(|error| Error::Certificate(error.into()))?;
    let metrics = Metrics::create(&[])?;
    let expiry = Arc::new(Mutex::new(CertificateState { expires: identity.expires(), failures: 0 }));
    metrics.register(&seams.metrics)?;
    register_certificate(&seams.metrics, Arc::clone(&expiry))?;

    let web = Port::bind(Protocol::Web, &config.listen, &seams).await?;
    let s3 = match config.s3.listen.as_str() {
        "" => None,
        address => Some(Port::bind(Protocol::S3, address, &seams).await?),
    };
    let (address, port, machine) = (web.address(), web.number(), sysinfo::System::host_name().unwrap_or_default());
    let name = if config.name.is_empty() { format!("{machine}:{port}") } else { config.name.clone() };
    let gateway = Arc::new(Shared {
        closing: Shutdown::new(),
        last_request: Mutex::default(),
        url: config.url(&machine, &port),
        s3_url: s3.as_ref().map(|port| config.s3_url(&machine, &port.number())),
        proxies: config.proxies()?,
        link: RwLock::new(link),
        connectivity: Default::default(),
        memory: Budget::new(config.limits.memory_bytes_max.get(), seams.clock.clone(), &metrics),
        thumbnails: Default::default(),
        change_streams: Default::default(),
        anonymous: Anonymous::new(&config.limits, seams.clock.clone(), &metrics),
        appends: Cache::new(config.limits.connections_max as usize),
        s3_hints: crate::s3::Hints::default(),
        key_tokens: Cache::new(KEY_TOKENS_MAX),
        access_log: access_log::start(&config.access_log, &metrics).map_err(Error::AccessLog)?,
        metrics,
        config,
        seams,
    });
    tracing::info!(name, address, url = gateway.url, s3_url = gateway.s3_url, "gateway started");
    let tls = certificate.as_ref().map(PublicCertificate::config);
    let reloading = async {
        if let Some(certificate) = certificate {
            certificate.follow(&gateway.seams.clock, &gateway.seams.metrics, || expiry.lock().failures += 1).await;
        }
    };
    let shutdown = &gateway.seams.shutdown;
    tokio::join!(
        listener::serve(&gateway, web, tls.clone()),
        OptionFuture::from(s3.map(|port| listener::serve(&gateway, port, tls.clone()))),
        drain::close_after_delay(&gateway),
        Box::pin(heartbeat::run(&gateway, name)),
        shutdown.guard(reloading),
        shutdown.guard(reconnect_on_identity_change(&gateway, &identity, &expiry)),
    );
    drain::wait_for_cleanup(&gateway).await;
    if let Some(log) = &gateway.access_log {
        log.flush(&gateway.seams.clock).await;
    }
    Ok(())
}

fn link(config: &Config, seams: &Seams, identity: &Identity) -> Result<GatewayLink, Cause> {
    let certificate = common::tls::certificate_in(&config.identity_dir)?;
    if !common::tls::peer_has_role(Some(&[certificate]), &common::tls::Role::Gateway) {
        return Err("the certificate was not issued for a gateway".into());
    }
    let mut settings = client::Settings::new(config.supernodes.clone(), String::new());
    let Seams { clock, random, network, .. } = seams.clone();
    settings.seams = client::Seams { clock, random, network };
    settings.agent = concat!("dbfs-gateway/", env!("CARGO_PKG_VERSION")).to_owned();
    settings.limits.stream_chunks_held_max = 1;
    settings.site.clone_from(&config.site);
    Ok(GatewayLink::new(settings, Reloadable::new(identity.client_config(ALPN_CONTROL)?), &config.host)?)
}

/// Replaces the connection to the supernodes when the TLS identity changes. Later requests use the new connection, and
/// running transfers keep the old one.
async fn reconnect_on_identity_change(gateway: &Gateway, in_use: &Identity, state: &Mutex<CertificateState>) {
    let Shared { config, seams, .. } = &**gateway;
    let replace = |identity: Identity| async move {
        *gateway.link.write() = link(config, seams, &identity)?;
        state.lock().expires = identity.expires();
        Ok(())
    };
    let failed = || state.lock().failures += 1;
    common::reload::follow_identity(&config.identity_dir, in_use, &seams.reload, &seams.clock, replace, failed).await;
}
