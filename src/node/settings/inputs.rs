//! What CONFIG SET reads from outside the process: certificates, and the addresses of host names.

use std::net::IpAddr;
use std::sync::Arc;

use holdfast_config::Config;
use holdfast_config::kind::Origin;
use holdfast_net::bind::{self, BindError};
use holdfast_net::tls::{Tls, TlsContext, TlsError};

use super::are_replicated;
use super::change::Pair;
use crate::node::core::Core;
use crate::node::files::inputs::{Input, Plan};
use crate::node::listeners;

/// Declares the inputs of a CONFIG SET.
pub(crate) fn declare(plan: &mut Plan<'_>, pairs: &[Pair<'_>]) {
    // The follower applies the node-local options of a forwarded command.
    if plan.session.is_forwarded() && are_replicated(plan.core) {
        return;
    }
    let now = plan.config.as_ref().unwrap_or(&plan.core.config);
    let mut changed = now.clone();
    let mut set = |[name, value]: &Pair<'_>| changed.set(name, &[value], Origin::Command).is_ok();
    if !pairs.iter().all(&mut set) {
        return;
    }
    let addresses = Addresses::of(&changed, now);
    let has_failed = first_tls_option(pairs).is_some()
        && matches!(
            plan.add(Certificates::of(plan.core, &changed)),
            Some(Err(_))
        )
        || addresses.is_some_and(|it| matches!(plan.add(it), Some(Err(_))));
    if !has_failed {
        plan.config = Some(changed);
    }
}

/// Naming any TLS option reloads the certificates, even with an unchanged value, because the files
/// may have changed.
pub(super) fn first_tls_option<'a>(pairs: &[Pair<'a>]) -> Option<&'a [u8]> {
    let mut names = pairs.iter().map(|[name, _]| *name);
    names.find(|name| name.to_ascii_lowercase().starts_with(b"tls-"))
}

/// The certificates and keys that a configuration names.
pub(super) struct Certificates {
    tls: Tls,
    has_peers: bool,
    /// The values of the TLS options.
    options: Vec<Box<[u8]>>,
}

impl Certificates {
    pub(super) fn of(core: &Core, config: &Config) -> Self {
        let options = config.settings.iter();
        let options = options.filter(|(option, _)| option.name.starts_with("tls-"));
        Self {
            tls: config.tls.clone(),
            has_peers: match core.group.raft().membership().nodes.len() {
                // It has not joined yet.
                0 => config.cluster.len() > 1,
                count => count > 1,
            },
            options: options.map(|(_, value)| value.text.clone()).collect(),
        }
    }

    /// Loads files that were replaced without a command. It may block.
    pub(super) fn load_renewed(&self) -> Result<Option<TlsContext>, TlsError> {
        self.checked(self.tls.load_renewed()?)
    }

    /// Without other members, `tls-replication` and `tls-cluster` are for REPLICAOF and MIGRATE.
    fn checked(&self, loaded: Option<TlsContext>) -> Result<Option<TlsContext>, TlsError> {
        if let Some(next) = loaded.as_ref().filter(|_| self.has_peers) {
            self.tls.credentials.check_replacement(next)?;
        }
        Ok(loaded)
    }
}

impl PartialEq for Certificates {
    fn eq(&self, other: &Self) -> bool {
        self.options == other.options
    }
}

impl std::fmt::Debug for Certificates {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.tls.fmt(formatter)
    }
}

impl Input for Certificates {
    type Value = Result<Option<Arc<TlsContext>>, Arc<TlsError>>;

    fn fetch(&self) -> Self::Value {
        let loaded = self.tls.load().and_then(|it| self.checked(it));
        Ok(loaded.map_err(Arc::new)?.map(Arc::new))
    }
}

/// The words of `bind`, with an address in place of each host name.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Addresses(Vec<String>);

impl Addresses {
    /// `None` unless the change opens a socket, and `bind` has a host name.
    pub(super) fn of(changed: &Config, now: &Config) -> Option<Self> {
        let has_name = changed.bind.iter().any(|it| host_name(it).is_some());
        (has_name && listeners::opens_sockets(changed, now)).then(|| Self(changed.bind.clone()))
    }
}

impl Input for Addresses {
    type Value = Result<Vec<String>, Arc<BindError>>;

    fn fetch(&self) -> Self::Value {
        let mut addresses = Vec::new();
        for word in &self.0 {
            let prefix = if word.starts_with('-') { "-" } else { "" };
            match host_name(word).map(|name| bind::resolve(name, 0)) {
                None => addresses.push(word.clone()),
                Some(Ok(found)) => addresses.push(format!("{prefix}{}", found.ip())),
                Some(Err(source)) if prefix.is_empty() => {
                    let address = word.clone();
                    return Err(Arc::new(BindError { address, source }));
                }
                Some(Err(_)) => {}
            }
        }
        Ok(addresses)
    }
}

fn host_name(word: &str) -> Option<&str> {
    let host = word.trim_prefix('-');
    (!host.contains([':', '*']) && host.parse::<IpAddr>().is_err()).then_some(host)
}
