//! The versions of the JSON modules, and the releases in which their writes changed.

use crate::values::json::PathDialect;

/// A version as MODULE LIST gives it: 20803 is 2.8.3.
type Version = u32;

// RedisJSON fixes several release series at once. Each list has the first fixed release of each
// series. All series after the last one have the fix.

/// JSON.SET ignores matches inside other matches.
const OUTERMOST_SET: &[Version] = &[20612, 20804];
/// Filters can change the members of an object, and `[10]` no longer counts as inside `[1]`.
const MEMBER_FILTERS: &[Version] = &[20417, 20621, 20814, 80002, 80201];
/// Filters ignore scalars and accept terms with several values. Arrays change innermost first.
const CONTAINER_FILTERS: &[Version] = &[20418, 20623, 20818, 80004, 80210, 80403, 80601, 80791];
/// One release for each behaviour within RedisJSON 2.4 to 2.8, and within 8.
const RELEASES_2: [Version; 4] = [20800, 20804, 20814, 20818];
const RELEASES_8: [Version; 11] = [
    80000, 80002, 80004, 80200, 80201, 80210, 80400, 80403, 80600, 80601, 80800,
];

/// The server that wrote some RDB data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Server {
    #[default]
    Unknown,
    Redis(Version),
    Valkey,
    Holdfast,
}

impl Server {
    pub(super) fn redis(version: &[u8]) -> Self {
        let version = str::from_utf8(version).ok().and_then(parse_version);
        version.map_or(Self::Unknown, Self::Redis)
    }

    /// The modules that it may have had. Redis 8 comes with RedisJSON of its own series.
    pub(super) fn json_modules(self) -> Vec<JsonModule> {
        let of_eight = RELEASES_8.into_iter();
        let versions: Vec<Version> = match self {
            Self::Valkey => return vec![JsonModule::Valkey],
            Self::Holdfast => return vec![JsonModule::NATIVE],
            Self::Redis(version @ 80800..) => vec![version],
            Self::Redis(..70900) => RELEASES_2.into(),
            Self::Redis(version) => of_eight.filter(|it| it / 100 == version / 100).collect(),
            Self::Unknown => Vec::new(),
        };
        if versions.is_empty() {
            let all = RELEASES_2.into_iter().chain(RELEASES_8);
            return all
                .map(JsonModule::Redis)
                .chain([JsonModule::Valkey])
                .collect();
        }
        versions.into_iter().map(JsonModule::Redis).collect()
    }
}

/// An implementation of the JSON commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonModule {
    /// RedisJSON, with its version as MODULE LIST gives it.
    Redis(u32),
    /// valkey-json.
    Valkey,
}

impl JsonModule {
    /// This engine, which has every fix.
    pub(super) const NATIVE: Self = Self::Redis(Version::MAX);

    /// Parses a value of `holdfast-import-json-module`. `auto` gives `None`.
    ///
    /// # Errors
    /// The text that says which values there are.
    pub fn parse(text: &str) -> Result<Option<Self>, &'static str> {
        match text {
            "auto" => Ok(None),
            "valkey" => Ok(Some(Self::Valkey)),
            _ => parse_version(text)
                .or_else(|| text.parse().ok())
                .filter(|version| (10000..1_000_000).contains(version))
                .map(|version| Some(Self::Redis(version)))
                .ok_or("expected auto, valkey, or a version of RedisJSON such as 2.8.3 or 20803"),
        }
    }

    pub(super) fn keeps_empty_documents(self) -> bool {
        self == Self::Valkey || self.is_before(80000)
    }

    pub(super) const fn wraps_integers(self) -> bool {
        self.is_before(80780)
    }

    /// Arithmetic in an array of numbers is done in the narrow type that the array is stored in.
    pub(super) const fn narrows_elements(self) -> bool {
        matches!(self, Self::Redis(80380..80780))
    }

    pub(super) fn has_other_escapes(self) -> bool {
        self == Self::Valkey || self.is_before(80580)
    }

    pub(super) const fn deletes_repeated_matches(self) -> bool {
        self.is_before(Version::MAX)
    }

    /// Whether JSON.DEL removes such a value depends on where a binary search happens to land.
    pub(super) fn may_spare_repeated_matches(self) -> bool {
        self.lacks(OUTERMOST_SET)
    }

    pub(super) fn sets_nested_matches(self) -> bool {
        self.lacks(OUTERMOST_SET)
    }

    pub(super) fn compares_paths_as_text(self) -> bool {
        self.lacks(MEMBER_FILTERS)
    }

    pub(super) fn edits_matches_as_found(self) -> bool {
        self.lacks(CONTAINER_FILTERS)
    }

    pub(super) fn path_dialect(self) -> PathDialect {
        match self {
            // RedisJSON got its present JSONPath library in 2.4.
            Self::Valkey | Self::Redis(..20400) => PathDialect::Foreign,
            _ if self.lacks(MEMBER_FILTERS) => PathDialect::NoMemberFilters,
            _ if self.lacks(CONTAINER_FILTERS) => PathDialect::ScalarFilters,
            _ => PathDialect::Native,
        }
    }

    pub(super) const fn is_before(self, release: Version) -> bool {
        matches!(self, Self::Redis(version) if version < release)
    }

    fn lacks(self, fix: &[Version]) -> bool {
        let Self::Redis(version) = self else {
            return false;
        };
        let in_series = fix.iter().find(|first| *first / 100 == version / 100);
        in_series
            .or(fix.last())
            .is_some_and(|first| version < *first)
    }
}

/// Parses `major.minor.patch`.
fn parse_version(text: &str) -> Option<Version> {
    let part = |part: &str| part.parse().ok().filter(|number| *number < 100);
    match text
        .split('.')
        .map(part)
        .collect::<Option<Vec<Version>>>()?[..]
    {
        [major, minor, patch] => Some(major * 10000 + minor * 100 + patch),
        _ => None,
    }
}
