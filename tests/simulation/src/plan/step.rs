//! One step of a plan: `+DELAY ACTION [for DURATION]`.

use holdfast::server::simulation::{Tuning, check_arguments};

use super::condition::{commands, dialogue, expected};
use super::usage::{STEPS, usage};
use super::{Condition, Nodes, choice, number, time_ms};
use crate::disk::Damage;
use crate::machine::{arguments_of, tune};
use crate::network::{Direction, Handshake, Link};

/// The clock rates that the leases allow for, in the world's milliseconds per 1,000 of the node's.
const RATES_PERMILLE: std::ops::RangeInclusive<u64> = 850..=1190;
pub(super) const DAY_MS: i64 = 86_400_000;

#[derive(Clone, Debug)]
pub(crate) struct Step {
    /// Its line, without the delay.
    pub(crate) text: String,
    /// The time since the previous step has returned. Only steps that wait take time.
    pub(crate) delay_ms: u64,
    pub(crate) action: Action,
    /// How long its fault lasts, or how long it waits.
    pub(crate) lasts_ms: Option<u64>,
}

#[derive(Clone, Debug)]
pub(crate) enum Action {
    /// For each of the first nodes, with each of the second that is not among them.
    Between(Nodes, Nodes, LinkAction),
    /// For each node.
    At(Nodes, NodeAction),
    /// Starts copies of the nodes' directories at other addresses, with a list of their own.
    Clone(Nodes),
    /// Clients only read.
    Quiet,
    Heal,
    /// Ends the steps that meet the bootstrap, and starts the workloads.
    SetUp,
    /// Goes on when the condition holds, or after a time.
    When(Condition),
    /// Like `When`, but the condition must come to hold.
    Await(Condition),
    Check(Condition),
    /// Sends commands on a named connection, which is opened if need be.
    Send(String, Nodes, Vec<String>),
    /// The next reply on a named connection must contain this text.
    Expect(String, String),
    /// Like `Send`, and the last reply must contain this text.
    Ask(String, Nodes, Vec<String>, String),
    Close(String),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum LinkAction {
    /// Changes the links in both directions.
    Both(Link),
    /// Cuts the links from the first node to the second.
    Block,
    Reset,
    /// The next three concern the connections that the first node has opened. Only the second learns of this reset.
    HalfReset,
    Mute(Direction),
    Slow(Direction, u64),
    /// The first node sends the last OFFER of a slot move again, to the second node's shard.
    RepeatOffer,
}

#[derive(Clone, Debug)]
pub(crate) enum NodeAction {
    Kill,
    /// Any part of the unsynced data survives.
    PowerCut,
    /// None of it survives.
    HardCut,
    /// A power cut just before this sync of a file or folder, counted from 1.
    Tear(u64),
    /// By SIGTERM, or by this command.
    Stop(Option<String>),
    /// Starts or restarts it, with these flags for this start.
    Start(Vec<String>),
    Pause,
    /// Its command thread gets no events from Raft.
    Lag,
    NoDial,
    /// Its name look-ups fail.
    NoNames,
    SlowHandshake(Handshake),
    /// It waits for a CPU again and again, each time for up to this long.
    Starve(u64),
    /// If it has lost its leader, it campaigns as if it had won a pre-vote.
    Campaign,
    ClockRate(u64),
    ClockOffset(i64),
    SlowDisk(u64),
    StallDisk,
    FailSync,
    FillDisk,
    /// A snapshot as the node's own triggers request it, or by this command.
    Save(Option<String>),
    Wipe,
    Damage(Damage),
    /// Copies its directory under a name.
    Keep(String),
    Restore(String),
    /// Starts an empty node with its id on another machine.
    Twin,
    /// Restarts it at a new address.
    Move,
    /// Likewise, on a copy of its directory. The old machine keeps its own, and is off.
    Relocate,
    /// Starts that old machine.
    BootOld,
    /// Restarts a single node with a `cluster` list.
    Grow,
    /// Gives its later starts an option or flag, or takes that away.
    Configure(String, Option<String>),
    Member(Change),
    /// Transfers leadership to it, and waits for that.
    Lead,
    /// Sends commands, and takes any reply.
    Tell(Vec<String>),
    /// Sets a key to a value of this many KiB.
    Write(usize),
    /// Sets `maxmemory` to the room for this many keys, and the policy.
    LimitMemory(u64, String),
}

/// What an operator asks of the leader for a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Change {
    Add,
    Promote,
    Remove,
    Replace,
    Transfer,
    AddShard,
}

