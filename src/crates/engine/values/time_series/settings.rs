//! The options of a time series.

/// How to handle a sample whose timestamp already exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DuplicatePolicy {
    /// It is refused.
    Block,
    /// The first one stays.
    First,
    /// The new value replaces the old one.
    Last,
    /// The smaller one stays.
    Min,
    /// The larger one stays.
    Max,
    /// The values are added.
    Sum,
}

impl DuplicatePolicy {
    const NAMES: [(Self, &'static str); 6] = [
        (Self::Block, "block"),
        (Self::First, "first"),
        (Self::Last, "last"),
        (Self::Min, "min"),
        (Self::Max, "max"),
        (Self::Sum, "sum"),
    ];

    /// Parses a name, ignoring case.
    pub fn parse(name: &[u8]) -> Option<Self> {
        let mut all = Self::NAMES.into_iter();
        all.find(|(_, known)| name.eq_ignore_ascii_case(known.as_bytes()))
            .map(|(policy, _)| policy)
    }

    /// Its name.
    pub fn name(self) -> &'static str {
        let mut all = Self::NAMES.into_iter();
        all.find(|&(known, _)| known == self)
            .map_or("", |(_, name)| name)
    }

    /// Combines two values with the same timestamp. `None` if the new one is rejected.
    pub fn combine(self, old: f64, new: f64) -> Option<f64> {
        let is_comparing = matches!(self, Self::Min | Self::Max | Self::Sum);
        if is_comparing && (old.is_nan() || new.is_nan()) {
            return None;
        }
        match self {
            Self::Block => None,
            Self::First => Some(old),
            Self::Last => Some(new),
            Self::Min => Some(old.min(new)),
            Self::Max => Some(old.max(new)),
            Self::Sum => Some(old + new),
        }
    }
}

/// The encoding of a chunk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Packing {
    /// Sixteen bytes each.
    Plain,
    /// Gorilla-compressed.
    #[default]
    Compressed,
}

/// The options of a time series.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Settings {
    /// The maximum age of a sample, relative to the latest one. 0 means unlimited.
    pub retention_ms: u64,
    /// Bytes of a chunk.
    pub chunk_bytes: u32,
    /// How new chunks hold their samples.
    pub packing: Packing,
    /// How to handle a sample whose timestamp already exists.
    pub duplicates: DuplicatePolicy,
    /// The maximum time difference of IGNORE.
    pub ignored_ms: u64,
    /// The maximum value difference of IGNORE. With the `Last` policy, a sample within both limits
    /// of the latest one is ignored.
    pub ignored_difference: f64,
}

impl Settings {
    /// The default chunk size.
    pub const CHUNK_BYTES: u32 = 4096;
    /// The smallest and the largest chunk.
    pub const CHUNK_BYTES_RANGE: std::ops::RangeInclusive<i64> = 48..=1_048_576;
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            retention_ms: 0,
            chunk_bytes: Self::CHUNK_BYTES,
            packing: Packing::default(),
            duplicates: DuplicatePolicy::Block,
            ignored_ms: 0,
            ignored_difference: 0.0,
        }
    }
}
