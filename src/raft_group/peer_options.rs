//! Turns the cluster options into Raft's peer options, and judges the health of peers.

use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener;
use std::path::Path;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use holdfast_config::Config;
use holdfast_config::nodes::{PEER_PORT_OFFSET, parse_list, read_port};
use holdfast_engine::commands::CommandTable;
use holdfast_engine::replay::check_entry;
use holdfast_net::bind::{BindError, listen_on_all, resolve};
use holdfast_net::tls::{HandshakeThread, TlsAccept, TlsDial};
use holdfast_net::{Address, Port, ResolvingDial};
use holdfast_raft::{
    Accept, Belonging, ClusterId, Dial, FormatLevels, Founding, InitialImport, Listed, Node,
    PeerClocks, PeerOptions, PeerStatus, Raft, Status, TcpAccept, TcpDial,
};
use tracing::warn;

use crate::platform::clock::wall_ms;
use crate::storage::identity::Identity;
use crate::storage::snapshot;

/// How a node accepts connections from peers, and opens its own.
pub(crate) type Transport = (Arc<dyn Accept>, Arc<dyn Dial>);

/// What earlier processes have found out about copies and forced starts: the notes of two markers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Findings {
    pub(crate) copy: Option<String>,
    pub(crate) forced_out: Option<String>,
}

/// The error for a client password in a cluster that [`is_open_to_peers`].
pub(crate) const OPEN_TO_PEERS: &str = "clients need a password, but the peer port is unauthenticated: set the same `cluster-secret` on all nodes";

const NEEDS_SECRET: &str = "the peer port is open beyond loopback, so it needs the same `cluster-secret` on all nodes; \
    if the cluster already runs without one, also set `cluster-secret-optional yes` until every node has it \
    (docs/runbooks/rotate-secret.md#set-the-first-secret)";

/// Whether the peer port is unauthenticated, so that anyone who reaches it can act as any user.
pub(crate) fn is_open_to_peers(config: &Config) -> bool {
    !config.cluster.is_empty() && accepts_no_secret(config) && !config.tls.is_between_nodes()
}

/// Whether `requirepass` also opens the peer port.
pub(crate) fn is_secret_a_password(config: &Config) -> bool {
    let secret = config.cluster_secret.as_bytes();
    !secret.is_empty() && config.passwords.iter().any(|it| **it == *secret)
}

fn accepts_no_secret(config: &Config) -> bool {
    config.cluster_secret.is_empty() || config.is_secret_optional()
}

/// Whether the configuration may require a password from clients.
fn has_password(config: &Config) -> bool {
    !config.passwords.is_empty() || config.acl.file.is_some() || !config.acl.user_lines.is_empty()
}

/// The port on which this node listens for peers.
fn peer_port(config: &Config, own: &Listed) -> Option<u16> {
    if config.peer_port > 0 {
        return Some(config.peer_port);
    }
    listed_peer_port(own)
}

/// The port on which node `id` would listen for peers.
///
/// # Errors
/// The options determine none.
pub(crate) fn peer_port_of(config: &Config, id: u64) -> Result<u16, String> {
    let port = peer_port(config, &own_entry(config, id)?);
    port.ok_or_else(|| "this node's peer port is unknown; set `peer-port`".to_owned())
}

fn own_entry(config: &Config, id: u64) -> Result<Listed, String> {
    let list = parse_members(config, peer_port_offset(config, id))?;
    let own = list.into_iter().find(|listed| listed.id == id);
    own.ok_or_else(|| {
        format!("`cluster` must list all nodes, but has no entry for this one (node {id})")
    })
}

/// The Raft membership. The addresses of a sole member come from `cluster`: Raft learns addresses
/// from handshakes between members, so it may have none for it, or old ones.
pub(crate) fn addressed_members(config: &Config, raft: &Raft) -> BTreeMap<u64, Node> {
    let mut nodes = raft.membership().nodes;
    if nodes.len() == 1
        && let Some(own) = nodes.get_mut(&raft.id())
        && let Ok(listed) = own_entry(config, raft.id())
    {
        own.client_address = announced(config, &listed.client_address);
        own.address = listed.peer_address;
    }
    nodes
}

