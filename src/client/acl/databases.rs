//! The database rules of a selector (`alldbs`, `resetdbs`, `db=`), and which databases a command
//! line uses.

use std::collections::BTreeSet;

use holdfast_engine::command::Databases as Used;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::{Keyspace, number};

use super::check::Denied;
use super::rule::RuleError;
use crate::client::registry::Registered;

/// Where a command would run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DatabaseScope {
    pub(crate) selected: DatabaseIndex,
    /// How many databases exist. A command that names another one fails by itself.
    pub(crate) count: u32,
}

impl DatabaseScope {
    #[inline]
    pub(crate) fn new(keyspace: &Keyspace, selected: DatabaseIndex) -> Self {
        Self {
            selected,
            count: keyspace.databases_count(),
        }
    }

    /// The database that an argument names, if it exists.
    fn named(self, argument: &[u8]) -> Option<DatabaseIndex> {
        let index = u32::try_from(number::parse_i64(argument)?).ok()?;
        (index < self.count).then_some(DatabaseIndex(index))
    }
}

/// The databases that a selector may use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Databases {
    #[default]
    All,
    Only(BTreeSet<u32>),
}

impl Databases {
    /// Parses the list of a `db=` rule. A number may exceed `databases`, which differs by node.
    pub(super) fn parse(list: &[u8]) -> Result<Self, RuleError> {
        let parse = |word: &[u8]| {
            let digits = word.trim_prefix(b"-");
            if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
                return Err(RuleError::Syntax);
            }
            let index = String::from_utf8_lossy(word).parse::<i32>().ok();
            let index = index.and_then(|index| u32::try_from(index).ok());
            index.ok_or(RuleError::DatabaseOutOfRange)
        };
        let indexes = list.split(|&byte| byte == b',').map(parse);
        indexes.collect::<Result<_, _>>().map(Self::Only)
    }

    /// The `databases` field of ACL GETUSER. It is empty if none is allowed.
    pub(super) fn text(&self) -> String {
        match self {
            Self::All => "alldbs".to_owned(),
            Self::Only(indexes) if indexes.is_empty() => String::new(),
            Self::Only(indexes) => {
                let indexes: Vec<_> = indexes.iter().map(u32::to_string).collect();
                format!("db={}", indexes.join(","))
            }
        }
    }

    /// The rule that recreates this in a new selector. The default has none, so that Redis
    /// can parse the user.
    pub(super) fn rule(&self) -> String {
        match self {
            Self::All => String::new(),
            Self::Only(indexes) if indexes.is_empty() => "resetdbs".to_owned(),
            Self::Only(_) => self.text(),
        }
    }

    /// Checks every database that the command line uses. The line need not be well-formed.
    pub(super) fn check(
        &self,
        command: &Registered,
        arguments: &[&[u8]],
        scope: DatabaseScope,
    ) -> Result<(), Denied> {
        let Self::Only(allowed) = self else {
            return Ok(());
        };
        let is_implied_allowed = match command.databases() {
            Used::None if command.spec.key_accesses(arguments).is_empty() => true,
            Used::Selects | Used::Swaps => true,
            Used::First => allowed.contains(&0),
            Used::None | Used::Selected | Used::Moves | Used::Copies => {
                allowed.contains(&scope.selected.0)
            }
            _ => false,
        };
        if !is_implied_allowed {
            return Err(Denied::Database(0));
        }
        let is_denied = |&at: &usize| {
            scope
                .named(arguments[at])
                .is_some_and(|named| !allowed.contains(&named.0))
        };
        let denied = command.rules.database_positions(arguments).find(is_denied);
        denied.map_or(Ok(()), |at| Err(Denied::Database(at)))
    }
}
