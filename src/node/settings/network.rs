//! The part of a change of options that can fail: new certificates, and new listening sockets.

use std::sync::Arc;

use holdfast_config::Config;
use holdfast_engine::CommandError;
use holdfast_net::bind::BindError;
use holdfast_net::tls::TlsContext;
use tracing::warn;

use super::change::{Pair, refused};
use super::inputs::{Addresses, Certificates, first_tls_option};
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::files::inputs::{self, Input};

/// Makes new connections use the certificates and addresses of `changed`.
///
/// # Errors
/// The certificates cannot be loaded, or an address cannot be bound. Nothing has changed.
pub(super) fn switch(
    core: &mut Core,
    session: Option<&Session>,
    pairs: &[Pair<'_>],
    changed: &Config,
) -> Result<(), CommandError> {
    let loaded = reload_certificates(core, session, pairs, changed)?;
    rebind(core, session, changed)?;
    if let Some(loaded) = loaded {
        changed.tls.credentials.replace_shared(loaded);
    }
    Ok(())
}

/// The certificates for new connections, if a TLS option is named.
pub(super) fn reload_certificates(
    core: &Core,
    session: Option<&Session>,
    pairs: &[Pair<'_>],
    changed: &Config,
) -> Result<Option<Arc<TlsContext>>, CommandError> {
    let Some(name) = first_tls_option(pairs) else {
        return Ok(None);
    };
    value_of(core, session, &Certificates::of(core, changed)).map_err(|error| {
        warn!(%error, "cannot load the new TLS configuration; keeping the old one");
        refused(
            name,
            "Unable to update TLS configuration. Check server logs.",
        )
    })
}

/// Rebinds the client listeners if their addresses or ports have changed.
fn rebind(
    core: &mut Core,
    session: Option<&Session>,
    changed: &Config,
) -> Result<(), CommandError> {
    let addresses = addresses(core, session, changed)?;
    let Some(listening) = &mut core.listening else {
        return Ok(());
    };
    let result = listening.rebind(changed, &core.config, &addresses);
    result.map_err(|(option, error)| bind_failed(option, &error))
}

/// The addresses for new sockets.
pub(super) fn addresses(
    core: &Core,
    session: Option<&Session>,
    changed: &Config,
) -> Result<Vec<String>, CommandError> {
    match Addresses::of(changed, &core.config) {
        Some(names) => value_of(core, session, &names).map_err(|it| bind_failed("bind", &it)),
        None => Ok(changed.bind.clone()),
    }
}

pub(super) fn bind_failed(option: &str, BindError { address, source }: &BindError) -> CommandError {
    warn!(address, error = %source, "cannot listen on the new address; keeping the old one");
    let reason = match option {
        "bind" => "Failed to bind to specified addresses.",
        _ => "Unable to listen on this port. Check server logs.",
    };
    refused(option.as_bytes(), reason)
}

/// An undo has no session that could wait. It blocks, because no command may run before it is done.
fn value_of<I: Input>(core: &Core, session: Option<&Session>, input: &I) -> I::Value {
    session.map_or_else(|| input.fetch(), |it| inputs::value(core, it, input))
}