impl Step {
    pub(super) fn parse(line: &[&str]) -> Result<Self, String> {
        let (words, lasts_ms) = match line[1..] {
            [ref words @ .., "for", time] => (words, Some(time_ms(time)?)),
            _ => (&line[1..], None),
        };
        let action = Action::parse(words)?;
        if lasts_ms.is_some() && !action.lasts() {
            return Err("this step takes no `for`".to_owned());
        }
        Ok(Self {
            text: line[1..].join(" "),
            delay_ms: time_ms(&line[0][1..])?,
            action,
            lasts_ms,
        })
    }
}

impl Action {
    fn parse(words: &[&str]) -> Result<Self, String> {
        Ok(match *words {
            ["quiet"] => Self::Quiet,
            ["heal"] => Self::Heal,
            ["set-up"] => Self::SetUp,
            ["clone", nodes] => Self::Clone(Nodes::parse(nodes)?),
            ["when", ref rest @ ..] => Self::When(Condition::parse(rest)?),
            ["await", ref rest @ ..] => Self::Await(Condition::parse(rest)?),
            ["check", ref rest @ ..] => Self::Check(Condition::parse(rest)?),
            ["send", name, node, ref rest @ ..] => {
                Self::Send(name.to_owned(), Nodes::parse(node)?, commands(rest))
            }
            ["expect", name, ref text @ ..] => Self::Expect(name.to_owned(), expected(text)?),
            ["ask", name, node, ref rest @ ..] => {
                let (sent, wanted) = dialogue(rest)?;
                Self::Ask(name.to_owned(), Nodes::parse(node)?, sent, wanted)
            }
            ["close", name] => Self::Close(name.to_owned()),
            [verb, from, to, ref rest @ ..]
                if let Some(action) = LinkAction::parse(verb, rest)? =>
            {
                Self::Between(Nodes::parse(from)?, Nodes::parse(to)?, action)
            }
            [verb, nodes, ref rest @ ..] => {
                let action = NodeAction::parse(verb, rest)?;
                Self::At(Nodes::parse(nodes)?, action)
            }
            _ => return Err(usage(STEPS, words.first().unwrap_or(&""))),
        })
    }

    pub(crate) const fn is_harmless(&self) -> bool {
        matches!(
            self,
            Self::When(_)
                | Self::Await(_)
                | Self::Check(_)
                | Self::Expect(..)
                | Self::SetUp
                | Self::Quiet
                | Self::Heal
        )
    }

    const fn lasts(&self) -> bool {
        use NodeAction::*;
        match self {
            Self::Between(.., it) => matches!(
                it,
                LinkAction::Both(_) | LinkAction::Block | LinkAction::Slow(..)
            ),
            Self::At(
                _,
                Kill | PowerCut | HardCut | Stop(_) | Wipe | Damage(_) | Restore(_) | Move,
            )
            | Self::At(_, Pause | Lag | NoDial | SlowDisk(_) | FillDisk)
            | Self::At(
                _,
                NoNames | SlowHandshake(_) | Starve(_) | StallDisk | Relocate | BootOld,
            )
            | Self::When(_)
            | Self::Await(_)
            | Self::Check(_)
            | Self::Quiet
            | Self::Ask(..)
            | Self::Expect(..) => true,
            _ => false,
        }
    }
}

