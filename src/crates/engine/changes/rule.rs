//! A rule says which changes go to a stream. It is stored as the arguments that create it, so clients,
//! the log and snapshots share one parser.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::BytesMut;
use holdfast_resp::{encode_command, read_command};

use crate::args::Args;
use crate::error::{ChangesError, CommandError};
use crate::hashing::hash_slot;
use crate::keyspace::DatabaseIndex;
use crate::ledger::{KEY_PREFIX, owner_of};
use crate::number::parse_i64;

/// All rules, ordered by database and name. Clones share them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules(Arc<[Rule]>);

/// What CHANGES CREATE defines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The database of the captured keys and of the stream.
    pub database: DatabaseIndex,
    /// The name, which is the same on all shards.
    pub name: Box<[u8]>,
    /// The key of this shard's stream. A shard without slots has none.
    pub stream: Option<Box<[u8]>>,
    /// In ascending order, without duplicates.
    pub prefixes: Vec<Box<[u8]>>,
    /// MAXLEN.
    pub length_max: Option<u64>,
    pub(super) ops: Vec<Op>,
    pub(super) values: Values,
    /// The groups that its streams on this shard have had, and that nobody has destroyed.
    pub(super) groups: BTreeMap<Box<[u8]>, GroupState>,
    pub(super) recovered_at_ms: Option<i64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum GroupState {
    #[default]
    Current,
    /// It has not read since a recovery.
    Rewound,
}

/// What happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Op {
    Put,
    Ttl,
    Del,
    Expired,
    Evicted,
    Flush,
}

/// A choice among the values before and after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Values {
    pub(super) old: bool,
    pub(super) new: bool,
}

impl Rules {
    /// Whether there is no rule.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The rules in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Rule> + Clone {
        self.0.iter()
    }

    /// The rule with this name.
    pub fn named(&self, database: DatabaseIndex, name: &[u8]) -> Option<&Rule> {
        self.iter()
            .find(|rule| rule.database == database && *rule.name == *name)
    }

    /// Whether a key has a prefix of any rule.
    pub fn cover(&self, database: DatabaseIndex, key: &[u8]) -> bool {
        self.iter().any(|rule| rule.covers(database, key))
    }

    /// The keys of this shard's streams.
    pub fn streams(&self) -> impl Iterator<Item = (DatabaseIndex, &[u8])> {
        self.iter()
            .filter_map(|rule| Some((rule.database, rule.stream.as_deref()?)))
    }

    /// Whether a key is the stream of a rule.
    pub fn is_stream(&self, database: DatabaseIndex, key: &[u8]) -> bool {
        self.streams().any(|stream| stream == (database, key))
    }

    /// The slots of this shard's streams.
    pub fn slots(&self) -> BTreeSet<u16> {
        self.streams().map(|(_, key)| hash_slot(key)).collect()
    }

    /// The rules as all shards have them: without the keys and groups of their streams.
    #[must_use]
    pub fn unplaced(&self) -> Self {
        self.iter().map(Rule::unplaced).collect()
    }

    /// Adds the rules whose names are new.
    pub fn extend(&mut self, other: &Self) {
        let is_new = |rule: &&Rule| self.named(rule.database, &rule.name).is_none();
        let all = self.iter().chain(other.iter().filter(is_new));
        *self = all.cloned().collect();
    }

    /// When the data was last recovered while a rule existed, in Unix milliseconds.
    pub fn recovered_at_ms(&self) -> Option<i64> {
        self.iter().filter_map(|rule| rule.recovered_at_ms).max()
    }

    /// The stored form: a RESP array for each rule.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = BytesMut::new();
        self.iter().for_each(|rule| rule.encode(&mut bytes));
        bytes.into()
    }

    /// Parses what [`Self::encode`] writes.
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut rules = Vec::new();
        while !bytes.is_empty() {
            let mut words = Vec::new();
            bytes = bytes.get(read_command(bytes, &mut words).ok()?..)?;
            rules.push(Rule::decode(&words)?);
        }
        Some(rules.into_iter().collect())
    }
}

impl FromIterator<Rule> for Rules {
    fn from_iter<I: IntoIterator<Item = Rule>>(rules: I) -> Self {
        let mut rules = Vec::from_iter(rules);
        rules.sort_by(|one, other| (one.database, &one.name).cmp(&(other.database, &other.name)));
        Self(rules.into())
    }
}

impl Rule {
    /// Parses the arguments of CHANGES CREATE.
    ///
    /// # Errors
    /// An argument is missing, unknown, repeated or invalid.
    pub fn parse(database: DatabaseIndex, args: &mut Args<'_>) -> Result<Self, CommandError> {
        let name = args.next()?;
        if name.is_empty() || name.iter().any(|byte| b"{}".contains(byte)) {
            return Err(ChangesError::Name.into());
        }
        let (mut prefixes, mut ops, mut values, mut length_max) =
            (BTreeSet::new(), None, None, None);
        while !args.is_done() {
            if args.accept("PREFIX") {
                prefixes.insert(args.next()?);
            } else if ops.is_none() && args.accept("OPS") {
                ops = Some(Op::parse_list(args.next()?).ok_or(ChangesError::Ops)?);
            } else if values.is_none() && args.accept("VALUES") {
                values = Some(Values::parse(args.next()?).ok_or(ChangesError::Values)?);
            } else if length_max.is_none() && args.accept("MAXLEN") {
                let length = parse_i64(args.next()?).filter(|length| *length > 0);
                length_max = Some(length.ok_or(ChangesError::Length)?.unsigned_abs());
            } else {
                return Err(CommandError::Syntax);
            }
        }
        if prefixes.is_empty() {
            return Err(ChangesError::NoPrefix.into());
        }
        Ok(Self {
            database,
            name: name.into(),
            stream: None,
            prefixes: prefixes.into_iter().map(Box::from).collect(),
            length_max,
            ops: ops.unwrap_or_else(|| Op::ALL.into_iter().filter(|op| *op != Op::Ttl).collect()),
            values: values.unwrap_or(Values::NEW),
            groups: BTreeMap::new(),
            recovered_at_ms: None,
        })
    }

