//! Writes the ten fields that COMMAND INFO returns for a command.

use holdfast_engine::command::{Begin, Categories, Find, KeySpec, Spec};
use holdfast_engine::options::Compatibility;
use holdfast_resp::Reply;

use crate::client::keys;
use crate::client::registry::Registered;

/// Flags that Redis does not report.
const HIDDEN_FLAGS: [&str; 2] = ["may_replicate", "protected"];

/// Writes the fields of a command and of its subcommands.
pub(super) fn write(reply: &mut Reply, command: &Registered, compatibility: Compatibility) {
    let (spec, shown) = (command.spec, command.shown(compatibility));
    let (first, last, step) = key_range(spec);
    reply.array(10);
    reply.bulk(command.full_name.as_bytes());
    reply.integer(shown.arity.wire());
    let movable = spec.keys_are_movable().then_some("movablekeys");
    let flags = shown
        .flags
        .names()
        .filter(|name| !HIDDEN_FLAGS.contains(name));
    write_simple_set(reply, &flags.chain(movable).collect::<Vec<_>>());
    reply.integer(first);
    reply.integer(last);
    reply.integer(step);
    write_categories(reply, shown.categories);
    reply.set(shown.tips.len());
    for tip in shown.tips {
        reply.bulk(tip.as_bytes());
    }
    reply.set(shown.keys.len());
    for keys in shown.keys {
        write_key_spec(reply, keys);
    }
    if command.subcommands.is_empty() {
        reply.set(0); // Redis 7.0 sends an empty set here.
        return;
    }
    reply.array(command.subcommands.len());
    for subcommand in &command.subcommands {
        write(reply, subcommand, compatibility);
    }
}

/// Writes a set of simple strings.
pub(super) fn write_simple_set(reply: &mut Reply, names: &[&str]) {
    reply.set(names.len());
    for word in names {
        reply.simple(word);
    }
}

fn write_categories(reply: &mut Reply, all: Categories) {
    let known = Categories::NAMES.iter();
    let names: Vec<String> = known
        .filter(|(category, _)| all.has(*category))
        .map(|(_, name)| format!("@{name}"))
        .collect();
    reply.set(names.len());
    for name in names {
        reply.simple(name);
    }
}

/// Returns the first key, last key and step, for clients that predate key specifications. The range
/// covers only contiguous keys at fixed positions.
fn key_range(spec: &Spec) -> (i64, i64, i64) {
    let mut covered: Option<(i64, i64, i64)> = None;
    for keys in spec.keys {
        let (Begin::Index(index), Find::Range { last, step, .. }) = (keys.begin, keys.find) else {
            continue;
        };
        let first = i64::from(index);
        let step = i64::from(step);
        let last = match i64::from(last) {
            last if last >= 0 => first + last,
            from_end => from_end,
        };
        covered = match covered {
            None => Some((first, last, step)),
            Some((start, end, 1)) if step == 1 && end >= 0 && end + 1 == first => {
                Some((start, last, 1))
            }
            unchanged => unchanged,
        };
    }
    covered.unwrap_or_default()
}

/// Returns the access flags of a key specification.
fn access_flags(keys: &KeySpec) -> Vec<&'static str> {
    let mut names = Vec::new();
    if keys.not_key {
        names.push("not_key");
    } else {
        names = keys::access_flags(keys.access);
    }
    names.extend(keys.incomplete.then_some("incomplete"));
    names.extend(keys.variable_flags.then_some("variable_flags"));
    names
}

fn write_key_spec(reply: &mut Reply, keys: &KeySpec) {
    reply.map(3);
    reply.bulk(b"flags");
    write_simple_set(reply, &access_flags(keys));
    reply.bulk(b"begin_search");
    match keys.begin {
        Begin::Index(index) => write_step(reply, "index", &[("index", i64::from(index))]),
        Begin::Keyword(word, from) => {
            reply.map(2);
            reply.bulk(b"type");
            reply.bulk(b"keyword");
            reply.bulk(b"spec");
            reply.map(2);
            reply.bulk(b"keyword");
            reply.bulk(word.as_bytes());
            reply.bulk(b"startfrom");
            reply.integer(i64::from(from));
        }
        Begin::Unknown => write_step(reply, "unknown", &[]),
    }
    reply.bulk(b"find_keys");
    match keys.find {
        Find::Range { last, step, limit } => write_step(
            reply,
            "range",
            &[
                ("lastkey", i64::from(last)),
                ("keystep", i64::from(step)),
                ("limit", i64::from(limit)),
            ],
        ),
        Find::Count { at, first, step } => write_step(
            reply,
            "keynum",
            &[
                ("keynumidx", i64::from(at)),
                ("firstkey", i64::from(first)),
                ("keystep", i64::from(step)),
            ],
        ),
        Find::Unknown => write_step(reply, "unknown", &[]),
    }
}

fn write_step(reply: &mut Reply, kind: &str, numbers: &[(&str, i64)]) {
    reply.map(2);
    reply.bulk(b"type");
    reply.bulk(kind.as_bytes());
    reply.bulk(b"spec");
    reply.map(numbers.len());
    for (name, number) in numbers {
        reply.bulk(name.as_bytes());
        reply.integer(*number);
    }
}
