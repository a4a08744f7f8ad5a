//! `Exclusions`: the options that leave keys out of conversions, comparisons and reports.
//!
//! They narrow a `Selection`, which `restore` shares.

use std::sync::{Arc, Mutex};

use clap::Args;
use holdfast_engine::pattern;
use regex_automata::nfa::thompson::{self, pikevm};
use regex_automata::util::syntax;

use super::selection::Selection;
use crate::base::clock::replay_ms;
use crate::encode::format::Wanted;
use crate::model::key_stats::KeyInfo;
use crate::model::{Key, Kind};

/// The size limit of a compiled regular expression.
const REGEX_BYTES_MAX: usize = 64 << 20;

#[derive(Args, Clone, Debug, Default)]
pub(crate) struct Exclusions {
    /// Only keys that contain a match of this regular expression; repeatable, for any of several
    #[arg(long, value_name = "REGEX", value_parser = Regex::parse)]
    regex: Vec<Regex>,
    /// Leave out keys that match this glob pattern; repeatable
    #[arg(long, value_name = "GLOB")]
    exclude: Vec<String>,
    /// Leave out keys that contain a match of this regular expression; repeatable
    #[arg(long, value_name = "REGEX", value_parser = Regex::parse)]
    exclude_regex: Vec<Regex>,
    /// Leave out values of this type; repeatable
    #[arg(long, value_name = "TYPE")]
    exclude_type: Vec<Kind>,
    /// Leave out this database; repeatable
    #[arg(long, value_name = "NUMBER")]
    exclude_db: Vec<u64>,
    /// Leave out keys whose expiry time in the input has passed
    #[arg(long)]
    exclude_expired: bool,
}

impl Exclusions {
    pub(crate) const fn is_empty(&self) -> bool {
        self.regex.is_empty()
            && self.exclude.is_empty()
            && self.exclude_regex.is_empty()
            && self.exclude_type.is_empty()
            && self.exclude_db.is_empty()
            && !self.exclude_expired
    }

    /// `--regex` selects keys too. An output that only leaves some out is still meant to have all else.
    pub(crate) fn wanted_with(&self, selection: &Selection) -> Wanted {
        match self.regex.is_empty() {
            true => selection.wanted(),
            false => Wanted::SelectedKeys,
        }
    }

    pub(crate) fn keeps(&self, key: &Key) -> bool {
        let kind = Kind::of(&key.value);
        self.keeps_listed(&KeyInfo::head(
            key.database,
            &key.name,
            kind,
            key.expires_at_ms,
        ))
    }

    /// What both filters can tell before a value is decoded.
    pub(crate) fn with<'s>(
        &'s self,
        selection: &'s Selection,
    ) -> impl Fn(&KeyInfo<'_>) -> bool + 's {
        |key| selection.wants_listed(key) && self.keeps_listed(key)
    }

    pub(crate) fn keeps_listed(&self, key: &KeyInfo<'_>) -> bool {
        // One moment for the whole run, so that both sides of a comparison agree.
        let is_expired = |at_ms| self.exclude_expired && at_ms < replay_ms();
        self.keeps_name(key.database, key.name)
            && !self.exclude_type.contains(&key.kind)
            && !key.expires_at_ms.is_some_and(is_expired)
    }

    pub(crate) fn keeps_name(&self, database: u64, name: &[u8]) -> bool {
        let is_found = |regex: &Regex| regex.is_found_in(name);
        let matches = |glob: &String| pattern::matches(glob.as_bytes(), name);
        !self.exclude_db.contains(&database)
            && !self.exclude.iter().any(matches)
            && !self.exclude_regex.iter().any(is_found)
            && (self.regex.is_empty() || self.regex.iter().any(is_found))
    }
}

/// A regular expression over bytes, which matches in linear time.
#[derive(Clone, Debug)]
struct Regex {
    machine: pikevm::PikeVM,
    cache: Arc<Mutex<pikevm::Cache>>,
}

impl Regex {
    fn parse(text: &str) -> Result<Self, String> {
        let syntax = syntax::Config::new().utf8(false).dot_matches_new_line(true);
        let tree = syntax::parse_with(text, &syntax).map_err(|error| error.to_string())?;
        let config = thompson::Config::new().utf8(false);
        let machine = thompson::Compiler::new()
            .configure(config.nfa_size_limit(Some(REGEX_BYTES_MAX)))
            .build_from_hir(&tree)
            .and_then(pikevm::PikeVM::new_from_nfa)
            .map_err(|error| error.to_string())?;
        let cache = Arc::new(Mutex::new(machine.create_cache()));
        Ok(Self { machine, cache })
    }

    fn is_found_in(&self, name: &[u8]) -> bool {
        let mut cache = self.cache.lock().expect("a search does not panic");
        self.machine.is_match(&mut cache, name)
    }
}
