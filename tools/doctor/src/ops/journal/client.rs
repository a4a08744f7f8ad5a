//! `Client`: requests to one database. All of them are safe to repeat, so they outlast a failover.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_resp::ReplyError;

use super::error::JournalError;
use crate::base::progress::Interrupt;
use crate::inputs::journal::owner::{Group, ServerAddress};
use crate::ops::live::layout::{self, group_of};
use crate::ops::live::nodes::{ENTRY_NODE, NodeId, Nodes, Request, TEMPORARY_ERRORS, code_of};
use crate::ops::live::server::{Endpoint, Reply};

const RETRY_PAUSE: Duration = Duration::from_millis(100);
const SCAN_COUNT: &[u8] = b"1000";
/// Maximum number of scans while slots or leaders keep moving.
const SCANS_MAX: usize = 4;
/// A temporary error, because the fence of a recovered shard soon ends.
const FENCED: &str = "CLUSTERDOWN the other shards have not accepted this one, so it may be a copy";

pub(crate) struct Client<'e> {
    endpoint: &'e Endpoint,
    pub(super) database: u64,
    nodes: Nodes<'e>,
    pub(super) interrupt: &'e Interrupt,
}

/// The selected streams.
#[derive(Default)]
pub(super) struct Scan {
    pub(super) keys: BTreeSet<Vec<u8>>,
    /// Why there may be more.
    pub(super) failure: Option<JournalError>,
}

/// The process that leads a Raft group.
pub(super) struct Leader {
    pub(super) group_id: String,
    /// The ids that the answering node's log had before.
    pub(super) former_ids: Vec<String>,
    /// Empty if the answering node has just lost its leader.
    pub(super) run_id: String,
    /// The answering node.
    pub(super) endpoint: Endpoint,
}

impl<'e> Client<'e> {
    pub(crate) fn new(endpoint: &'e Endpoint, database: u64, interrupt: &'e Interrupt) -> Self {
        let nodes = Nodes::new(endpoint, interrupt);
        Self {
            endpoint,
            database,
            nodes,
            interrupt,
        }
    }

    pub(super) fn in_database(&self, database: u64) -> Self {
        Self::new(self.endpoint, database, self.interrupt)
    }

