//! `Nodes`: sends pipelines of requests to the nodes that own their keys, and follows redirects.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use holdfast_engine::hashing::hash_slot;
use holdfast_resp::encode_command;

use super::server::{Endpoint, Reply, Server, fields_of};
use crate::base::progress::Interrupt;

/// After these errors nothing was executed, and the request is repeated until the timeout.
pub(crate) const TEMPORARY_ERRORS: [&str; 5] =
    ["MOVED", "ASK", "TRYAGAIN", "CLUSTERDOWN", "LOADING"];
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A position in the list of nodes.
pub(crate) type NodeId = usize;
/// The node of the URL.
pub(crate) const ENTRY_NODE: NodeId = 0;

/// A command or a transaction on one key. Its reply is the first error, or else the last reply.
pub(crate) struct Request {
    slot: u16,
    commands: BytesMut,
    commands_count: usize,
    /// The limit of `with_encoded_replies`.
    encoded_bytes_max: Option<usize>,
}

impl Request {
    pub(crate) fn new(key: &[u8], commands: &[&[&[u8]]]) -> Self {
        let mut encoded = BytesMut::new();
        for command in commands {
            encode_command(command, &mut encoded);
        }
        Self {
            slot: hash_slot(key),
            commands: encoded,
            commands_count: commands.len(),
            encoded_bytes_max: None,
        }
    }

    /// Its reply becomes the first error, or else all replies in RESP, each of at most `bytes_max`.
    pub(crate) const fn with_encoded_replies(mut self, bytes_max: usize) -> Self {
        self.encoded_bytes_max = Some(bytes_max);
        self
    }

    fn read_reply(&self, server: &mut Server) -> Result<Reply, String> {
        let mut reply = Ok(Vec::new());
        for _ in 0..self.commands_count {
            reply = match self.encoded_bytes_max {
                None => reply.and(server.reply()?),
                Some(bytes_max) => {
                    let next = server.encoded_reply(bytes_max)?;
                    reply.and_then(|earlier| Ok([earlier, next?].concat()))
                }
            };
        }
        Ok(reply)
    }
}

struct Node {
    endpoint: Endpoint,
    /// Opened on demand, with its selected database.
    server: Option<(Server, u64)>,
}

pub(crate) struct Nodes<'i> {
    nodes: Vec<Node>,
    /// The slots that were redirected.
    owners: HashMap<u16, NodeId>,
    interrupt: &'i Interrupt,
}

impl<'i> Nodes<'i> {
    pub(crate) fn new(entry: &Endpoint, interrupt: &'i Interrupt) -> Self {
        let entry = Node {
            endpoint: entry.clone(),
            server: None,
        };
        Self {
            nodes: vec![entry],
            owners: HashMap::new(),
            interrupt,
        }
    }

    /// The node that last served the key's slot.
    pub(crate) fn owner(&self, key: &[u8]) -> NodeId {
        self.owner_of_slot(hash_slot(key))
    }

    fn owner_of_slot(&self, slot: u16) -> NodeId {
        self.owners.get(&slot).copied().unwrap_or(ENTRY_NODE)
    }

    pub(crate) fn name(&self, node: NodeId) -> String {
        self.nodes[node].endpoint.address().to_string()
    }

    pub(crate) fn endpoint(&self, node: NodeId) -> &Endpoint {
        &self.nodes[node].endpoint
    }

    /// The IP address at which a node answers.
    pub(crate) fn ip(&mut self, node: NodeId) -> Result<IpAddr, String> {
        Ok(self.nodes[node].connected()?.0.ip)
    }

    /// Closes the connection to a node. The next request opens another.
    pub(crate) fn disconnect(&mut self, node: NodeId) {
        self.nodes[node].server = None;
    }

    /// Sends a command without keys.
    pub(crate) fn call(&mut self, node: NodeId, command: &[&[u8]]) -> Result<Reply, String> {
        self.nodes[node].connected()?.0.call(command)
    }

    /// The fields of a node's INFO.
    pub(crate) fn info(&mut self, node: NodeId) -> Result<HashMap<String, String>, String> {
        Ok(fields_of(&self.call(node, &[b"INFO"])??))
    }

    /// Sends a command about a whole database, and flattens its reply.
    pub(crate) fn list(
        &mut self,
        node: NodeId,
        database: u64,
        command: &[&[u8]],
    ) -> Result<Vec<Vec<u8>>, String> {
        self.nodes[node].select(database)??.list(command)
    }

