//! The task that reloads the TLS certificates: on SIGHUP, and when `tls-auto-reload-interval` finds
//! that their files have changed. Unusable files leave the old certificates in use.

use std::time::{Duration, Instant};

use holdfast_net::tls::{FilesDigest, TlsError};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::{info, warn};

use super::inputs::Certificates;
use crate::node::core::Shared;
use crate::node::files;
use crate::platform::clock;

/// The unit of the interval, which CONFIG SET may change at any time.
const TICK: Duration = Duration::from_secs(1);

/// Set by `holdfast.service`: the file that gets the outcome of each SIGHUP, because a signal has no reply.
const REPORT_VARIABLE: &str = "HOLDFAST_RELOAD_REPORT";

/// Catches SIGHUP at once, so that closing a terminal does not stop the server, and returns the task.
pub(crate) fn start(shared: Shared) -> impl Future<Output = ()> {
    let hangups = signal(SignalKind::hangup());
    let hangups = hangups.inspect_err(|error| warn!(%error, "cannot handle SIGHUP"));
    run(shared, hangups.ok())
}

async fn run(shared: Shared, mut hangups: Option<Signal>) {
    let (mut checked_at, mut refused) = (Instant::now(), None);
    // A certificate that is not valid yet is tried at each tick: its renewal sends no second signal.
    let mut is_waiting = false;
    loop {
        let is_asked = tokio::select! {
            Some(()) = async { hangups.as_mut()?.recv().await } => true,
            () = clock::tick(TICK) => false,
        };
        let interval = shared.borrow().config.tls_reload_interval;
        if !is_asked && !is_waiting && (interval.is_zero() || checked_at.elapsed() < interval) {
            continue;
        }
        checked_at = Instant::now();
        let tls = shared.borrow().config.tls.clone();
        let Some(in_use) = tls.credentials.files_digest() else {
            if is_asked {
                report(&shared, None).await;
            }
            continue;
        };
        let found = files::run(&shared, move || FilesDigest::of(&tls.settings)).await;
        if found == in_use {
            (refused, is_waiting) = (None, false);
        }
        // The same unusable files are reported once.
        let is_new = is_asked || found != in_use && refused != Some(found);
        if is_new || is_waiting {
            let error = reload(&shared).await.err();
            is_waiting = error.as_ref().is_some_and(TlsError::is_early);
            refused = error.is_some().then_some(found);
            if let Some(error) = error.as_ref().filter(|_| is_new) {
                warn!(%error, "cannot reload the TLS certificates; keeping the old ones");
            }
            if is_asked {
                report(&shared, error).await;
            }
        }
    }
}

async fn reload(shared: &Shared) -> Result<(), TlsError> {
    let options = Certificates::of(&shared.borrow(), &shared.borrow().config);
    let (loaded, options) = files::run(shared, move || (options.load_renewed(), options)).await;
    let core = shared.borrow();
    // Otherwise CONFIG SET has loaded other files meanwhile.
    if let Some(context) = loaded?.filter(|_| options == Certificates::of(&core, &core.config)) {
        core.config.tls.credentials.replace(context);
        info!("reloaded the TLS certificates");
    }
    Ok(())
}

async fn report(shared: &Shared, error: Option<TlsError>) {
    let Some(path) = std::env::var_os(REPORT_VARIABLE) else {
        return;
    };
    let line = error.map_or_else(|| "ok\n".to_owned(), |it| format!("refused: {it}\n"));
    if let Err(error) = files::run(shared, move || std::fs::write(path, line)).await {
        warn!(%error, "cannot write the file that {REPORT_VARIABLE} names");
    }
}
