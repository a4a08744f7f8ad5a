//! A minimal reference model of the commands that shares no code with the engine. Replies use the
//! harness's text format.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Display;

/// One database. Keys are deleted as soon as they expire.
#[derive(Default)]
pub(super) struct Model {
    keys: BTreeMap<String, Stored>,
}

struct Stored {
    value: Value,
    ttl_ms: Option<i64>,
}

#[derive(Clone, PartialEq)]
enum Value {
    String(Option<String>),
    List(VecDeque<String>),
    Hash(BTreeMap<String, String>),
    Set(BTreeSet<String>),
    SortedSet(BTreeMap<String, i64>),
}

impl Model {
    /// Advances the clock and deletes expired keys.
    pub(super) fn wait_ms(&mut self, ms: i64) {
        self.keys.retain(|_, stored| {
            stored.ttl_ms = stored.ttl_ms.map(|ttl_ms| ttl_ms - ms);
            stored.ttl_ms.is_none_or(|ttl_ms| ttl_ms > 0)
        });
    }

    /// Executes a command; returns its reply.
    pub(super) fn run(&mut self, words: &[String]) -> String {
        let (name, key, rest) = (words[0].as_str(), &words[1], &words[2..]);
        match (name, self.keys.get_mut(key)) {
            ("KEYS", _) => array(self.keys.keys()),
            ("DEL", _) => flag(self.keys.remove(key)),
            ("EXISTS", found) => flag(found),
            ("PTTL", found) => integer(found.map_or(-2, |stored| stored.ttl_ms.unwrap_or(-1))),
            ("PERSIST", found) => flag(found.and_then(|stored| stored.ttl_ms.take())),
            ("PEXPIRE", found) => flag(found.map(|stored| stored.ttl_ms.insert(number(&rest[0])))),
            ("RENAME", _) => match self.keys.remove(key) {
                Some(stored) => self.put(&rest[0], stored),
                None => "-ERR".into(),
            },
            ("SET", _) => {
                let value = Value::String(Some(rest[0].clone()));
                self.put(
                    key,
                    Stored {
                        value,
                        ttl_ms: None,
                    },
                )
            }
            _ => self.run_on_value(name, key, rest),
        }
    }

    fn put(&mut self, key: &str, stored: Stored) -> String {
        self.keys.insert(key.into(), stored);
        "+OK".into()
    }

    /// Treats a missing key as an empty value of the command's type, and deletes empty values.
    fn run_on_value(&mut self, name: &str, key: &str, rest: &[String]) -> String {
        let empty = match name.as_bytes()[0] {
            b'L' | b'R' => Value::List(VecDeque::new()),
            b'H' => Value::Hash(BTreeMap::new()),
            b'S' if name != "STRLEN" => Value::Set(BTreeSet::new()),
            b'Z' => Value::SortedSet(BTreeMap::new()),
            _ => Value::String(None),
        };
        let stored = self.keys.entry(key.into()).or_insert(Stored {
            value: empty.clone(),
            ttl_ms: None,
        });
        if std::mem::discriminant(&stored.value) != std::mem::discriminant(&empty) {
            return "-WRONGTYPE".into();
        }
        let reply = match &mut stored.value {
            Value::String(string) => on_string(string, name, rest),
            Value::List(list) => on_list(list, name, rest),
            Value::Hash(hash) => on_hash(hash, name, rest),
            Value::Set(set) => on_set(set, name, rest),
            Value::SortedSet(scores) => on_sorted_set(scores, name, rest),
        };
        if stored.value == empty {
            self.keys.remove(key);
        }
        reply
    }
}

fn on_string(string: &mut Option<String>, name: &str, rest: &[String]) -> String {
    match name {
        "GET" => bulk(string.as_ref()),
        "GETDEL" => bulk(string.take()),
        "STRLEN" => integer(string.as_ref().map_or(0, String::len)),
        "APPEND" => {
            let text = string.get_or_insert_default();
            text.push_str(&rest[0]);
            integer(text.len())
        }
        "INCRBY" => {
            let text = string.as_deref().unwrap_or("0");
            let old = text
                .parse::<i64>()
                .ok()
                .filter(|old| old.to_string() == text);
            match old.and_then(|old| old.checked_add(number(&rest[0]))) {
                Some(sum) => integer(string.insert(sum.to_string())),
                None => "-ERR".into(),
            }
        }
        _ => unreachable!("{name} has no model"),
    }
}