    /// Returns a reply for each request. Where a connection failed, that failure is the error.
    pub(crate) fn exchange(&mut self, database: u64, requests: &[Request]) -> Vec<Reply> {
        let mut replies = vec![Ok(Vec::new()); requests.len()];
        let mut open: Vec<usize> = (0..requests.len()).collect();
        let (began, mut pause) = (Instant::now(), Duration::ZERO);
        loop {
            let mut by_node: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
            for at in open.drain(..) {
                by_node
                    .entry(self.owner_of_slot(requests[at].slot))
                    .or_default()
                    .push(at);
            }
            for (node, positions) in by_node {
                let pipeline: Vec<&Request> = positions.iter().map(|at| &requests[*at]).collect();
                let received = self.nodes[node].exchange(database, &pipeline);
                for (at, reply) in positions.into_iter().zip(received) {
                    if let Err(error) = &reply
                        && TEMPORARY_ERRORS.contains(&code_of(error))
                    {
                        self.follow(node, requests[at].slot, error);
                        open.push(at);
                    }
                    replies[at] = reply;
                }
            }
            let is_late = began.elapsed() > self.nodes[ENTRY_NODE].endpoint.timeout;
            if open.is_empty() || is_late || self.interrupt.check().is_err() {
                return replies;
            }
            // The first redirect is followed at once.
            std::thread::sleep(std::mem::replace(&mut pause, RETRY_PAUSE));
        }
    }

    /// Notes the slot's owner, if the error is a redirect.
    fn follow(&mut self, from: NodeId, slot: u16, error: &str) {
        let address = error
            .strip_prefix("MOVED ")
            .and_then(|it| it.split(' ').nth(1));
        if let Some(owner) = address.and_then(|address| self.at(from, address)) {
            self.owners.insert(slot, owner);
        }
    }

    /// The node that the node `from` calls by this address.
    pub(crate) fn at(&mut self, from: NodeId, address: &str) -> Option<NodeId> {
        let endpoint = self.nodes[from].endpoint.redirected(address)?;
        let is_same = |node: &Node| node.endpoint.address() == endpoint.address();
        let node = self.nodes.iter().position(is_same).unwrap_or_else(|| {
            self.nodes.push(Node {
                endpoint,
                server: None,
            });
            self.nodes.len() - 1
        });
        Some(node)
    }
}

impl Node {
    fn connected(&mut self) -> Result<&mut (Server, u64), String> {
        let server = match self.server.take() {
            Some(server) => server,
            None => (self.endpoint.connect()?, 0),
        };
        Ok(self.server.insert(server))
    }

    /// Waits for the reply, since no command may run in another database. The inner error is that reply.
    fn select(&mut self, database: u64) -> Result<Result<&mut Server, String>, String> {
        let (server, selected) = self.connected()?;
        if *selected != database
            && let Err(error) = server.call(&[b"SELECT", database.to_string().as_bytes()])?
        {
            return Ok(Err(error));
        }
        *selected = database;
        Ok(Ok(server))
    }

    fn exchange(&mut self, database: u64, requests: &[&Request]) -> Vec<Reply> {
        let mut replies = Vec::new();
        if let Err(error) = self.try_exchange(database, requests, &mut replies) {
            self.server = None;
            replies.resize(
                requests.len(),
                Err(format!("{}: {error}", self.endpoint.address())),
            );
        }
        replies
    }

    fn try_exchange(
        &mut self,
        database: u64,
        requests: &[&Request],
        replies: &mut Vec<Reply>,
    ) -> Result<(), String> {
        let server = match self.select(database)? {
            Ok(server) => server,
            Err(error) => {
                replies.resize(requests.len(), Err(error));
                return Ok(());
            }
        };
        for request in requests {
            server.queue(&request.commands);
        }
        server.send()?;
        for request in requests {
            replies.push(request.read_reply(server)?);
        }
        Ok(())
    }
}

/// The first word of an error.
pub(crate) fn code_of(error: &str) -> &str {
    error.split(' ').next().unwrap_or_default()
}

/// Whether an error concerns only its key. Any other, such as OOM, ends the run.
pub(crate) fn is_about_key(error: &str) -> bool {
    matches!(code_of(error), "ERR" | "NOPERM")
}
