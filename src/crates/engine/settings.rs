//! Replicated settings: the option values that the Raft log holds, and the control effect that
//! changes them. Here they are only text. The server interprets them, and replay never reads them.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::control::CONFIG;
use crate::effects::Effects;
use crate::keyspace::{DatabaseIndex, Keyspace};
use crate::options::Compatibility;

/// The snapshot field of one setting: `name revision`, and ` value` unless it was removed.
pub(crate) const SETTING_FIELD: &[u8] = b"hf-config";
/// The snapshot field of one of the leader's own values: `name value`.
pub(crate) const LEADER_FIELD: &[u8] = b"hf-config-leader";

/// The options with the login for a primary, which are the only secret settings.
pub const PRIMARY_LOGIN: [&str; 2] = ["masteruser", "masterauth"];

/// Option values by name.
pub type Values = BTreeMap<Box<[u8]>, Box<[u8]>>;

/// What the log says about one option.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Setting {
    /// How often the option was set or removed.
    pub revision: u64,
    /// `None` once it has been removed.
    pub value: Option<Box<[u8]>>,
}

/// All replicated settings. A clone shares them, and compares equal in constant time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SettingStore(Arc<Contents>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Contents {
    settings: BTreeMap<Box<[u8]>, Setting>,
    leader: Values,
}

/// The arguments of the effect `HOLDFAST.CONFIG`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// `SET name value ...`: these values apply on all nodes.
    Set(Values),
    /// `UNSET name ...`: each node uses its own configuration for these options again.
    Unset(Vec<Box<[u8]>>),
    /// `LEADER name value ...`: replaces [`SettingStore::leader_values`].
    Leader(Values),
}

/// On the leader, applies a change and logs it.
pub fn log(keyspace: &mut Keyspace, effects: &mut Effects, change: Change) {
    effects.push(DatabaseIndex(0), &change.words());
    if !matches!(change, Change::Leader(_)) {
        // Like an ACL change, a setting may show in any reply.
        keyspace.dirty.mark_users();
    }
    keyspace.settings.apply(change);
}

impl Change {
    /// Parses the arguments of the effect. Names and values need not be known.
    pub(crate) fn parse(arguments: &[&[u8]]) -> Option<Self> {
        let name = |name: &[u8]| (!name.contains(&b' ')).then(|| Box::<[u8]>::from(name));
        let values = |words: &[&[u8]]| {
            let (pairs, []) = words.as_chunks::<2>() else {
                return None;
            };
            let pair =
                |[option, value]: &[&[u8]; 2]| Some((name(option)?, Box::<[u8]>::from(*value)));
            pairs.iter().map(pair).collect::<Option<Values>>()
        };
        match arguments {
            [b"SET", words @ ..] => values(words).map(Self::Set),
            [b"LEADER", words @ ..] => values(words).map(Self::Leader),
            [b"UNSET", names @ ..] => {
                let names: Option<_> = names.iter().copied().map(name).collect();
                names.map(Self::Unset)
            }
            _ => None,
        }
    }

    fn words(&self) -> Vec<&[u8]> {
        fn flat(values: &Values) -> Vec<&[u8]> {
            let pairs = values.iter().map(|(name, value)| [&**name, &**value]);
            pairs.flatten().collect()
        }
        let (verb, rest): (&[u8], _) = match self {
            Self::Set(values) => (b"SET", flat(values)),
            Self::Leader(values) => (b"LEADER", flat(values)),
            Self::Unset(names) => (b"UNSET", names.iter().map(AsRef::as_ref).collect()),
        };
        [vec![CONFIG, verb], rest].concat()
    }
}

impl SettingStore {
    /// The setting with this name, if it was ever set.
    pub fn get(&self, name: &[u8]) -> Option<&Setting> {
        self.0.settings.get(name)
    }