/// The entries of `cluster`, as node `own_id` reads them.
pub(crate) fn listed(config: &Config, own_id: u64) -> Vec<Listed> {
    parse_members(config, peer_port_offset(config, own_id)).unwrap_or_default()
}

fn listed_peer_port(listed: &Listed) -> Option<u16> {
    read_port(listed.peer_address.rsplit(':').next()?)
}

fn parse_members(config: &Config, offset: i32) -> Result<Vec<Listed>, String> {
    let text = config.settings.text("cluster").unwrap_or_default();
    parse_list(&String::from_utf8_lossy(text), offset)
}

/// The offset from a client port to its default peer port. If the entry of node `id` in `cluster`
/// names no peer port, that node's `peer-port` sets the offset for all entries.
pub(crate) fn peer_port_offset(config: &Config, id: u64) -> i32 {
    let own_port_with = |offset| {
        listed_peer_port(
            parse_members(config, offset)
                .ok()?
                .iter()
                .find(|listed| listed.id == id)?,
        )
    };
    let is_named = own_port_with(0) == own_port_with(-1);
    match own_port_with(0) {
        Some(port) if config.peer_port > 0 && !is_named => {
            i32::from(config.peer_port) - i32::from(port)
        }
        _ => PEER_PORT_OFFSET,
    }
}

/// Opens the peer port and returns Raft's peer options, or `None` if `cluster` is not set.
///
/// # Errors
/// The options contradict each other, or the peer port is in use.
pub(crate) fn peers(
    config: &Config,
    identity: &Identity,
    findings: &Findings,
    format_levels: &FormatLevels,
    initial_import: &InitialImport,
    open_port: impl FnOnce(&Config, u16) -> Result<Transport, String>,
) -> Result<Option<PeerOptions>, String> {
    if config.cluster.is_empty() {
        return Ok(None);
    }
    let mut list = parse_members(config, peer_port_offset(config, identity.node_id))?;
    let port = peer_port_of(config, identity.node_id)?;
    let (accept, dial) = open_port(config, port)?;
    if let Some(own) = list.iter_mut().find(|listed| listed.id == identity.node_id) {
        own.client_address = announced(config, &own.client_address);
    }
    let mut belonging = cluster_identity(&config.dir, identity)
        .with_member(identity.node_id, identity.log_id)
        .with_copy_note(findings.copy.as_deref())
        .with_forced_out_note(findings.forced_out.as_deref())
        .with_format_levels(format_levels.clone())
        .with_initial_import(initial_import.clone())
        .with_previous_secret(config.previous_cluster_secret().map(String::into_bytes));
    if is_applicant(config) {
        belonging = belonging.awaiting_repair();
    }
    if identity.former_cluster_id.is_some() {
        belonging = belonging.after_forced_start();
    }
    if config.once.export.is_some() {
        belonging = belonging.exporting();
    }
    Ok(Some(PeerOptions {
        list,
        founding: match (config.once.rejoin, config.once.init) {
            (true, _) => Founding::Refuses,
            (false, false) => Founding::Consents,
            (false, true) => Founding::Asks,
        },
        secret: config.cluster_secret.clone().into_bytes(),
        belonging: Arc::new(belonging),
        accept: Some(accept),
        dial,
        seed: identity.hash_seed,
        dir: config.dir.clone(),
        check_payload,
        snapshots: snapshot::TRANSFER_FILES,
        volumes: crate::storage::volumes::files::TRANSFER_FILES,
        transfer_bytes_per_second: config.laggards.transfer_rate_bytes_max,
        clocks: PeerClocks::new(wall_ms),
    }))
}

/// Whether this node asks for its own repair. It must know its id without its directory.
pub(crate) fn is_applicant(config: &Config) -> bool {
    config.repairs_itself() && config.cluster.len() > 1 && config.node_id.is_some()
}

/// Validates the options of a member. Its id is `None` if the data directory has it and is unreadable.
///
/// # Errors
/// The options contradict each other.
pub(crate) fn check(config: &Config, id: Option<u64>) -> Result<(), String> {
    if let Some(id) = id {
        peer_port_of(config, id)?;
        warn_of_wrong_port(config, id);
    }
    check_secrets(config)
}

