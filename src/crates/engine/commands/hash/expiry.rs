//! Hash field expiry: HEXPIRE, HTTL, HPERSIST and their variants. The handlers are in `subkeys`.

use crate::command::Arity::AtLeast;
use crate::command::{Argument, ArgumentKind, Command, Flags, Group, KeySpec};
use crate::commands::expiry::CONDITION;
use crate::commands::subkeys::{
    expire, expire_at, expire_time, persist, pexpire, pexpire_at, pexpire_time, pttl, ttl,
};
use crate::execute::Handler;
use crate::values::hash::HashValue;

pub(super) const FIELDS: Argument = Argument::block(
    "fields",
    &[
        Argument::integer("numfields"),
        Argument::string("field").multiple(),
    ],
)
.token("FIELDS");

const ONLY_FIELDS: &[Argument] = &[Argument::key("key"), FIELDS];
const COMPLEXITY: &str = "O(N) in the number of fields named";

pub(super) const HEXPIRE: Command<Handler> =
    Command::write("hexpire", Group::Hash, expire::<HashValue>)
        .arity(AtLeast(6))
        .flags(Flags::DENY_OOM)
        .keys(&[KeySpec::CHANGE])
        .fast()
        .logs_arguments()
        .doc(
            "7.4.0",
            COMPLEXITY,
            "Sets the TTL of hash fields in seconds.",
            &[
                Argument::key("key"),
                Argument::integer("seconds"),
                CONDITION,
                FIELDS,
            ],
        );

pub(super) const HPEXPIRE: Command<Handler> =
    Command::write("hpexpire", Group::Hash, pexpire::<HashValue>)
        .arity(AtLeast(6))
        .flags(Flags::DENY_OOM)
        .keys(&[KeySpec::CHANGE])
        .fast()
        .logs_arguments()
        .doc(
            "7.4.0",
            COMPLEXITY,
            "Sets the TTL of hash fields in milliseconds.",
            &[
                Argument::key("key"),
                Argument::integer("milliseconds"),
                CONDITION,
                FIELDS,
            ],
        );

pub(super) const HEXPIREAT: Command<Handler> =
    Command::write("hexpireat", Group::Hash, expire_at::<HashValue>)
        .arity(AtLeast(6))
        .flags(Flags::DENY_OOM)
        .keys(&[KeySpec::CHANGE])
        .fast()
        .logs_arguments()
        .doc(
            "7.4.0",
            COMPLEXITY,
            "Sets the expiry of hash fields as a Unix time in seconds.",
            &[
                Argument::key("key"),
                Argument::new("unix-time-seconds", ArgumentKind::UnixTime),
                CONDITION,
                FIELDS,
            ],
        );

pub(super) const HPEXPIREAT: Command<Handler> =
    Command::write("hpexpireat", Group::Hash, pexpire_at::<HashValue>)
        .arity(AtLeast(6))
        .flags(Flags::DENY_OOM)
        .keys(&[KeySpec::CHANGE])
        .fast()
        .logs_arguments()
        .doc(
            "7.4.0",
            COMPLEXITY,
            "Sets the expiry of hash fields as a Unix time in milliseconds.",
            &[
                Argument::key("key"),
                Argument::new("unix-time-milliseconds", ArgumentKind::UnixTime),
                CONDITION,
                FIELDS,
            ],
        );

pub(super) const HTTL: Command<Handler> = Command::read("httl", Group::Hash, ttl::<HashValue>)
    .arity(AtLeast(5))
    .keys(&[KeySpec::READ])
    .flags(Flags::REPORTS_TIME)
    .fast()
    .doc(
        "7.4.0",
        COMPLEXITY,
        "Returns the remaining TTL of hash fields in seconds.",
        ONLY_FIELDS,
    );

pub(super) const HPTTL: Command<Handler> = Command::read("hpttl", Group::Hash, pttl::<HashValue>)
    .arity(AtLeast(5))
    .keys(&[KeySpec::READ])
    .flags(Flags::REPORTS_TIME)
    .fast()
    .doc(
        "7.4.0",
        COMPLEXITY,
        "Returns the remaining TTL of hash fields in milliseconds.",
        ONLY_FIELDS,
    );

pub(super) const HEXPIRETIME: Command<Handler> =
    Command::read("hexpiretime", Group::Hash, expire_time::<HashValue>)
        .arity(AtLeast(5))
        .keys(&[KeySpec::READ])
        .flags(Flags::REPORTS_TIME)
        .fast()
        .doc(
            "7.4.0",
            COMPLEXITY,
            "Returns the Unix time in seconds at which fields expire.",
            ONLY_FIELDS,
        );

pub(super) const HPEXPIRETIME: Command<Handler> =
    Command::read("hpexpiretime", Group::Hash, pexpire_time::<HashValue>)
        .arity(AtLeast(5))
        .keys(&[KeySpec::READ])
        .flags(Flags::REPORTS_TIME)
        .fast()
        .doc(
            "7.4.0",
            COMPLEXITY,
            "Returns the Unix time in milliseconds at which fields expire.",
            ONLY_FIELDS,
        );

pub(super) const HPERSIST: Command<Handler> =
    Command::write("hpersist", Group::Hash, persist::<HashValue>)
        .arity(AtLeast(5))
        .keys(&[KeySpec::CHANGE])
        .fast()
        .logs_arguments()
        .accumulates()
        .doc(
            "7.4.0",
            COMPLEXITY,
            "Removes the TTLs of fields.",
            ONLY_FIELDS,
        );

#[cfg(test)]
mod tests;
