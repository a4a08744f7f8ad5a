//! How a step names its nodes. A role is looked up when the step runs.

use clap::ValueEnum;

use super::{choice, number};
use crate::hosts::{Group, MACHINES_COUNT, TWIN, group_of, member_of};

/// Roles in groups, such as `n2,leader/1`.
#[derive(Clone, Debug)]
pub(crate) struct Nodes(pub(crate) Vec<(Role, Group)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Role {
    #[value(skip)]
    Host(u64),
    /// The node that has led the latest term, even if it is down.
    Leader,
    /// The next voter after the leader, in the order of ids.
    Follower,
    /// The next voter after that one.
    Other,
    /// All members but the leader.
    Followers,
    Learner,
    /// The first machine that is no member.
    Spare,
    /// The group's machines that are in use.
    Group,
    /// Those of all groups.
    All,
    Copies,
    /// The first nodes of the last step that named any.
    It,
    /// The other end of the clients' connections.
    Clients,
}

impl Nodes {
    pub(super) fn parse(word: &str) -> Result<Self, String> {
        word.split(',')
            .map(role)
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

fn role(word: &str) -> Result<(Role, Group), String> {
    if let Some(Ok(host)) = word.strip_prefix('n').map(str::parse) {
        return match member_of(host) {
            1..=MACHINES_COUNT | TWIN => Ok((Role::Host(host), group_of(host))),
            _ => Err(format!(
                "{word:?} names no node: a group has n1 to n{MACHINES_COUNT}"
            )),
        };
    }
    let (name, group) = word.split_once('/').unwrap_or((word, "0"));
    let role = choice(name).map_err(|error| format!("{error}, nor a node such as n1"))?;
    Ok((role, number(group, 0..=999)?))
}
