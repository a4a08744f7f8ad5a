//! How machines are numbered.
//!
//! Node ids repeat in every Raft group, as they do in a real deployment. A machine's number is
//! unique: node 2 of group 3 is on host 32. In group 0, hosts and node ids are the same.

/// More than any group has nodes.
const HOSTS_PER_GROUP: u64 = 10;

/// The number of a Raft group, from 0. It is not a shard id, which the servers choose.
pub(crate) type Group = usize;

pub(crate) const fn host_of(group: Group, member: u64) -> u64 {
    group as u64 * HOSTS_PER_GROUP + member
}

pub(crate) const fn group_of(host: u64) -> Group {
    (host / HOSTS_PER_GROUP) as Group
}

/// The id of a host's node in its group.
pub(crate) const fn member_of(host: u64) -> u64 {
    host % HOSTS_PER_GROUP
}

/// A group's machines have the numbers from 1 to this one.
pub(crate) const MACHINES_COUNT: u64 = 5;
/// The machine of a group that runs a second process with the id of another.
pub(crate) const TWIN: u64 = 9;
/// What is added to the number of a machine for that of its copy.
pub(crate) const COPIES_FROM: u64 = 10_000;

pub(crate) const fn is_copy(host: u64) -> bool {
    host >= COPIES_FROM
}
