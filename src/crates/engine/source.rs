//! The external source of a cluster's data: an import or a Redis primary.
//!
//! This is replicated state, so that every node and every later leader knows it. The server
//! interprets it, and replay never reads it.

use std::fmt;

use crate::control::SOURCE;
use crate::effects::{Effects, next_piece};
use crate::keyspace::{DatabaseIndex, Keyspace};

/// The snapshot field that holds the state.
pub const FIELD: &[u8] = b"hf-source";

/// The state. `Display` is its text in the log and in snapshots.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Source {
    /// What the keyspace holds.
    pub contents: Contents,
    /// The link to the primary that the leader replicates, if there is one.
    pub link: Option<Link>,
}

/// What the keyspace holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Contents {
    /// The cluster's own data, which nothing may replace.
    #[default]
    Own,
    /// A complete copy of a primary's data, which a full sync may replace.
    Copy,
    /// A part of an import or a full sync, or nothing of it yet. It must not be served.
    Partial,
}

/// A primary, and what the leader last reported about the link to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// The primary's host. It has no spaces. For a whole Redis Cluster, a comma and
    /// [`Source::cluster_nodes`] follow it.
    pub host: String,
    /// The primary's port.
    pub port: u16,
    /// The state of the link.
    pub state: LinkState,
    /// The committed replication offset.
    pub offset: u64,
    /// Why the link is down.
    pub error: Option<String>,
}

/// The state of a replication link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LinkState {
    /// Not connected.
    #[default]
    Down,
    /// A full synchronization is being received or loaded.
    Syncing,
    /// The primary is streaming commands.
    Up,
}

/// On the leader, replaces the state and logs that.
pub fn log(keyspace: &mut Keyspace, effects: &mut Effects, source: Source) {
    effects.push(DatabaseIndex(0), &[SOURCE, source.to_string().as_bytes()]);
    let old = keyspace.source.as_ref();
    if old.is_none_or(|old| (old.contents, old.primary()) != (source.contents, source.primary())) {
        // Like an ACL change, this decides which commands are accepted.
        keyspace.dirty.mark_users();
    }
    keyspace.source = Some(source);
}

/// The last state that the body of a batch logs.
pub fn last_in(mut body: &[u8]) -> Option<Source> {
    let (mut last, mut words) = (None, Vec::new());
    while !body.is_empty() {
        words.clear();
        let (_, length) = next_piece(body, &mut words).ok()?;
        if let [SOURCE, text] = words[..] {
            last = Source::parse(text);
        }
        body = body.get(length..)?;
    }
    last
}

impl Source {
    /// The state of a cluster that waits for its initial import.
    pub const AWAITED: Self = Self {
        contents: Contents::Partial,
        link: None,
    };

    /// The primary's host and port.
    pub fn primary(&self) -> Option<(&str, u16)> {
        let link = self.link.as_ref()?;
        Some((link.host.split(',').next()?, link.port))
    }

    /// If all masters of the primary's Redis Cluster are copied: the `host:port` of its known nodes,
    /// separated by commas.
    pub fn cluster_nodes(&self) -> Option<&str> {
        Some(self.link.as_ref()?.host.split_once(',')?.1)
    }

    /// Whether the keyspace has only a part of the data.
    pub fn is_partial(&self) -> bool {
        self.contents == Contents::Partial
    }

    /// Parses `contents [host port state offset [error]]`.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut words = std::str::from_utf8(text).ok()?.splitn(6, ' ');
        let contents = match words.next()? {
            "own" => Contents::Own,
            "copy" => Contents::Copy,
            "partial" => Contents::Partial,
            _ => return None,
        };
        let link = match words.next() {
            None => None,
            Some(host) => Some(Link {
                host: host.to_owned(),
                port: words.next()?.parse().ok()?,
                state: match words.next()? {
                    "down" => LinkState::Down,
                    "sync" => LinkState::Syncing,
                    "up" => LinkState::Up,
                    _ => return None,
                },
                offset: words.next()?.parse().ok()?,
                error: words.next().map(str::to_owned),
            }),
        };
        Some(Self { contents, link })
    }
}

impl fmt::Display for Source {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self.contents {
            Contents::Own => "own",
            Contents::Copy => "copy",
            Contents::Partial => "partial",
        })?;
        let Some(link) = &self.link else {
            return Ok(());
        };
        let state = match link.state {
            LinkState::Down => "down",
            LinkState::Syncing => "sync",
            LinkState::Up => "up",
        };
        let (host, port, offset) = (&link.host, link.port, link.offset);
        write!(formatter, " {host} {port} {state} {offset}")?;
        let mut error = link.error.iter();
        error.try_for_each(|error| write!(formatter, " {error}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::CommandTable;
    use crate::replay::replay;
    use crate::values::encodings::Encodings;

    #[test]
    fn replay_reproduces_each_stored_form() {
        let [mut leader, mut follower] =
            [1, 2].map(|it| Keyspace::new(1, Encodings::default(), it));
        for text in [
            "partial",
            "own ::1 6379 down 0 Connection refused (os error 111)",
            "partial redis.internal 6379 sync 0",
            "copy 10.0.0.9 6380 up 18446744073709551615",
            "copy redis.internal,10.0.0.1:7000,::1:7001 7000 up 9",
            "own",
        ] {
            let source = Source::parse(text.as_bytes()).expect(text);
            assert_eq!(source.to_string(), text);
            let mut effects = Effects::default();
            log(&mut leader, &mut effects, source.clone());
            let body = effects.take();
            replay(&mut follower, &CommandTable::default(), &body, 1).expect(text);
            assert_eq!(last_in(&body), follower.source);
            assert_eq!(follower.source, Some(source));
        }
        follower.reset();
        assert_eq!(follower.source, None);
    }

    #[test]
    fn malformed_texts_are_refused() {
        for text in ["", "all", "own a", "own a 65536 up 0", "own a 1 on 0"] {
            assert_eq!(Source::parse(text.as_bytes()), None, "{text}");
        }
    }
}
