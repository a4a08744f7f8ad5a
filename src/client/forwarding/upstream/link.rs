//! [`Link`]: the byte stream between one client's two sessions, with all that ends when it does.

use std::io;
use std::task::Context;

use bytes::BytesMut;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_resp::encode_command;

use crate::client::forwarding::trunk::TrunkChannel;
use crate::client::requests::Span;

/// A follower's end of the link.
#[derive(Debug)]
pub(crate) struct Link {
    pub(super) channel: TrunkChannel,
    /// The encoded requests, starting with the oldest unanswered one.
    pub(super) output: BytesMut,
    /// How many bytes of `output` have been written.
    pub(super) written: usize,
    pub(super) input: BytesMut,
    /// Those of the leader's session, after all queued requests.
    pub(super) settings: Settings,
    /// The same for the client's name.
    pub(super) name: Box<[u8]>,
    /// Whether the leader has shown that it serves the client.
    pub(crate) is_served: bool,
    /// The session receives a feed that no other leader could continue: MONITOR or a replication stream.
    pub(crate) has_feed: bool,
    /// If the client is a Redis replica, its state as INFO shows it.
    pub(crate) replica: Option<&'static str>,
}

/// What the leader's session must have in common with the follower's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Settings {
    pub(super) database: DatabaseIndex,
    pub(super) is_resp3: bool,
    pub(super) no_touch: bool,
}

impl Link {
    pub(super) fn new(channel: TrunkChannel, name: &[u8]) -> Self {
        Self {
            channel,
            output: BytesMut::new(),
            written: 0,
            input: BytesMut::new(),
            settings: Settings::default(),
            name: name.into(),
            is_served: false,
            has_feed: false,
            replica: None,
        }
    }

    /// The id of the node at the other end.
    pub(crate) fn leader(&self) -> u64 {
        self.channel.trunk().leader
    }

    /// Encodes a request, preceded by any commands that give the leader's session these settings.
    pub(super) fn encode(&mut self, wanted: Settings, commands: &[&[&[u8]]]) -> Span {
        let (known, start) = (self.settings, self.output.len());
        let mut settings_replies = 0;
        let mut set = |command: &[&[u8]]| {
            encode_command(command, &mut self.output);
            settings_replies += 1;
        };
        if known.is_resp3 != wanted.is_resp3 {
            set(&[b"HELLO", if wanted.is_resp3 { b"3" } else { b"2" }]);
        }
        if known.database != wanted.database {
            set(&[b"SELECT", wanted.database.0.to_string().as_bytes()]);
        }
        if known.no_touch != wanted.no_touch {
            let mode: &[u8] = if wanted.no_touch { b"ON" } else { b"OFF" };
            set(&[b"CLIENT", b"NO-TOUCH", mode]);
        }
        self.settings = wanted;
        let settings_bytes = self.output.len() - start;
        for command in commands {
            encode_command(command, &mut self.output);
        }
        Span {
            bytes: self.output.len() - start,
            settings_bytes,
            settings_replies,
            queued_replies: commands.len() - 1,
        }
    }

    /// The commands of the request that begins at `start` in the output.
    pub(super) fn commands(&self, start: usize, span: Span) -> &[u8] {
        &self.output[start..][span.settings_bytes..span.bytes]
    }

    /// Writes as much as possible. If the link is broken, reading reports that, after the frames that
    /// did arrive.
    pub(super) fn write(&mut self, context: &mut Context<'_>) {
        let stream = self.channel.stream();
        while let Some(unwritten @ [_, ..]) = self.output.get(self.written..) {
            match stream.try_write(unwritten) {
                Ok(count @ 1..) => self.written += count,
                Err(error)
                    if error.kind() == io::ErrorKind::WouldBlock
                        && stream.poll_writable(context).is_ready() => {}
                Ok(0) | Err(_) => return,
            }
        }
    }
}