/// Refuses secrets that protect less than they seem to, and warns while a rotation is unfinished.
fn check_secrets(config: &Config) -> Result<(), String> {
    if config.cluster_secret.is_empty() && !config.bind.iter().all(|it| is_loopback(it)) {
        return Err(NEEDS_SECRET.to_owned());
    }
    let is_open = is_open_to_peers(config) && has_password(config);
    let Some(previous) = config.previous_cluster_secret() else {
        return if is_open {
            Err(OPEN_TO_PEERS.to_owned())
        } else {
            Ok(())
        };
    };
    let (option, accepted) = match previous.is_empty() {
        true => (
            "cluster-secret-optional",
            "nodes without a secret, so self-repair is off",
        ),
        false => ("cluster-secret-previous", "the previous secret"),
    };
    if config.cluster_secret.is_empty() {
        return Err(format!("`{option}` requires a `cluster-secret`"));
    }
    if is_open {
        return Err(format!("{OPEN_TO_PEERS}, and remove `{option}`"));
    }
    if previous == config.cluster_secret {
        warn!(
            "`cluster-secret` equals `cluster-secret-previous`, so nothing is rotated and the old secret stays \
             valid; remove any old `cluster-secret` from the file, the environment and the command line"
        );
        return Ok(());
    }
    warn!(
        "this node still accepts {accepted}; remove `{option}` once all nodes have the new `cluster-secret`"
    );
    Ok(())
}

/// Whether a word of `bind` is known to be out of other machines' reach.
fn is_loopback(word: &str) -> bool {
    let address = resolve(word.trim_start_matches('-'), 0);
    address.is_ok_and(|it| it.ip().to_canonical().is_loopback())
}

/// Listens for peers, over TCP or TLS.
///
/// # Errors
/// The port is in use.
pub(crate) fn open_peer_port(config: &Config, port: u16) -> Result<Transport, String> {
    let sockets = TcpAccept(listen(config, port)?);
    if config.tls.is_between_nodes() {
        // Separate threads, so that a new leader can dial its followers while they all connect to
        // it to forward their clients.
        let start = || {
            HandshakeThread::start()
                .map_err(|error| format!("cannot start a thread for TLS: {error}"))
        };
        let accept = TlsAccept {
            sockets: Arc::new(sockets),
            credentials: config.tls.credentials.clone(),
            handshakes: start()?,
        };
        let dial = TlsDial {
            credentials: config.tls.credentials.clone(),
            handshakes: start()?,
        };
        Ok((Arc::new(accept), Arc::new(ResolvingDial::new(dial))))
    } else {
        Ok((Arc::new(sockets), Arc::new(ResolvingDial::new(TcpDial))))
    }
}

/// Validates a leader's entry before it is appended to this node's log; see [`check_entry`]. Runs
/// on the Raft thread.
///
/// # Errors
/// The entry could not be replayed.
fn check_payload(payload: &Bytes) -> io::Result<()> {
    static TABLE: LazyLock<CommandTable> = LazyLock::new(CommandTable::default);
    check_entry(&TABLE, payload).map_err(io::Error::other)
}

/// Warns if clients that ask for this member's address would get a port that does not serve them.
pub(crate) fn warn_of_wrong_port(config: &Config, id: u64) {
    let Ok(own) = own_entry(config, id) else {
        return;
    };
    let address = announced(config, &own.client_address);
    let port = Address::parse(&address, Port::Plain).port;
    if config.announced.port == 0 && ![config.port, config.tls.port].contains(&port) {
        warn!(
            port = config.port,
            "this node announces {address} to clients but does not listen there; correct `cluster`, \
             or set `announce-port` if that port is forwarded"
        );
    } else if let Some(kind) = misdirected_port(config, &address) {
        warn!(
            "this node announces {address}, so Sentinel and cluster clients do not find its `{}` {}; write its entry \
             in `cluster` as id=host:port/tls-port, or set the `announce-` option of a port that is forwarded",
            kind.option(),
            config.port_number(kind)
        );
    }
}

/// The open port for which `address` has another number, although no `announce-*` option says so.
fn misdirected_port(config: &Config, address: &str) -> Option<Port> {
    [Port::Tls, Port::Plain].into_iter().find(|&kind| {
        // With `tls-replication`, nobody is told the plain port.
        (kind == Port::Tls || !config.tls.secures_replication)
            && config.advertised_port(kind, 0) == 0
            && ![0, Address::parse(address, kind).port].contains(&config.port_number(kind))
    })
}