impl LinkAction {
    fn parse(verb: &str, arguments: &[&str]) -> Result<Option<Self>, String> {
        let link = Link::default();
        Ok(Some(match (verb, arguments) {
            ("cut", []) => Self::Both(Link::CUT),
            ("block", []) => Self::Block,
            ("lose", [percent]) => Self::Both(Link {
                loss_percent: number(percent, 0..=100)?,
                ..link
            }),
            ("delay", [least, most]) => Self::Both(Link {
                delay_ms: (number(least, 0..=time_ms(most)?)?, time_ms(most)?),
                ..link
            }),
            ("reset", []) => Self::Reset,
            ("half-reset", []) => Self::HalfReset,
            ("repeat-offer", []) => Self::RepeatOffer,
            ("mute", [direction]) => Self::Mute(choice(direction)?),
            ("slow", [direction, ms]) => Self::Slow(choice(direction)?, time_ms(ms)?),
            _ => return Ok(None),
        }))
    }
}

impl NodeAction {
    fn parse(verb: &str, arguments: &[&str]) -> Result<Self, String> {
        let command = || (!arguments.is_empty()).then(|| arguments.join(" "));
        Ok(match (verb, arguments) {
            ("kill", []) => Self::Kill,
            ("power-cut", []) => Self::PowerCut,
            ("hard-cut", []) => Self::HardCut,
            ("tear", [count]) => Self::Tear(number(count, 1..=1000)?),
            ("stop", [] | ["SHUTDOWN", ..]) => Self::Stop(command()),
            ("start", flags) => Self::Start(
                flags
                    .iter()
                    .map(|it| option(it, ""))
                    .collect::<Result<_, _>>()?,
            ),
            ("pause", []) => Self::Pause,
            ("lag", []) => Self::Lag,
            ("no-dial", []) => Self::NoDial,
            ("no-names", []) => Self::NoNames,
            ("slow-handshake", [count, ms]) => Self::SlowHandshake(Handshake {
                round_trips_count: number(count, 0..=10)?,
                work_ms: time_ms(ms)?,
            }),
            ("starve", [ms]) => Self::Starve(time_ms(ms)?),
            ("campaign", []) => Self::Campaign,
            ("clock-rate", [rate]) => Self::ClockRate(number(rate, RATES_PERMILLE)?),
            ("clock", [ms]) => Self::ClockOffset(number(ms, -DAY_MS..=DAY_MS)?),
            ("slow-disk", [ms]) => Self::SlowDisk(time_ms(ms)?),
            ("stall-disk", []) => Self::StallDisk,
            ("fail-sync", []) => Self::FailSync,
            ("fill-disk", []) => Self::FillDisk,
            ("save", [] | ["SAVE" | "BGSAVE" | "BGREWRITEAOF", ..]) => Self::Save(command()),
            ("wipe", []) => Self::Wipe,
            ("damage", [what]) => Self::Damage(choice(what)?),
            ("keep", [] | [_]) => Self::Keep(arguments.concat()),
            ("restore", [] | [_]) => Self::Restore(arguments.concat()),
            ("twin", []) => Self::Twin,
            ("move", []) => Self::Move,
            ("relocate", []) => Self::Relocate,
            ("boot-old", []) => Self::BootOld,
            ("grow", []) => Self::Grow,
            ("option", [name, value @ ..]) => {
                let value = value.join(" ");
                Self::Configure(option(name, &value)?, Some(value))
            }
            ("unset", [name]) => Self::Configure((*name).to_owned(), None),
            ("lead", []) => Self::Lead,
            ("tell", [_, ..]) => Self::Tell(commands(arguments)),
            ("write", [size]) => Self::Write(number(size, 1..=1 << 16)?),
            ("limit-memory", [count, policy]) => {
                option("maxmemory-policy", policy)?;
                Self::LimitMemory(number(count, 0..=1 << 20)?, (*policy).to_owned())
            }
            (_, []) if let Ok(change) = choice(verb) => Self::Member(change),
            _ => return Err(usage(STEPS, verb)),
        })
    }
}

/// The name of an option or flag, if the server takes it with this value.
fn option(name: &str, value: &str) -> Result<String, String> {
    check_arguments(&arguments_of(name, value))?;
    tune(&mut Tuning::default(), name, value)?;
    Ok(name.to_owned())
}
