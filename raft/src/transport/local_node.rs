//! The local node as its peers see it: its identity, and how it connects to them.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::storage::term_history::TermHistory;
use crate::transport::Init;
use crate::transport::address_book::AddressBook;
use crate::transport::announced::Announced;
use crate::transport::frame::Link;
use crate::transport::guards::Test;
use crate::transport::handshake::{self, NodeInfo};
use crate::transport::link_pool::LinkPool;
use crate::transport::probe::{Description, SentinelPorts};
use crate::transport::refusal_log::{RefusalLog, Side};
use crate::transport::repair::RepairQueue;
use crate::transport::standing::Standing;
use crate::transport::starting::StartingPeers;
use crate::transport::vote_gate::VoteGate;
use crate::transport::{CONNECT_MAX, Listed, MembershipStatus, PeerCheck, PeerOptions, Purpose};
use crate::types::ElectionTimeout;
use crate::types::queue::EventQueue;
use crate::{
    ClusterId, Event, FORMAT_LEVEL_MAX, FormatLevels, Founding, ImportExpectation, InitialImport,
    Node, RaftError, SnapshotPosition,
};

/// The pause after an authentication failure. Each retry costs both nodes a handshake, and possibly
/// a TLS handshake too.
const REFUSED_PAUSE: Duration = Duration::from_secs(1);

/// How many terms a handshake describes, since its frames have a size limit.
const SENT_TERMS_COUNT: usize = 4;

/// This node's identity and what it knows about its peers. Clones share all state.
#[derive(Clone)]
pub(crate) struct LocalNode {
    pub(crate) id: u64,
    pub(crate) dir_id: [u8; 16],
    /// The wall clock at its start.
    pub(crate) started_ms: i64,
    pub(crate) options: PeerOptions,
    pub(crate) queue: EventQueue,
    pub(crate) membership_status: MembershipStatus,
    pub(crate) address_book: AddressBook,
    pub(crate) refusal_log: RefusalLog,
    pub(crate) sentinel_ports: Arc<OnceLock<SentinelPorts>>,
    pub(crate) description: Description,
    pub(crate) election_timeout: ElectionTimeout,
    pub(crate) vote_gate: VoteGate,
    pub(crate) link_pool: LinkPool,
    pub(crate) starting_peers: StartingPeers,
    pub(crate) repair_queue: RepairQueue,
    pub(crate) standing: Standing,
    pub(crate) terms: TermHistory,
    /// Whether it has called another shard.
    pub(crate) is_shard: Arc<AtomicBool>,
    /// How many `RAFT INIT` commands wait for the node with the lowest id.
    pub(crate) init_commands_count: Arc<AtomicUsize>,
    /// Notified when this node's snapshot could not be read, or was rejected by its receiver.
    pub(crate) snapshot_suspected: Arc<tokio::sync::Notify>,
}

impl std::fmt::Debug for LocalNode {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("LocalNode")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

impl LocalNode {
    /// The entry for node `id` in the configured node list.
    pub(crate) fn listed(&self, id: u64) -> Option<&Listed> {
        self.options.list.iter().find(|listed| listed.id == id)
    }

    pub(crate) fn check(&self) -> PeerCheck {
        PeerCheck {
            id: self.id,
            dir_id: self.dir_id,
            peers: self.options.clone(),
            election_timeout: self.election_timeout,
        }
    }

    /// Checks that a peer is no copy of a member, and that this node is none of the peer's cluster.
    pub(super) async fn admit(&self, peer: &NodeInfo, test: Test<'_>) -> Result<(), String> {
        let (known, placements) = (self.address_book.all(|_| true), self.placements(peer));
        let check = self.check();
        check.judge(&peer.presence, test, &known, &placements).await
    }

    /// Whether the addresses in a member's record are known to be in this node's cluster. In the
    /// log of a copy they are those of the original.
    pub(crate) fn is_proven(&self, id: u64, node: &Node) -> bool {
        let listed = self.listed(id);
        listed.is_some_and(|it| it.peer_address == node.address)
            || self.address_book.is_proven(node)
    }

    pub(crate) fn format_levels(&self) -> &FormatLevels {
        &self.options.belonging.format_levels
    }

    pub(crate) fn initial_import(&self) -> &InitialImport {
        &self.options.belonging.initial_import
    }

    /// Records what a peer has announced in a handshake.
    pub(super) fn note_announced(&self, id: u64, announced: &Announced) {
        self.format_levels().note_peer(id, announced.level);
        let expectation = announced.expectation.unwrap_or(ImportExpectation::None);
        self.initial_import()
            .note_peer(id, announced.source, expectation);
    }