/// The address that is announced to clients. The `announce-*` options override the entry in
/// `cluster`.
fn announced(config: &Config, listed: &str) -> String {
    let (host, _) = listed.rsplit_once(':').unwrap_or((listed, ""));
    let host = if config.announced.host.is_empty() {
        host
    } else {
        &config.announced.host
    };
    let [plain, tls] = [Port::Plain, Port::Tls].map(|port| Address::parse(listed, port).port);
    let plain_port = config.advertised_port(Port::Plain, plain);
    // An entry with a single port uses it for plain and TLS clients.
    let tls_port = config.advertised_port(Port::Tls, if tls == plain { plain_port } else { tls });
    match plain_port == tls_port {
        true => format!("{host}:{plain_port}"),
        false => format!("{host}:{plain_port}/{tls_port}"),
    }
}

fn listen(config: &Config, port: u16) -> Result<Vec<TcpListener>, String> {
    let listeners = listen_on_all(&config.bind, port, config.tcp_backlog).map_err(
        |BindError { address, source }| format!("cannot listen for peers on {address}: {source}"),
    )?;
    if listeners.is_empty() {
        return Err(format!(
            "cannot listen for peers on port {port} of any `bind` address"
        ));
    }
    Ok(listeners)
}

fn cluster_identity(dir: &Path, identity: &Identity) -> Belonging {
    let (dir, identity) = (dir.to_owned(), identity.clone());
    let cluster = identity.cluster_id.map(|id| ClusterId {
        id,
        seed: identity.hash_seed,
    });
    let persist = move |cluster: &ClusterId| {
        let joined = Identity {
            cluster_id: Some(cluster.id),
            hash_seed: cluster.seed,
            ..identity.clone()
        };
        joined.store(&dir).map_err(io::Error::other)
    };
    Belonging::new(cluster, Box::new(persist))
}

/// Whether a peer has answered the leader recently.
pub(crate) fn is_responsive(raft: &Raft, peer: &PeerStatus) -> bool {
    peer.silence
        .is_some_and(|silence| silence < raft.leader_timeout())
}

/// The other voters that have answered recently and have free disk space.
pub(crate) fn healthy_voters<'a>(
    raft: &Raft,
    status: &'a Status,
) -> impl Iterator<Item = &'a PeerStatus> {
    status.peers.iter().filter(|peer| {
        is_responsive(raft, peer) && !peer.is_full && status.voters.contains(&peer.id)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announce_options_override_the_member_list() {
        let mut config = Config::default();

        (config.port, config.tls.port) = (6379, 6380);
        assert_eq!(announced(&config, "[::1]:6379/6380"), "[::1]:6379/6380");
        config.announced.port = 16_379;
        assert_eq!(announced(&config, "a:6379/6380"), "a:16379/6380");
        assert_eq!(announced(&config, "a:6379"), "a:16379");
        config.announced.host = "b".to_owned();
        config.announced.tls_port = 16_380;
        assert_eq!(announced(&config, "a:6379"), "b:16379/16380");
        // A node that serves only TLS announces one port.
        (config.port, config.announced.tls_port) = (0, 0);
        assert_eq!(announced(&config, "a:6380"), "b:16379");
    }

    #[test]
    fn an_entry_that_sends_clients_to_the_wrong_port_is_noticed() {
        let mut config = Config::default();
        for (ports, address, expected) in [
            ((1, 0), "a:1", None),
            ((0, 2), "a:2", None),
            ((1, 2), "a:1/2", None),
            ((1, 2), "a:1", Some(Port::Tls)),
            ((1, 2), "a:1/3", Some(Port::Tls)),
            ((1, 2), "a:2/1", Some(Port::Tls)),
            ((1, 2), "a:2", Some(Port::Plain)),
        ] {
            (config.port, config.tls.port) = ports;
            assert_eq!(misdirected_port(&config, address), expected, "{address}");
        }
        config.tls.secures_replication = true;
        assert_eq!(misdirected_port(&config, "a:2"), None);
        config.announced.tls_port = 3;
        assert_eq!(misdirected_port(&config, "a:1/3"), None);
    }
}