    pub(super) const fn endpoint(&self) -> &'e Endpoint {
        self.endpoint
    }

    pub(super) fn server_address(&mut self) -> Result<ServerAddress, JournalError> {
        let address = self.endpoint.address();
        Ok(ServerAddress {
            host: address.host.clone(),
            port: address.port,
            ip: self.retry(|nodes| nodes.ip(ENTRY_NODE))?,
        })
    }

    /// Pipelines commands about a key, and returns their encoded replies.
    pub(super) fn ask(
        &mut self,
        key: &[u8],
        commands: &[&[&[u8]]],
        reply_bytes_max: usize,
    ) -> Result<Bytes, JournalError> {
        let requests = [Request::new(key, commands).with_encoded_replies(reply_bytes_max)];
        let database = self.database;
        self.retry(|nodes| nodes.exchange(database, &requests).remove(0))
            .map(Bytes::from)
    }

    /// Pipelines commands about a key. Each has its own encoded reply, or its own final error.
    pub(crate) fn ask_each(
        &mut self,
        key: &[u8],
        commands: &[Vec<&[u8]>],
    ) -> Result<Vec<Reply>, JournalError> {
        let request = |it: &Vec<&[u8]>| Request::new(key, &[it]).with_encoded_replies(usize::MAX);
        let requests: Vec<_> = commands.iter().map(request).collect();
        let database = self.database;
        self.retry(|nodes| {
            let replies = nodes.exchange(database, &requests).into_iter();
            let is_final = |error: &str| is_reply(error) && !is_temporary(error);
            replies
                .map(|reply| match reply {
                    Err(error) if !is_final(&error) => Err(error),
                    reply => Ok(reply),
                })
                .collect()
        })
    }

    /// The server's clock, as the time since the Unix epoch.
    pub(super) fn time(&mut self) -> Result<Duration, JournalError> {
        let database = self.database;
        let words = self.retry(|nodes| nodes.list(ENTRY_NODE, database, &[b"TIME"]))?;
        let number = |at: usize| std::str::from_utf8(words.get(at)?).ok()?.parse().ok();
        let (seconds, micros) = number(0)
            .zip(number(1))
            .ok_or_else(JournalError::malformed)?;
        Ok(Duration::from_secs(seconds).saturating_add(Duration::from_micros(micros)))
    }

    /// The Raft groups that answer and name themselves. The scan reports those that are down.
    ///
    /// A fenced shard may be a copy, which knows the addresses of the deployment's other shards.
    pub(super) fn groups(&mut self) -> Result<Vec<Group>, JournalError> {
        self.retry(|nodes| {
            let mut groups = Vec::from_iter(group_of(&nodes.info(ENTRY_NODE)?));
            for node in layout::primaries(nodes)?.into_keys() {
                let info = nodes.info(node).unwrap_or_default();
                let group = group_of(&info);
                if info.get("shard_fenced").is_some_and(|it| it == "1") {
                    match group.zip(groups.first()) {
                        Some((it, own)) if it.id == own.id => return Err(FENCED.to_owned()),
                        _ => continue,
                    }
                }
                // A node that is starting, or that has replaced a lost one, knows of no deployment.
                let is_other_shard = |it: &Group| {
                    let mut known = groups.iter();
                    known.all(|known| known.deployment == it.deployment && known.shard != it.shard)
                };
                let group = group.filter(is_other_shard);
                groups.extend(group);
            }
            Ok(groups)
        })
    }

    /// The leaders of the groups that serve. Fails if none does.
    pub(super) fn leaders(&mut self) -> Result<Vec<Leader>, JournalError> {
        let database = self.database;
        self.retry(|nodes| {
            let primaries = layout::primaries(nodes)?.into_keys();
            let answers = primaries.map(|node| leader_of(nodes, node, database));
            let (served, failed): (Vec<_>, Vec<_>) = answers.partition(Result::is_ok);
            let answers = if served.is_empty() { failed } else { served };
            answers.into_iter().filter_map(Result::transpose).collect()
        })
    }

    /// The two digests of RAFT LEADER, which needs no login.
    pub(super) fn leader_digests(&mut self) -> Result<[Vec<u8>; 2], JournalError> {
        let began = Instant::now();
        loop {
            let server = self.endpoint.connect_without_login();
            let reply = server.and_then(|mut it| it.ask(&[b"RAFT", b"LEADER"]));
            match reply.map_err(JournalError::Outage)? {
                Ok(words) => return words.try_into().map_err(|_| JournalError::malformed()),
                Err(error) if !is_temporary(&error) => return Err(JournalError::Refused(error)),
                Err(error) if began.elapsed() > self.endpoint.timeout => {
                    return Err(JournalError::Outage(error));
                }
                Err(_) => self.interrupt.sleep(RETRY_PAUSE)?,
            }
        }
    }

    /// Scans every shard, and keeps the streams that `wants` selects. A stream whose slot moves
    /// meanwhile can be missed, so then it scans again.
    pub(super) fn scan(&mut self, wants: &mut dyn FnMut(&[u8]) -> bool) -> Scan {
        let (database, interrupt) = (self.database, self.interrupt);
        let mut scan = Scan::default();
        // The slots of the shards that are done, so that a retry repeats only the others.
        let mut scanned = BTreeSet::new();
        let mut scan_shards = |nodes: &mut Nodes<'_>| {
            let before: BTreeMap<NodeId, String> = layout::primaries(nodes)?;
            let mut result = Ok(());
            for (&node, slots) in &before {
                if scanned.contains(slots) {
                    continue;
                }
                match scan_node(nodes, node, database, wants, interrupt) {
                    Ok(keys) => {
                        scan.keys.extend(keys);
                        scanned.insert(slots.clone());
                    }
                    Err(error) => {
                        result = Err(format!("{error} (while scanning {})", nodes.name(node)));
                    }
                }
            }
            result?;
            scanned.clear();
            Ok(layout::primaries(nodes)? == before)
        };
        let mut results = (0..SCANS_MAX).map(|_| self.retry(&mut scan_shards));
        let last = results.find(|is_stable| !matches!(is_stable, Ok(false)));
        let unstable =
            "slots kept moving during the scan, so some streams may be left to the next run";
        scan.failure = last
            .unwrap_or_else(|| Err(JournalError::Refused(unstable.to_owned())))
            .err();
        scan
    }

    /// Repeats a request until the timeout, as long as the node of the URL can be reached.
    fn retry<T>(
        &mut self,
        mut request: impl FnMut(&mut Nodes<'e>) -> Result<T, String>,
    ) -> Result<T, JournalError> {
        let mut failed_at = None;
        loop {
            self.interrupt.check()?;
            let error = match request(&mut self.nodes) {
                Ok(reply) => return Ok(reply),
                Err(error) if error.ends_with(&ReplyError::TooLarge.to_string()) => {
                    return Err(JournalError::TooLarge);
                }
                Err(error) if is_reply(&error) && !is_temporary(&error) => {
                    return Err(JournalError::Refused(error));
                }
                Err(error) => error,
            };
            // This forgets the owners of slots, which may be dead.
            self.nodes = Nodes::new(self.endpoint, self.interrupt);
            let ping = self.nodes.call(ENTRY_NODE, &[b"PING"]);
            let is_late =
                failed_at.get_or_insert_with(Instant::now).elapsed() > self.endpoint.timeout;
            let unreachable = ping.err().filter(|error| !is_temporary(error));
            if let Some(error) = unreachable.or(is_late.then_some(error)) {
                return Err(JournalError::Outage(format!(
                    "{}: {error}",
                    self.endpoint.address()
                )));
            }
            self.interrupt.sleep(RETRY_PAUSE)?;
        }
    }
}

