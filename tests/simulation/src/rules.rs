//! The rules that a run can violate. A plan that goes beyond a promise of the manual waives the rules
//! that rest on it (`world::promises`); nothing else hides a violation.

use std::fmt;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// How many words of a message tell violations of one rule apart.
const KIND_WORDS_COUNT: usize = 7;

/// What precedes the reply in the text of a failed expectation.
pub(crate) const FOUND_REPLY: &str = "the reply is ";

/// What must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
pub enum Rule {
    /// No code panics, aborts or hangs.
    Panic,
    /// The plan's own `await`, `check` and `expect` steps hold.
    Expectation,
    /// A node with intact data starts, and exits only when told to.
    Exit,
    /// A quorum has synced each committed entry, and a restarted log has every vote and entry that it had synced.
    /// A node has the volumes of its ledgers.
    Durability,
    /// All nodes commit the same entries in order, and a term has one leader.
    Log,
    /// A node has the data that the committed entries give.
    Digest,
    /// Only one database acknowledges writes at a deployment's addresses.
    OneDatabase,
    /// A node leads only with the directory that its membership names.
    LeaderIdentity,
    /// Copies at other addresses take no part in the original.
    Copies,
    /// A write is lost only if the plan has destroyed it on a majority, or has accepted its loss.
    LostWrite,
    /// Once faults end and a majority has its data, every node serves or says what it waits for.
    Liveness,
    /// While a quorum is up and within the manual's limits, writes resume in time. Attempts to connect are bounded.
    Progress,
    /// Each command gets its reply, and each piece of background work is done, in the manual's time.
    Deadline,
    /// No client gets `UNKNOWN` sooner than the manual says.
    EarlyUnknown,
    /// Members change only by an operator's order, or by the rules of self-repair.
    Repair,
    /// A read lease is on its leader's record, and neither the leader nor the voters change meanwhile.
    Lease,
    /// A slot has one owner, and moves with all of its keys.
    Slots,
    /// The committed effects explain each reply and message when it arrives, and the requests explain each effect.
    History,
    /// A reply is one that a single server could give, or an error that the faults so far allow.
    Reply,
    /// A change stream has each change of a key of any type once, in the batch that makes it.
    Changes,
    /// A session expires on time, and for good. The log's time does not jump.
    Expiry,
    /// Locks and ONCE records last their TTL, whatever the wall clocks show.
    Locks,
    /// A login sees every acknowledged change of its user.
    Logins,
    /// Each reply and each committed effect is what the engine alone gives on the log, for that connection.
    Commands,
    /// No write runs after a change of its watched key, or after the resend that replaced it.
    Order,
    /// A tracking client is told of each change. In planned events, a BCAST client is told the key.
    Cache,
    /// Each change of a key has a keyspace notification, and each notification has a committed effect.
    Notifications,
    /// A subscriber hears each message of its shard once and in order, until it is closed or told that its channel has moved.
    Messages,
    /// A failover runs no PUBLISH a second time.
    RepeatedMessages,
    /// Only faults lose or reorder the messages between shards, and planned events do not.
    ShardMessages,
    /// PUBSUB NUMSUB and PUBLISH count the leader's subscribers, and in planned events also those on their way.
    SubscriberCount,
    /// A ledger books each acknowledged payment once, and none after `REFUSED` or VOID. Its replies agree with its journal,
    /// and no plain command changes it.
    Ledger,
}

/// A broken rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// The rule.
    pub rule: Rule,
    /// What was seen.
    pub text: String,
}

impl Rule {
    pub(crate) fn broken(self, text: impl Into<String>) -> Violation {
        let text = text.into();
        Violation { rule: self, text }
    }

    /// Fails with the first of these findings.
    pub(crate) fn forbid(self, found: impl IntoIterator<Item = String>) -> Result<(), Violation> {
        found
            .into_iter()
            .next()
            .map_or(Ok(()), |text| Err(self.broken(text)))
    }

    /// The rules from this one on, in the order of their declaration.
    pub(crate) fn and_later(self) -> Vec<Self> {
        let all = Self::value_variants().iter().copied();
        all.filter(|it| *it >= self).collect()
    }
}

impl Violation {
    /// What equal violations of different runs have in common. Some rules cover many causes, so the first
    /// words of their messages count too.
    #[must_use]
    pub fn kind(&self) -> String {
        let count = match self.rule {
            Rule::Panic
            | Rule::Exit
            | Rule::Reply
            | Rule::Expectation
            | Rule::Liveness
            | Rule::Progress => KIND_WORDS_COUNT,
            Rule::Deadline => 2,
            _ => 0,
        };
        let summary = self.text.split(';').next().unwrap_or_default();
        let words = summary.split(|it: char| !it.is_ascii_alphanumeric());
        let words = words.filter(|it| it.len() > 2 && !it.contains(|it: char| it.is_ascii_digit()));
        let words = words.take(count).map(str::to_ascii_lowercase);
        Vec::from_iter([self.rule.to_string()].into_iter().chain(words)).join("-")
    }
}

/// An error of a client's connection is a wrong reply, unless it names another rule.
impl From<String> for Violation {
    fn from(text: String) -> Self {
        Rule::Reply.broken(text)
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.rule, self.text)
    }
}
