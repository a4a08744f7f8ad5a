//! How the metadata of commands differs in Redis 8.8 from their definitions, which follow Redis 7.0.

use holdfast_engine::command::Arity::{self, AtLeast, Exactly};
use holdfast_engine::command::{Categories, Flags, KeySpec, Spec};

/// A destination that is overwritten, and its sources.
const STORE_KEYS: &[KeySpec] = &[KeySpec::OVERWRITE, KeySpec::READ.index(2).range(-1, 1)];

/// The part of a command's definition that depends on `holdfast-compatibility`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Metadata {
    pub(crate) arity: Arity,
    pub(crate) flags: Flags,
    pub(crate) categories: Categories,
    pub(crate) tips: &'static [&'static str],
    pub(crate) keys: &'static [KeySpec],
}

impl Metadata {
    pub(super) const fn defined(spec: &Spec, categories: Categories) -> Self {
        Self {
            arity: spec.arity,
            flags: spec.flags,
            categories,
            tips: spec.tips,
            keys: spec.keys,
        }
    }

    /// Adds the differences that change what the command does.
    pub(super) fn enforced_by_redis_8(mut self, name: &str) -> Self {
        match name {
            "blmove" | "blpop" | "brpop" | "brpoplpush" | "bzpopmax" | "bzpopmin" | "wait"
            | "waitaof" => self.flags = self.flags.without(Flags::NO_SCRIPT),
            "hexpire" | "hexpireat" | "hpexpire" | "hpexpireat" => {
                self.flags = self.flags.without(Flags::DENY_OOM);
            }
            "command|getkeys" | "command|getkeysandflags" => self.arity = AtLeast(3),
            _ => {}
        }
        self
    }

    /// Adds the differences that only COMMAND INFO shows.
    pub(super) fn shown_by_redis_8(mut self, name: &str) -> Self {
        match name {
            // READONLY LINEARIZABLE still works.
            "readonly" => self.arity = Exactly(1),
            // A subscription that is renewed after a failover must not be refused.
            "subscribe" | "psubscribe" | "ssubscribe" => {
                self.flags = self.flags.with(Flags::DENY_OOM);
            }
            // Stored ACL rules must mean the same in both modes.
            "wait" => {
                self.flags = self.flags.with(Flags::BLOCKING);
                self.categories = self.categories.with(Categories::BLOCKING);
            }
            "waitaof" => self.categories = self.categories.without(Categories::KEYSPACE),
            "sinterstore" => self.keys = STORE_KEYS,
            // Users and slots are part of the data that is being loaded.
            "acl|deluser"
            | "acl|load"
            | "acl|save"
            | "acl|setuser"
            | "cluster|count-failure-reports"
            | "cluster|info"
            | "cluster|keyslot"
            | "cluster|links"
            | "cluster|myid"
            | "cluster|myshardid"
            | "cluster|nodes"
            | "cluster|replicas"
            | "cluster|shards"
            | "cluster|slaves"
            | "cluster|slot-stats"
            | "cluster|slots" => {
                self.flags = self.flags.with(Flags::LOADING);
            }
            _ => {}
        }
        self.tips = tips(name).unwrap_or(self.tips);
        self
    }
}

fn tips(name: &str) -> Option<&'static [&'static str]> {
    Some(match name {
        "acl|deluser" | "acl|save" | "acl|setuser" | "client|setinfo" | "client|setname"
        | "config|resetstat" | "config|rewrite" => {
            &["request_policy:all_nodes", "response_policy:all_succeeded"]
        }
        "hpttl" | "httl" => &["nondeterministic_output"],
        "latency|reset" => &["request_policy:all_nodes", "response_policy:agg_sum"],
        "msetnx" => &[],
        "randomkey" => &[
            "request_policy:all_shards",
            "response_policy:special",
            "nondeterministic_output",
        ],
        "scan" => &[
            "nondeterministic_output",
            "request_policy:special",
            "response_policy:special",
        ],
        "waitaof" => &["request_policy:all_shards", "response_policy:agg_min"],
        _ => return None,
    })
}
