//! The servers that `check` gives a verdict for, and the verdicts.
//!
//! The supported RDB versions and type codes were tested against each released server.

use std::fmt;

use serde::Serialize;

/// A server that a file may be given to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub enum Target {
    /// Redis 6.2.
    #[serde(rename = "redis-6.2")]
    Redis6_2,
    /// Redis 7.0.
    #[serde(rename = "redis-7.0")]
    Redis7_0,
    /// Redis 7.2.
    #[serde(rename = "redis-7.2")]
    Redis7_2,
    /// Redis 8.12, the newest release of Redis 8.
    #[serde(rename = "redis-8")]
    Redis8,
    /// Valkey 8.
    #[serde(rename = "valkey-8")]
    Valkey8,
    /// Valkey 9.2, the newest release of Valkey 9.
    #[serde(rename = "valkey-9")]
    Valkey9,
    /// This version of Holdfast, importing the file.
    #[serde(rename = "holdfast")]
    Holdfast,
}

impl Target {
    /// The versions of Redis and Valkey, in the order in which verdicts are printed. Holdfast follows them.
    pub const ALL: [Self; 6] = [
        Self::Redis6_2,
        Self::Redis7_0,
        Self::Redis7_2,
        Self::Redis8,
        Self::Valkey8,
        Self::Valkey9,
    ];

    pub(crate) const fn is_redis(self) -> bool {
        !matches!(self, Self::Valkey8 | Self::Valkey9 | Self::Holdfast)
    }

    /// Its name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Redis6_2 => "Redis 6.2",
            Self::Redis7_0 => "Redis 7.0",
            Self::Redis7_2 => "Redis 7.2",
            Self::Redis8 => "Redis 8.12",
            Self::Valkey8 => "Valkey 8",
            Self::Valkey9 => "Valkey 9",
            Self::Holdfast => "Holdfast",
        }
    }
}

/// What a server would do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "action", rename_all = "lowercase")]
pub enum Action {
    /// Starts and loads the data.
    Loads {
        /// The number of keys loaded.
        keys: u64,
        /// The number of expired keys that it drops.
        expired: u64,
        /// Keys without elements, which it skips.
        empty: u64,
    },
    /// Does not start.
    Refuses {
        /// The reason.
        reason: String,
    },
    /// Starts, but silently loses data.
    Loses {
        /// The number of keys loaded.
        keys: u64,
        /// What is missing.
        what: String,
    },
    /// Changes the files so that data is lost for good.
    Destroys {
        /// What it does to which file.
        what: String,
    },
}

/// What one server would do with an input.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Verdict {
    /// The server.
    pub target: Target,
    /// What it would do.
    #[serde(flatten)]
    pub action: Action,
}

impl fmt::Display for Verdict {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: ", self.target.name())?;
        match &self.action {
            Action::Loads {
                keys,
                expired,
                empty,
            } => {
                write!(out, "loads {keys} keys")?;
                if *expired > 0 {
                    write!(out, ", drops {expired} expired")?;
                }
                if *empty > 0 {
                    write!(out, ", skips {empty} empty")?;
                }
                Ok(())
            }
            Action::Refuses { reason } => write!(out, "does not start: {reason}"),
            Action::Loses { keys, what } => {
                write!(out, "starts with {keys} keys and loses {what}")
            }
            Action::Destroys { what } => write!(out, "DESTROYS DATA: {what}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdicts_read_as_sentences_and_as_json() {
        let verdict = Verdict {
            target: Target::Redis7_0,
            action: Action::Loads {
                keys: 5,
                expired: 1,
                empty: 0,
            },
        };
        let want = "Redis 7.0: loads 5 keys, drops 1 expired";
        assert_eq!(verdict.to_string(), want);
        let json = serde_json::to_value(&verdict).expect("plain");
        assert_eq!(json["target"], "redis-7.0");
        assert_eq!(json["action"], "loads");
        assert_eq!(json["keys"], 5);
    }
}