    /// How this node asks for a new cluster, if it does.
    pub(crate) fn init(&self) -> Option<Init> {
        match self.init_commands_count.load(Ordering::Relaxed) {
            0 => (self.options.founding == Founding::Asks).then_some(Init::Flag),
            _ => Some(Init::Command),
        }
    }

    /// What this node announces in every handshake.
    pub(super) fn announced(&self) -> Announced {
        let import = self.initial_import();
        let is_uninitialized = self.options.belonging.cluster().is_none();
        Announced {
            source: import.source(),
            initial_import: import.is_required(),
            expectation: Some(import.expectation())
                .filter(|it| is_uninitialized && *it != ImportExpectation::None),
            init: self.init().filter(|_| is_uninitialized),
            level: FORMAT_LEVEL_MAX,
            required_level: self.format_levels().directory(),
            election_timeout_ms: Some(self.election_timeout.as_millis()),
            sentinel_ports: self.sentinel_ports.get().copied(),
            starting: false,
            started_ms: None,
            is_question: false,
        }
    }

    pub(crate) fn info(&self, expected_dir_id: Option<[u8; 16]>) -> NodeInfo {
        let own = self.listed(self.id);
        NodeInfo {
            dir_id: self.dir_id,
            expected_dir_id,
            confirmed: expected_dir_id
                .and_then(|expected| self.membership_status.confirmed_by(&expected)),
            cluster: self.options.belonging.cluster(),
            former_cluster: self.membership_status.former_cluster(),
            rejoins: !self.options.may_form(),
            named_at: self.membership_status.named_at(),
            list: self.list_checksum(),
            client_address: own.map_or_else(String::new, |own| own.client_address.clone()),
            peer_address: own.map_or_else(String::new, |own| own.peer_address.clone()),
            members_at: self.address_book.advertised(),
            wall_ms: self.options.clocks.own_ms(),
            log_time: self.options.clocks.own_log_time(),
            presence: self.check().presence(),
            terms: Vec::new(),
            found_at: self.found_at(),
            expected_place: expected_dir_id.and_then(|it| self.committed_place(&it)),
        }
    }

    /// A checksum of the node list that ignores order. It omits client addresses, because a node
    /// may announce a different one than the other nodes list for it.
    pub(crate) fn list_checksum(&self) -> u32 {
        let mut lines: Vec<String> = self
            .options
            .list
            .iter()
            .map(|listed| format!("{}={}", listed.id, listed.peer_address))
            .collect();
        lines.sort_unstable();
        crc32fast::hash(lines.join("\n").as_bytes())
    }

    /// Binds the data directory to `cluster`, and notifies the server if that is new.
    ///
    /// # Errors
    /// The directory belongs to another cluster, or cannot be written.
    pub(crate) fn adopt(&self, cluster: ClusterId) -> io::Result<()> {
        if self.options.belonging.adopt(cluster)? {
            self.queue.push(Event::Joined(cluster));
        }
        Ok(())
    }

    /// The directory's cluster. Creates a new identity if it has none.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub(crate) fn own_or_new_cluster(&self) -> Result<ClusterId, RaftError> {
        if let Some(cluster) = self.options.belonging.cluster() {
            return Ok(cluster);
        }
        let mut id = [0; 16];
        let made = crate::types::runtime::fill_random(&mut id);
        let seed = self.options.seed;
        let cluster = ClusterId { id, seed };
        made.and_then(|()| self.adopt(cluster))
            .map_err(|error| RaftError::Directory(Arc::new(error)))?;
        Ok(cluster)
    }

    /// Runs [`SnapshotFiles::check_place`](crate::SnapshotFiles::check_place) off the raft thread.
    pub(super) async fn check_snapshot_position(
        &self,
        path: PathBuf,
        position: SnapshotPosition,
    ) -> io::Result<()> {
        let cluster = self.options.belonging.cluster();
        let cluster = cluster.ok_or_else(|| io::Error::other("this node is in no cluster"))?;
        let check_place = self.options.snapshots.check_place;
        crate::types::runtime::run_blocking(move || check_place(&path, cluster, &position)).await
    }