    /// All settings that were ever set, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &Setting)> {
        self.0.settings.iter().map(|(name, it)| (&**name, it))
    }

    /// The leader's values where they are neither the replicated ones nor the defaults. With them,
    /// each node can tell where it differs from the leader.
    pub fn leader_values(&self) -> &Values {
        &self.0.leader
    }

    /// The mode in which the data was last served, unless the log has never left mode 7.
    pub fn compatibility(&self) -> Option<Compatibility> {
        let name = Compatibility::OPTION.as_bytes();
        let set = || self.get(name)?.value.as_ref();
        Compatibility::of_text(self.0.leader.get(name).or_else(set)?)
    }

    /// The mode that a field of a snapshot states. Of several, the last one counts.
    pub fn compatibility_in(field: &[u8], text: &[u8]) -> Option<Compatibility> {
        let mut store = Self::default();
        Self::is_field(field).then(|| store.put_field(field, text))??;
        store.compatibility()
    }

    /// Applies a change without logging it.
    pub fn apply(&mut self, change: Change) {
        let contents = Arc::make_mut(&mut self.0);
        match change {
            Change::Set(values) => {
                for (name, value) in values {
                    contents.put(name, Some(value));
                }
            }
            Change::Unset(names) => {
                for name in names {
                    contents.put(name, None);
                }
            }
            Change::Leader(values) => contents.leader = values,
        }
    }

    /// The names and values of the auxiliary fields that hold the store in a snapshot.
    pub fn fields(&self) -> impl Iterator<Item = (&'static [u8], Vec<u8>)> {
        let settings = self.iter().map(|(name, setting)| {
            let revision = setting.revision.to_string();
            let mut words = vec![name, revision.as_bytes()];
            words.extend(setting.value.as_deref());
            (SETTING_FIELD, words.join(&b' '))
        });
        let leader = self.0.leader.iter();
        settings.chain(leader.map(|(name, it)| (LEADER_FIELD, [&**name, &**it].join(&b' '))))
    }

    /// Whether [`fields`](Self::fields) has auxiliary fields of this name.
    pub fn is_field(name: &[u8]) -> bool {
        [SETTING_FIELD, LEADER_FIELD].contains(&name)
    }

    /// Adds one of the [`fields`](Self::fields). Returns `None` if it is malformed.
    pub fn put_field(&mut self, field: &[u8], text: &[u8]) -> Option<()> {
        let contents = Arc::make_mut(&mut self.0);
        if field == LEADER_FIELD {
            let (name, value) = first_word(text);
            contents.leader.insert(name.into(), value?.into());
        } else {
            let (name, setting) = parse_field(text)?;
            contents.settings.insert(name.into(), setting);
        }
        Some(())
    }
}

impl Contents {
    fn put(&mut self, name: Box<[u8]>, value: Option<Box<[u8]>>) {
        let setting = self.settings.entry(name).or_default();
        setting.revision = setting.revision.saturating_add(1);
        setting.value = value;
    }
}

/// Parses the snapshot field of a setting, which starts with its name.
pub fn parse_field(text: &[u8]) -> Option<(&[u8], Setting)> {
    let (name, rest) = first_word(text);
    let (revision, value) = first_word(rest?);
    let revision = std::str::from_utf8(revision).ok()?.parse().ok()?;
    let value = value.map(Box::from);
    Some((name, Setting { revision, value }))
}

/// Splits a text at its first space.
fn first_word(text: &[u8]) -> (&[u8], Option<&[u8]>) {
    let mut parts = text.splitn(2, |byte| *byte == b' ');
    (parts.next().unwrap_or_default(), parts.next())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::CommandTable;
    use crate::replay::replay;
    use crate::values::encodings::Encodings;

    fn change(line: &str) -> Option<Change> {
        let words: Vec<_> = line.split(',').map(str::as_bytes).collect();
        Change::parse(&words)
    }

    #[test]
    fn replay_and_snapshots_reproduce_the_settings() {
        let [mut leader, mut follower] =
            [1, 2].map(|it| Keyspace::new(1, Encodings::default(), it));
        let mut effects = Effects::default();
        for line in ["SET,a,1 2,empty,,gone,x", "UNSET,gone", "LEADER,a,,b,3 4"] {
            log(&mut leader, &mut effects, change(line).expect("valid"));
        }
        replay(&mut follower, &CommandTable::default(), &effects.take(), 1).expect("valid");
        assert_eq!(follower.settings, leader.settings);
        let gone = Setting {
            revision: 2,
            value: None,
        };
        assert_eq!(follower.settings.get(b"gone"), Some(&gone));

        let mut loaded = SettingStore::default();
        for (field, text) in leader.settings.fields() {
            assert!(SettingStore::is_field(field));
            loaded.put_field(field, &text).expect("well-formed");
        }
        assert_eq!(loaded, leader.settings);
        follower.reset();
        assert_eq!(follower.settings, SettingStore::default());
    }

    #[test]
    fn malformed_changes_and_fields_are_refused() {
        for line in ["SET,a", "LEADER,a", "SET,a b,1", "UNSET,a b", "OTHER"] {
            assert_eq!(change(line), None, "{line}");
        }
        for text in ["a", "a x 1"] {
            let put = SettingStore::default().put_field(SETTING_FIELD, text.as_bytes());
            assert_eq!(put, None, "{text}");
        }
    }
}