fn leader_of(nodes: &mut Nodes<'_>, node: NodeId, database: u64) -> Result<Option<Leader>, String> {
    // This needs a quorum. And a follower's INFO asks the leader only after a forwarded command.
    nodes.list(node, database, &[b"SCAN", b"0", b"COUNT", b"1"])?;
    let mut info = nodes.info(node)?;
    let mut leader = || {
        let former_ids = info.remove("raft_former_ids")?;
        Some(Leader {
            group_id: info.remove("raft_group_id")?,
            former_ids: former_ids.split_terminator(',').map(Into::into).collect(),
            run_id: info.remove("leader_run_id")?,
            endpoint: nodes.endpoint(node).clone(),
        })
    };
    Ok(leader())
}

fn scan_node(
    nodes: &mut Nodes<'_>,
    node: NodeId,
    database: u64,
    wants: &mut dyn FnMut(&[u8]) -> bool,
    interrupt: &Interrupt,
) -> Result<Vec<Vec<u8>>, String> {
    let (mut keys, mut cursor) = (Vec::new(), Some(b"0".to_vec()));
    while let Some(at) = cursor {
        interrupt.check().map_err(|error| error.to_string())?;
        let command: [&[u8]; 6] = [b"SCAN", &at, b"TYPE", b"stream", b"COUNT", SCAN_COUNT];
        let mut words = nodes.list(node, database, &command)?.into_iter();
        cursor = words.next().filter(|cursor| cursor != b"0");
        keys.extend(words.filter(|key| wants(key)));
    }
    Ok(keys)
}

/// Whether an error is the server's, and not that of a connection.
fn is_reply(error: &str) -> bool {
    code_of(error).bytes().all(|byte| byte.is_ascii_uppercase())
}

fn is_temporary(error: &str) -> bool {
    let code = code_of(error);
    TEMPORARY_ERRORS.contains(&code) || matches!(code, "UNKNOWN" | "BUSY" | "MASTERDOWN")
}