fn on_list(list: &mut VecDeque<String>, name: &str, rest: &[String]) -> String {
    let len = list.len();
    match name {
        "LPUSH" | "RPUSH" => {
            list.insert(if name == "LPUSH" { 0 } else { len }, rest[0].clone());
            integer(len + 1)
        }
        "LPOP" => bulk(list.pop_front()),
        "RPOP" => bulk(list.pop_back()),
        "LLEN" => integer(len),
        "LRANGE" => array(between(list.make_contiguous(), rest)),
        "LREM" => {
            list.retain(|element| *element != rest[1]);
            integer(len - list.len())
        }
        _ => unreachable!("{name} has no model"),
    }
}

fn on_hash(hash: &mut BTreeMap<String, String>, name: &str, rest: &[String]) -> String {
    match name {
        "HSET" => integer(u8::from(
            hash.insert(rest[0].clone(), rest[1].clone()).is_none(),
        )),
        "HGET" => bulk(hash.get(&rest[0])),
        "HDEL" => flag(hash.remove(&rest[0])),
        "HLEN" => integer(hash.len()),
        "HKEYS" => array(hash.keys()),
        "HVALS" => array(hash.values()),
        _ => unreachable!("{name} has no model"),
    }
}

fn on_set(set: &mut BTreeSet<String>, name: &str, rest: &[String]) -> String {
    match name {
        "SADD" => integer(u8::from(set.insert(rest[0].clone()))),
        "SREM" => flag(set.take(&rest[0])),
        "SISMEMBER" => flag(set.get(&rest[0])),
        "SCARD" => integer(set.len()),
        "SMEMBERS" => array(set.iter()),
        _ => unreachable!("{name} has no model"),
    }
}

fn on_sorted_set(scores: &mut BTreeMap<String, i64>, name: &str, rest: &[String]) -> String {
    let mut ranked: Vec<String> = scores.keys().cloned().collect();
    ranked.sort_by_key(|member| scores[member]);
    match name {
        "ZADD" => integer(u8::from(
            scores.insert(rest[1].clone(), number(&rest[0])).is_none(),
        )),
        "ZINCRBY" => {
            *scores.entry(rest[1].clone()).or_default() += number(&rest[0]);
            bulk(scores.get(&rest[1]))
        }
        "ZREM" => flag(scores.remove(&rest[0])),
        "ZSCORE" => bulk(scores.get(&rest[0])),
        "ZRANK" => {
            let rank = ranked.iter().position(|member| *member == rest[0]);
            rank.map_or("$-1".into(), integer)
        }
        "ZRANGE" => array(between(&ranked, rest)),
        "ZREMRANGEBYRANK" => {
            let removed = between(&ranked, rest).filter_map(|member| scores.remove(member));
            integer(removed.count())
        }
        _ => unreachable!("{name} has no model"),
    }
}

/// The items from one index to another, both included; negative ones count from the end.
fn between<'a>(items: &'a [String], bounds: &[String]) -> impl Iterator<Item = &'a String> {
    let index = |text: &str| match number(text) {
        index if index < 0 => index + items.len() as i64,
        index => index,
    };
    let range = index(&bounds[0])..=index(&bounds[1]);
    range.filter_map(|index| items.get(usize::try_from(index).ok()?))
}

fn number(text: &str) -> i64 {
    text.parse().expect("the template has a number here")
}

fn integer(value: impl Display) -> String {
    format!(":{value}")
}

fn flag<T>(found: Option<T>) -> String {
    integer(u8::from(found.is_some()))
}

fn bulk(value: Option<impl Display>) -> String {
    let text = value.map(|value| value.to_string());
    text.map_or("$-1".into(), |text| format!("${}|{text}", text.len()))
}

fn array<'a>(items: impl Iterator<Item = &'a String>) -> String {
    let mut parts: Vec<String> = items.map(|item| bulk(Some(item))).collect();
    parts.insert(0, format!("*{}", parts.len()));
    parts.join("|")
}
