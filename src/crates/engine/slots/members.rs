//! The shards of a deployment and their nodes. Each is one line of the [`SlotMap`](super::SlotMap):
//! `shard id version state group node ...`.
//!
//! Only a shard itself changes its record, and raises the version when it does. The others keep the
//! newest copy that they have seen. A retired shard keeps its record, so its id is never reused.

use std::collections::BTreeMap;
use std::fmt;

/// The first word of a shard's line.
pub(super) const TAG: &str = "shard";

/// The characters that must be escaped in an address, with their percent encodings.
const ESCAPES: [(&str, &str); 4] = [("%", "%25"), (" ", "%20"), (",", "%2C"), ("\n", "%0A")];

/// The records of all shards, by id. It is empty until a second shard is added.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shards(BTreeMap<u32, ShardRecord>);

/// What is known about one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardRecord {
    /// The record with the higher version wins.
    pub version: u64,
    /// Where it is in its life cycle.
    pub state: ShardState,
    /// The cluster id of its Raft group.
    pub group: u128,
    /// In the order of their ids.
    pub nodes: Vec<ShardNode>,
}

/// The life cycle of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardState {
    /// Its id is reserved, but it is not known to have joined.
    Joining,
    /// It may own and take slots.
    Active,
    /// It takes no further slots.
    Leaving,
    /// It has left for good.
    Retired,
}

/// One member of a shard's Raft group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardNode {
    /// Unique only within its shard.
    pub id: u64,
    /// Identifies its data directory.
    pub dir_id: u128,
    /// Its peer port, as `host:port`.
    pub peer_address: String,
    /// Its client port, as the membership lists it.
    pub client_address: String,
}

impl Shards {
    /// The record of a shard in any state.
    pub fn get(&self, id: u32) -> Option<&ShardRecord> {
        self.0.get(&id)
    }

    /// All records, in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = (u32, &ShardRecord)> {
        self.0.iter().map(|(id, record)| (*id, record))
    }

    /// The shards that have joined and have not retired, in the order of their ids.
    pub fn live(&self) -> impl Iterator<Item = (u32, &ShardRecord)> {
        self.iter().filter(|(_, record)| record.state.is_live())
    }

    /// Adds or replaces a record.
    pub fn put(&mut self, id: u32, record: ShardRecord) {
        self.0.insert(id, record);
    }

    /// Changes the state of a shard that has a record and has not retired.
    pub fn set_state(&mut self, id: u32, state: ShardState) {
        if let Some(record) = self.0.get_mut(&id)
            && record.state != state
            && record.state != ShardState::Retired
        {
            record.state = state;
            record.version += 1;
        }
    }

    /// Merges the newer records of another shard's map. The record of this shard, `own`, keeps its
    /// contents and gets a version above any conflicting copy, unless that copy is retired.
    pub fn learn(&mut self, own: u32, other: &Self) {
        for (id, theirs) in other.iter() {
            match self.0.get_mut(&id) {
                // A restore can roll back this shard's version.
                Some(ours) if id == own && theirs.state != ShardState::Retired => {
                    if theirs.version >= ours.version && theirs != ours {
                        ours.version = theirs.version.saturating_add(1);
                    }
                }
                Some(ours) if ours.rank() >= theirs.rank() => {}
                _ => self.put(id, theirs.clone()),
            }
        }
    }

    /// Adds the record in a line, given without its tag.
    pub(super) fn parse_line(&mut self, line: &str) -> Option<()> {
        let (id, record) = line.split_once(' ')?;
        let earlier = self.0.insert(id.parse().ok()?, ShardRecord::parse(record)?);
        earlier.is_none().then_some(())
    }
}

impl ShardRecord {
    /// Parses what `Display` writes.
    pub fn parse(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        Some(Self {
            version: words.next()?.parse().ok()?,
            state: ShardState::parse(words.next()?)?,
            group: u128::from_str_radix(words.next()?, 16).ok()?,
            nodes: words.map(ShardNode::parse).collect::<Option<_>>()?,
        })
    }

    /// Retirement is final, whatever the version.
    fn rank(&self) -> (bool, u64) {
        (self.state == ShardState::Retired, self.version)
    }
}

impl ShardState {
    /// Its name in replies and the log.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Joining => "joining",
            Self::Active => "active",
            Self::Leaving => "leaving",
            Self::Retired => "retired",
        }
    }

    /// Whether the shard has joined and has not retired.
    pub const fn is_live(self) -> bool {
        matches!(self, Self::Active | Self::Leaving)
    }

    fn parse(name: &str) -> Option<Self> {
        let mut states = [Self::Joining, Self::Active, Self::Leaving, Self::Retired].into_iter();
        states.find(|state| state.name() == name)
    }
}

impl ShardNode {
    fn parse(word: &str) -> Option<Self> {
        let mut fields = word.split(',');
        let node = Self {
            id: fields.next()?.parse().ok()?,
            dir_id: u128::from_str_radix(fields.next()?, 16).ok()?,
            peer_address: unescape(fields.next()?),
            client_address: unescape(fields.next()?),
        };
        fields.next().is_none().then_some(node)
    }
}

/// Writes each line with a newline before it.
impl fmt::Display for Shards {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.iter()
            .try_for_each(|(id, record)| write!(formatter, "\n{TAG} {id} {record}"))
    }
}

impl fmt::Display for ShardRecord {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (version, state, group) = (self.version, self.state.name(), self.group);
        write!(formatter, "{version} {state} {group:032x}")?;
        self.nodes.iter().try_for_each(|node| {
            let (peer, client) = (escape(&node.peer_address), escape(&node.client_address));
            write!(
                formatter,
                " {},{:032x},{peer},{client}",
                node.id, node.dir_id
            )
        })
    }
}

fn escape(text: &str) -> String {
    let pairs = ESCAPES.iter();
    pairs.fold(text.to_owned(), |text, (raw, code)| text.replace(raw, code))
}

fn unescape(text: &str) -> String {
    let pairs = ESCAPES.iter().rev();
    pairs.fold(text.to_owned(), |text, (raw, code)| text.replace(code, raw))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shards(lines: &[&str]) -> Shards {
        let mut shards = Shards::default();
        for line in lines {
            shards.parse_line(line).expect(line);
        }
        shards
    }

    #[test]
    fn the_newer_record_wins_and_retirement_is_final() {
        for (ours, theirs, want) in [
            ("2 1 joining a", "2 2 active a", "2 2 active a"),
            ("2 3 active b", "2 2 active a", "2 3 active b"),
            ("2 3 retired a", "2 9 active a", "2 3 retired a"),
            ("2 9 active a", "2 3 retired a", "2 3 retired a"),
            // Shard 1 is this one.
            ("1 2 active a", "1 2 active a", "1 2 active a"),
            ("1 2 active b", "1 5 leaving a", "1 6 active b"),
            ("1 2 active a", "1 1 retired a", "1 1 retired a"),
        ] {
            let mut merged = shards(&[ours]);
            merged.learn(1, &shards(&[theirs]));
            assert_eq!(merged, shards(&[want]), "{ours} + {theirs}");
        }
    }

    #[test]
    fn address_escaping_round_trips() {
        let address = "a b,c\n%20%";
        assert_eq!(escape(address), "a%20b%2Cc%0A%2520%25");
        assert_eq!(unescape(&escape(address)), address);
    }
}