    /// Records the clock and the addresses from a peer's handshake. Its admission may have taken
    /// seconds since it `arrived`, which the log's time must not lose.
    pub(crate) fn note_peer(&self, id: u64, info: &NodeInfo, arrived: Duration) {
        let clocks = &self.options.clocks;
        clocks.heard(id, info.wall_ms, info.log_time, arrived);
        self.address_book.prove(&info.dir_id, &info.peer_address);
        self.address_book.reported(&info.dir_id, &info.peer_address);
        for (dir_id, address) in &info.members_at {
            self.address_book.reported(dir_id, address);
        }
    }

    /// Connects to a member, trying each known address.
    ///
    /// # Errors
    /// Every address failed. The error is that of the most likely one.
    pub(crate) async fn connect_member(
        &self,
        id: u64,
        node: &Node,
        purpose: Purpose,
    ) -> io::Result<(Link, NodeInfo)> {
        let listed = self.listed(id).map(|listed| listed.peer_address.as_str());
        let mut failed = None;
        for address in self.address_book.of(node, listed) {
            match self.connect(id, &address, Some(node.dir_id), purpose).await {
                Ok(connected) => {
                    self.address_book.reached(&node.dir_id, &address);
                    return Ok(connected);
                }
                Err(error) => drop(failed.get_or_insert(error)),
            }
        }
        Err(failed.unwrap_or_else(|| io::ErrorKind::AddrNotAvailable.into()))
    }

    /// Connects to a node and runs the handshake. Returns the link and the node's information.
    ///
    /// # Errors
    /// The node is unreachable, refuses, or is not the expected one.
    pub(crate) async fn connect(
        &self,
        to: u64,
        address: &str,
        expected_dir_id: Option<[u8; 16]>,
        purpose: Purpose,
    ) -> io::Result<(Link, NodeInfo)> {
        let allowed = self.standing.allows(purpose).await;
        allowed.map_err(handshake::refusal)?;
        let connecting = async {
            let mut link = Link::new(self.options.dial.dial(address).await?);
            let secrets = self.options.secrets();
            let announced = Announced {
                started_ms: Some(self.started_ms),
                ..self.announced()
            };
            let mut info = self.info(expected_dir_id);
            if purpose == Purpose::Append || purpose == Purpose::Control {
                let mut runs = self.terms.runs();
                info.terms = runs.split_off(runs.len().saturating_sub(SENT_TERMS_COUNT));
            }
            let asked = self.options.clocks.now();
            let greeting = handshake::greet(&mut link, secrets, (self.id, to), purpose, announced);
            let greeting = greeting.await?;
            if let Err(reason) = self.check_directory(to, address, link.announced()).await? {
                return Err(greeting.refuse(&mut link, reason).await);
            }
            let answerer = greeting.prove(&mut link, info).await?;
            let arrived = self.options.clocks.now();
            let admitted = self.admit(&answerer, Test::Listed).await;
            admitted.map_err(handshake::refusal)?;
            if expected_dir_id.is_some_and(|expected| expected != answerer.dir_id) {
                let reason =
                    "it runs on another data directory than the membership says".to_owned();
                return Err(io::Error::new(io::ErrorKind::ConnectionRefused, reason));
            }
            self.note_peer(to, &answerer, arrived);
            self.options.clocks.measure(to, answerer.wall_ms, asked);
            self.note_announced(to, &link.announced());
            Ok((link, answerer))
        };
        let connected = tokio::time::timeout(self.election_timeout.scale(CONNECT_MAX), connecting)
            .await
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        self.starting_peers
            .note(to, address, connected.as_ref().err());
        if let Err(error) = &connected {
            self.options.dial.note_refusal(address);
            let is_refused =
                error.kind() == io::ErrorKind::ConnectionRefused && error.raw_os_error().is_none();
            let is_unauthorized = error.kind() == io::ErrorKind::PermissionDenied;
            if (is_refused || is_unauthorized) && purpose != Purpose::Probe {
                self.refusal_log.log(Side::Remote, to, &error.to_string());
            }
            if is_unauthorized {
                tokio::time::sleep(REFUSED_PAUSE).await;
            }
        }
        connected
    }

    /// Refuses a member whose group runs at an old level, since the rest of the handshake would raise
    /// its directory for good. An empty node announces such a level too, and only the question tells
    /// the two apart.
    async fn check_directory(
        &self,
        id: u64,
        address: &str,
        announced: Announced,
    ) -> io::Result<Result<(), String>> {
        if !announced.has_old_directory() || announced.starting {
            return Ok(Ok(()));
        }
        if let refused @ Err(_) = announced.check_release(id) {
            return Ok(refused);
        }
        let (link, info) = self.check().question(address).await?;
        Ok(link.announced().check_directory(id, &info))
    }
}
