//! [`Wire`]: one connection to another shard, which carries RESP2.

use std::future::poll_fn;
use std::io;
use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use holdfast_engine::slots::SlotMap;
use holdfast_net::Stream;
use holdfast_raft::Presence;
use holdfast_resp::{Reply, ReplyScanner};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::{Answer, COPY, copies};
use crate::node::core::{Core, Shared};

/// The least free capacity for one read.
const READ_BYTES: usize = 4096;

/// What a connection is for, sent as JSON when it opens.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Introduction {
    pub(crate) purpose: Purpose,
    /// The shard that the caller wants to reach, or `None` for a group that it wants to add.
    pub(crate) to: Option<Destination>,
    /// Asks the node to refuse the connection unless it has `requirepass`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) needs_password: bool,
    /// The caller's own shard, if it is in the deployment that it calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::shards) from: Option<u32>,
    /// The directories of the members of the caller's group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(in crate::shards) mates: Vec<u128>,
    /// The node answers with its own presence first, as JSON in a bulk string.
    pub(in crate::shards) presence: Presence,
}

impl Introduction {
    /// This node's introduction.
    ///
    /// # Errors
    /// It has no peer port.
    pub(crate) fn new(core: &Core, purpose: Purpose, to: Option<Destination>) -> io::Result<Self> {
        let own = core.group.keyspace().slots.as_ref();
        let own = own.filter(|own| to.is_some_and(|to| to.deployment == own.deployment));
        let members = core.group.raft().membership().nodes.into_values();
        Ok(Self {
            purpose,
            to,
            needs_password: false,
            from: own.map(|it| it.shard),
            mates: members.map(|it| u128::from_be_bytes(it.dir_id)).collect(),
            presence: copies::peer_check(core)?.presence(),
        })
    }
}

/// How a node answers an introduction.
#[derive(Debug)]
pub(crate) struct Greeting {
    pub(in crate::shards) presence: Presence,
    /// OK, or why this is not the node that the caller wants.
    pub(crate) answer: Answer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Purpose {
    /// Commands, which only the leader accepts.
    Commands,
    /// Polls, which any node answers.
    Polls,
}

/// A shard of a deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Destination {
    pub(crate) deployment: u128,
    pub(crate) shard: u32,
}

impl Destination {
    /// The shard that a map belongs to.
    pub(crate) const fn of(map: &SlotMap) -> Self {
        Self {
            deployment: map.deployment,
            shard: map.shard,
        }
    }
}

/// A connection with its unparsed input.
#[derive(Debug)]
pub(crate) struct Wire {
    pub(crate) stream: Stream,
    pub(crate) input: BytesMut,
    /// How long the other side may make no progress.
    pub(crate) silence_max: Duration,
}

impl Wire {
    /// Connects to a peer port. A node that may be a copy of the wanted shard counts as having refused.
    pub(crate) async fn open(
        shared: &Shared,
        address: &str,
        introduction: Introduction,
        silence_max: Duration,
    ) -> io::Result<(Self, Greeting)> {
        let raft = shared.borrow().group.raft().clone();
        let (done, connecting) = oneshot::channel();
        let json = serde_json::to_vec(&introduction)?.into();
        raft.connect_shard(address.to_owned(), json, |result| drop(done.send(result)));
        let stream = timeout(silence_max, connecting).await?;
        let mut wire = Self {
            stream: Stream::of_peer(stream.map_err(io::Error::other)??)?,
            input: BytesMut::new(),
            silence_max,
        };
        let presence = serde_json::from_slice(wire.receive().await?.bytes().unwrap_or_default())?;
        let mut answer = wire.receive().await?;
        if let (Some(to), Some(_), Answer::Status(_)) =
            (introduction.to, introduction.from, &answer)
            && let Err(reason) = copies::admit(shared, to.shard, &presence, &[]).await
        {
            answer = Answer::Error(format!("{COPY} {reason}"));
        }
        Ok((wire, Greeting { presence, answer }))
    }

    /// Whether an unused connection is still open, as far as this node knows.
    pub(crate) fn is_open(&mut self) -> bool {
        self.input.reserve(1);
        let read = self.stream.try_read(&mut self.input);
        read.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    pub(crate) async fn send(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.stream.try_write(bytes) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => bytes = &bytes[count..],
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    let writable = poll_fn(|context| self.stream.poll_writable(context));
                    timeout(self.silence_max, writable).await??;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    pub(crate) async fn send_answer(&self, answer: &Answer) -> io::Result<()> {
        let mut reply = Reply::default();
        answer.write(&mut reply);
        self.send(reply.joined()).await
    }

    pub(crate) async fn receive(&mut self) -> io::Result<Answer> {
        let mut scanner = ReplyScanner::default();
        loop {
            if let Some(size) = scanner.scan(&self.input)? {
                let answer = Answer::parse(&self.input)?;
                self.input.advance(size);
                return Ok(answer);
            }
            let readable = poll_fn(|context| self.stream.poll_readable(context));
            timeout(self.silence_max, readable).await??;
            self.input.reserve(READ_BYTES.max(self.input.len()));
            match self.stream.try_read(&mut self.input) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_introduction_keeps_its_wire_format() {
        let presence = serde_json::to_string(&Presence::default()).expect("encoded");
        for fields in [
            r#""purpose":"Commands","to":null"#,
            r#""purpose":"Commands","to":null,"needs_password":true"#,
            r#""purpose":"Polls","to":{"deployment":340282366920938463463374607431768211455,"shard":2}"#,
        ] {
            let json = format!(r#"{{{fields},"presence":{presence}}}"#);
            let parsed: Introduction = serde_json::from_str(&json).expect(&json);
            assert_eq!(serde_json::to_string(&parsed).expect("encoded"), json);
        }
    }
}
