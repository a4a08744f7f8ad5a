//! Finds this node's entry in `cluster`, so that all nodes can share one configuration.
//!
//! The entry supplies what the options leave out: the id, the address and the port. Nothing is guessed, and a
//! data directory keeps its id.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs as _, UdpSocket};

use holdfast_config::Config;
use holdfast_net::{Address, Port, bind};
use holdfast_raft::Listed;

use crate::raft_group::peer_options;
use crate::storage::identity::{Identity, IdentityError};

/// In each error that may pass, because an address or a name may yet appear.
pub(super) const NOT_FOUND: &str = "cannot find this node in `cluster`";
/// The default of `bind`.
const LOOPBACK: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::LOCALHOST),
    IpAddr::V6(Ipv6Addr::LOCALHOST),
];

/// Completes the configuration of a member. It may block, to look up names.
///
/// # Errors
/// The node has no id, or no address at which the others would reach it.
pub(super) fn complete(config: &mut Config) -> Result<(), String> {
    let list = peer_options::listed(config, config.node_id.unwrap_or_default());
    if list.is_empty() || config.once.export.is_some() {
        return Ok(());
    }
    let id = match config.node_id {
        Some(id) => Some(id),
        None => settle_id(config, &list)?,
    };
    // The validation reports a missing entry.
    let own = list.iter().find(|it| Some(it.id) == id);
    let Some(own) = own.filter(|_| !is_given(config, "bind")) else {
        return Ok(());
    };
    if let Some(words) = bind_words(own, &list)? {
        (config.set_derived("bind", &words)).map_err(|error| format!("bind: {error}"))?;
    }
    if !has_port(config) && !is_given(config, "announce-port") {
        let port = address(own).port.to_string();
        (config.set_derived("port", &port)).map_err(|error| format!("port: {error}"))?;
    }
    Ok(())
}

/// The id of a node without `node-id`. It becomes the configured one only if the node would find it again after
/// the loss of its directory.
fn settle_id(config: &mut Config, list: &[Listed]) -> Result<Option<u64>, String> {
    let found = find(config, list);
    let id = match Identity::load(&config.dir, None) {
        Ok(Some(stored)) => Some(stored.node_id),
        Ok(None) => Some(found.clone()?),
        Err(IdentityError::Damaged { .. }) if config.once.rejoin => Some(found.clone()?),
        // The start reports it.
        Err(_) => found.clone().ok(),
    };
    config.node_id = id.filter(|id| found == Ok(*id));
    Ok(id)
}

/// The id of the one entry at which this node would listen.
fn find(config: &Config, list: &[Listed]) -> Result<u64, String> {
    // The list names all nodes, including this one.
    if let [only] = list {
        return Ok(only.id);
    }
    let words = config.bind.iter().filter(|_| is_given(config, "bind"));
    let bound = words.filter_map(|it| bind::resolve(it.trim_start_matches('-'), 0).ok());
    let bound = Vec::from_iter(bound.map(|it| it.ip()));
    let is_bound = |ip: &IpAddr| {
        let covers = |it: &IpAddr| it == ip || it.is_unspecified() && it.is_ipv4() == ip.is_ipv4();
        !is_given(config, "bind") || bound.iter().any(covers)
    };
    let own = list.iter().filter(|entry| {
        has_own_port(config, entry) && ips(entry).iter().any(|it| is_bound(it) && is_local(it))
    });
    match &Vec::from_iter(own.map(|it| it.id))[..] {
        [only] => Ok(*only),
        [] => Err(format!(
            "{NOT_FOUND}: no entry has an address and a port at which it would listen; correct `cluster`, or set `node-id`"
        )),
        ids => Err(format!(
            "{NOT_FOUND}: the entries {ids:?} are all on this machine; set `node-id`, or the `bind` or `port` of one of them"
        )),
    }
}

fn has_own_port(config: &Config, entry: &Listed) -> bool {
    let own = [config.port, config.tls.port, config.announced.port];
    !has_port(config) || own.contains(&address(entry).port)
}

/// The value of `bind` for a node with this entry, unless the default serves.
fn bind_words(own: &Listed, list: &[Listed]) -> Result<Option<String>, String> {
    let (id, host) = (own.id, address(own).host);
    let mut local = ips(own);
    local.retain(is_local);
    if local.is_empty() {
        return Err(format!(
            "{NOT_FOUND}: {host}, the host of node {id}, is no address of this machine; correct `cluster`, or set `bind`"
        ));
    }
    let is_loopback = local.iter().all(IpAddr::is_loopback);
    // Debian gives a machine's own name the address 127.0.1.1.
    let is_elsewhere = |entry: &Listed| ips(entry).iter().any(|it| !it.is_loopback());
    if is_loopback && list.iter().any(is_elsewhere) {
        return Err(format!(
            "{NOT_FOUND}: {host}, the host of node {id}, is a loopback address here, which the other nodes cannot \
             reach; correct `cluster` or /etc/hosts, or set `bind`"
        ));
    }
    if local.iter().all(|it| LOOPBACK.contains(it)) {
        return Ok(None);
    }
    let mut words = Vec::from_iter(local.iter().map(IpAddr::to_string));
    // For local tools. Nodes at 127.0.0.2 and 127.0.0.3 must leave these to a node that is listed there.
    if !is_loopback {
        let unlisted = LOOPBACK.iter().filter(|it| !local.contains(it));
        words.extend(unlisted.map(|it| format!("-{it}")));
    }
    Ok(Some(words.join(" ")))
}

fn is_given(config: &Config, option: &str) -> bool {
    config.settings.given_text(option).is_some()
}

fn has_port(config: &Config) -> bool {
    is_given(config, "port") || config.tls.port != 0
}

fn address(entry: &Listed) -> Address {
    Address::parse(&entry.client_address, Port::Plain)
}

/// What the entry's host resolves to, if anything.
fn ips(entry: &Listed) -> Vec<IpAddr> {
    let found = (address(entry).host, 0).to_socket_addrs();
    let mut ips = Vec::from_iter(found.into_iter().flatten().map(|it| it.ip()));
    ips.sort_unstable();
    ips.dedup();
    ips
}

/// Only an address of this machine can be bound. The socket sends nothing.
fn is_local(ip: &IpAddr) -> bool {
    !ip.is_unspecified() && UdpSocket::bind((*ip, 0)).is_ok()
}
