//! Counts the data that another server could not store. Snapshots count it for Redis 7.0, and
//! exports for their target. See "Redis-readable snapshots" in `docs/internals/invariants.md`.
//!
//! Every loss is counted, and the first few affected keys are named.

use std::collections::BTreeMap;

use holdfast_config::ExportTarget;
use holdfast_engine::saved::Beyond;
use holdfast_engine::state::Kind;
use holdfast_formats::rdb::{FileVersion, StreamLayout};

/// How many keys are named for each kind of loss.
const NAMED_KEYS_MAX: usize = 10;
/// Longer key names are truncated.
const NAME_BYTES_MAX: usize = 100;

/// The RDB version that the target loads.
pub(crate) const fn file_version(target: ExportTarget) -> FileVersion {
    match target {
        ExportTarget::Redis7_0 => FileVersion::Redis(10),
        ExportTarget::Redis7_4 | ExportTarget::Redis8 | ExportTarget::Stack => {
            FileVersion::Redis(12)
        }
        ExportTarget::Redis8_8 => FileVersion::Redis(14),
        ExportTarget::Valkey9 => FileVersion::Valkey(80),
        ExportTarget::Redis8_12 => FileVersion::Redis(17),
    }
}

/// The newest layout of streams that the target loads.
pub(crate) const fn stream_layout_max(target: ExportTarget) -> StreamLayout {
    match target {
        ExportTarget::Redis7_0 => StreamLayout::Two,
        _ if keeps(target, Beyond::StreamState) => StreamLayout::Four,
        _ => StreamLayout::Three,
    }
}

/// Whether the target can store this kind of data.
pub(crate) const fn keeps(target: ExportTarget, beyond: Beyond) -> bool {
    use ExportTarget::{Redis7_0, Redis7_4, Redis8, Redis8_8, Redis8_12, Stack, Valkey9};
    match (target, beyond) {
        (Redis8_12, _) | (Redis8_8, Beyond::StreamState) => true,
        (_, Beyond::StreamState | Beyond::MemberDeadlines | Beyond::Blessing) => false,
        (Redis7_0, _) | (Redis7_4 | Valkey9, Beyond::Bloom | Beyond::TimeSeries | Beyond::Json) => {
            false
        }
        (Redis7_4 | Valkey9, Beyond::FieldDeadlines) | (Redis8 | Redis8_8 | Stack, _) => true,
    }
}

/// The modules of Redis 8 that a server lacks. It exits at an RDB file with a value of theirs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MissingModules(pub(crate) u32);

impl MissingModules {
    /// In the order of their bits, which replication ids hold.
    const ALL: [(&[u8], Beyond); 3] = [
        (b"ReJSON", Beyond::Json),
        (b"bf", Beyond::Bloom),
        (b"timeseries", Beyond::TimeSeries),
    ];

    /// `is_loaded` gets the name of a module.
    pub(crate) fn all_but(is_loaded: impl Fn(&[u8]) -> bool) -> Self {
        let bits = Self::ALL
            .iter()
            .map(|(name, _)| u32::from(!is_loaded(name)));
        Self(bits.rfold(0, |all, bit| all << 1 | bit))
    }

    /// Whether the module for this kind of data is missing.
    pub(crate) fn has(self, beyond: Beyond) -> bool {
        let bit = Self::ALL.iter().position(|(_, it)| *it == beyond);
        bit.is_some_and(|bit| self.0 >> bit & 1 == 1)
    }
}

/// One kind of loss.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Loss {
    /// What is lost.
    pub(crate) name: &'static str,
    /// The number of affected keys, scripts or users.
    pub(crate) count: u64,
    /// The first affected keys, escaped.
    keys: Vec<String>,
}

impl Loss {
    /// The named keys, separated by spaces.
    #[must_use]
    pub(crate) fn named(&self) -> String {
        self.keys.join(" ")
    }
}

/// The losses, by kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Losses(BTreeMap<&'static str, Loss>);

impl Losses {
    /// Counts an affected key.
    pub(crate) fn add(&mut self, beyond: Beyond, key: &[u8]) {
        let loss = self.entry(name_of(beyond));
        loss.count += 1;
        if loss.keys.len() < NAMED_KEYS_MAX {
            let shown = key.get(..NAME_BYTES_MAX).unwrap_or(key);
            loss.keys.push(shown.escape_ascii().to_string());
        }
    }

    /// Counts lost items that are not keys.
    pub(crate) fn add_items(&mut self, name: &'static str, count: u64) {
        if count > 0 {
            self.entry(name).count += count;
        }
    }

    fn entry(&mut self, name: &'static str) -> &mut Loss {
        self.0.entry(name).or_insert(Loss {
            name,
            count: 0,
            keys: Vec::new(),
        })
    }

    /// Whether any key has this kind of data.
    pub(crate) fn has(&self, beyond: Beyond) -> bool {
        self.0.contains_key(name_of(beyond))
    }

    /// The losses, ordered by name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Loss> {
        self.0.values()
    }

    /// The total number of affected keys, scripts and users. Settings are listed, but are not data.
    #[must_use]
    pub(crate) fn count(&self) -> u64 {
        let is_data = |loss: &&Loss| Kind::all().all(|it| it.is_data() || it.name() != loss.name);
        self.iter().filter(is_data).map(|loss| loss.count).sum()
    }

    /// All losses on one line, for INFO.
    #[must_use]
    pub(crate) fn in_one_line(&self) -> String {
        let parts = self.iter().map(|loss| {
            let (name, count, keys) = (loss.name, loss.count, loss.named());
            format!("{name}={count} {keys}").trim_end().to_owned()
        });
        parts.collect::<Vec<_>>().join("; ")
    }
}

const fn name_of(beyond: Beyond) -> &'static str {
    match beyond {
        Beyond::FieldDeadlines => "deadlines of hash fields",
        Beyond::MemberDeadlines => "deadlines of set members",
        Beyond::Blessing => "BLESS flags",
        Beyond::StreamState => "XNACK and IDMP state of streams",
        Beyond::Bloom => "Bloom filters",
        Beyond::TimeSeries => "time series",
        Beyond::Json => "JSON documents",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn losses_name_the_first_keys_and_count_all() {
        let mut losses = Losses::default();
        for number in 0..12 {
            losses.add(Beyond::Bloom, format!("key {number}\n").as_bytes());
        }
        losses.add(Beyond::FieldDeadlines, b"hash");
        losses.add_items("ACL users", 0);
        let named: Vec<String> = (0..10).map(|number| format!("key {number}\\n")).collect();
        let expected = format!(
            "Bloom filters=12 {}; deadlines of hash fields=1 hash",
            named.join(" ")
        );
        assert_eq!(losses.in_one_line(), expected);
        assert_eq!(losses.count(), 13);
    }

    #[test]
    fn each_target_keeps_the_types_that_it_supports() {
        let kept = |name: &[u8]| {
            let target = ExportTarget::of_name(name).expect("a target");
            [Beyond::FieldDeadlines, Beyond::Bloom, Beyond::TimeSeries].map(|it| keeps(target, it))
        };
        assert_eq!(kept(b"7.0"), [false, false, false]);
        assert_eq!(kept(b"7.4"), [true, false, false]);
        assert_eq!(kept(b"valkey9"), [true, false, false]);
        assert_eq!(kept(b"8"), [true, true, true]);
        assert_eq!(kept(b"STACK"), [true, true, true]);
        assert_eq!(ExportTarget::of_name(b"6"), None);
    }
}