    /// The argument of OPS.
    pub fn ops_text(&self) -> String {
        let names: Vec<_> = self.ops.iter().map(|op| op.name()).collect();
        names.join(",")
    }

    /// The argument of VALUES.
    pub const fn values_text(&self) -> &'static str {
        self.values.name()
    }

    /// Of a ledger it covers only the key with its name, unless a prefix asks for the others.
    pub(super) fn covers(&self, database: DatabaseIndex, key: &[u8]) -> bool {
        let is_meant = |prefix: &[u8]| prefix.starts_with(KEY_PREFIX) || owner_of(key).is_none();
        let mut prefixes = self.prefixes.iter();
        self.database == database && prefixes.any(|it| key.starts_with(it) && is_meant(it))
    }

    /// Whether a key is its stream.
    pub fn fills(&self, database: DatabaseIndex, key: &[u8]) -> bool {
        self.database == database && self.stream.as_deref() == Some(key)
    }

    pub(super) fn unplaced(&self) -> Self {
        Self {
            stream: None,
            groups: BTreeMap::new(),
            recovered_at_ms: None,
            ..self.clone()
        }
    }

    fn encode(&self, bytes: &mut BytesMut) {
        let (database, ops) = (self.database.0.to_string(), self.ops_text());
        let length_max = self.length_max.map(|length| length.to_string());
        let stream = self.stream.as_deref().unwrap_or_default();
        let mut words: Vec<&[u8]> = vec![database.as_bytes(), stream, &self.name];
        for prefix in &self.prefixes {
            words.extend([b"PREFIX", &**prefix]);
        }
        words.extend(["OPS", &ops, "VALUES", self.values.name()].map(str::as_bytes));
        if let Some(length) = &length_max {
            words.extend([b"MAXLEN", length.as_bytes()]);
        }
        let recovered_at = self.recovered_at_ms.map(|ms| ms.to_string());
        if let Some(time) = &recovered_at {
            words.extend([b"RECOVERED", time.as_bytes()]);
        }
        for (name, state) in &self.groups {
            words.push(match state {
                GroupState::Current => b"GROUP",
                GroupState::Rewound => b"REWOUND",
            });
            words.push(name);
        }
        encode_command(&words, bytes);
    }

    fn decode(mut words: &[&[u8]]) -> Option<Self> {
        let (mut groups, mut recovered_at_ms) = (BTreeMap::new(), None);
        // The pairs that no client may give follow the arguments.
        while let [rest @ .., keyword, value] = words {
            match *keyword {
                b"GROUP" => _ = groups.insert(Box::from(*value), GroupState::Current),
                b"REWOUND" => _ = groups.insert(Box::from(*value), GroupState::Rewound),
                b"RECOVERED" => recovered_at_ms = Some(parse_i64(value)?),
                _ => break,
            }
            words = rest;
        }
        let [database, stream, arguments @ ..] = words else {
            return None;
        };
        let database = DatabaseIndex(parse_i64(database)?.try_into().ok()?);
        Some(Self {
            stream: (!stream.is_empty()).then(|| Box::from(*stream)),
            groups,
            recovered_at_ms,
            ..Self::parse(database, &mut Args::new(arguments, 0)).ok()?
        })
    }
}

impl Op {
    pub(super) const ALL: [Self; 6] = [
        Self::Put,
        Self::Ttl,
        Self::Del,
        Self::Expired,
        Self::Evicted,
        Self::Flush,
    ];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Ttl => "ttl",
            Self::Del => "del",
            Self::Expired => "expired",
            Self::Evicted => "evicted",
            Self::Flush => "flush",
        }
    }

    /// The named ops in order. A flush is always among them.
    fn parse_list(text: &[u8]) -> Option<Vec<Self>> {
        let mut ops = BTreeSet::from([Self::Flush]);
        for name in text.split(|byte| *byte == b',') {
            let mut all = Self::ALL.into_iter();
            ops.insert(all.find(|op| name.eq_ignore_ascii_case(op.name().as_bytes()))?);
        }
        Some(ops.into_iter().collect())
    }
}

impl Values {
    pub(super) const NONE: Self = Self {
        old: false,
        new: false,
    };
    const NEW: Self = Self {
        old: false,
        new: true,
    };

    pub(super) const fn name(self) -> &'static str {
        match (self.old, self.new) {
            (false, false) => "none",
            (false, true) => "new",
            (true, false) => "old",
            (true, true) => "both",
        }
    }

    fn parse(name: &[u8]) -> Option<Self> {
        let with_old = |old| [false, true].map(|new| Self { old, new });
        let mut all = [false, true].into_iter().flat_map(with_old);
        all.find(|values| name.eq_ignore_ascii_case(values.name().as_bytes()))
    }
}
