//! `ValueDifference`: how one key differs, in the lines that `inspect --key` prints for it.

use std::collections::HashMap;
use std::fmt;

use serde::Serialize;

use crate::base::report::{KeyName, printable};
use crate::encode::write_key;
use crate::model::{Key, Value};

/// The lines that only one side has.
#[derive(Debug, Serialize)]
pub(crate) struct ValueDifference {
    #[serde(flatten)]
    pub(super) name: KeyName,
    first: Vec<String>,
    second: Vec<String>,
    lines_left_out: usize,
}

impl ValueDifference {
    pub(super) fn of(name: KeyName, sides: [&[String]; 2], lines_max: usize) -> Self {
        let [mut first, mut second] = sides;
        while !first.is_empty() && first.first() == second.first() {
            (first, second) = (&first[1..], &second[1..]);
        }
        while !first.is_empty() && first.last() == second.last() {
            (first, second) = (&first[..first.len() - 1], &second[..second.len() - 1]);
        }
        let mut own = [without(first, second), without(second, first)];
        if own.iter().all(Vec::is_empty) {
            // Only the order of a list differs.
            own = [first, second].map(Vec::from_iter);
        }
        let lines_left_out = own
            .iter()
            .map(|it| it.len().saturating_sub(lines_max))
            .sum();
        let [first, second] = own.map(|it| it.into_iter().take(lines_max).cloned().collect());
        Self {
            name,
            first,
            second,
            lines_left_out,
        }
    }
}

impl fmt::Display for ValueDifference {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (key, database) = (printable(&self.name.key), self.name.database);
        writeln!(out, "key {key} of database {database}:")?;
        for (mark, lines) in [('<', &self.first), ('>', &self.second)] {
            lines
                .iter()
                .try_for_each(|line| writeln!(out, "  {mark} {line}"))?;
        }
        match self.lines_left_out {
            0 => Ok(()),
            count => writeln!(out, "  … and {count} more lines; --all lists them"),
        }
    }
}

/// A key's type, expiry time and elements. A nested line of a stream begins with those above it.
pub(super) fn lines_of(mut key: Key) -> Vec<String> {
    const INDENT: &str = "  ";
    key.value = key.value.in_order();
    let expiry = key.expires_at_ms.map(|at| format!("(expires at {at} ms)"));
    let mut lines = vec![
        format!("(type {})", key.value.type_name()),
        expiry.unwrap_or_else(|| "(no TTL)".to_owned()),
    ];
    lines.extend(key.is_blessed.then(|| "(blessed)".to_owned()));
    let (mut text, mut path) = (Vec::new(), Vec::new());
    write_key(&key, &mut text).expect("memory takes every write");
    let text = String::from_utf8_lossy(&text);
    for line in text.lines().filter_map(|line| line.strip_prefix(INDENT)) {
        let own = match key.value {
            Value::Stream(_) => line.trim_start_matches(INDENT),
            _ => line,
        };
        path.truncate((line.len() - own.len()) / INDENT.len());
        path.push(own);
        lines.push(path.join(" / "));
    }
    lines
}

/// Each of `others` removes one equal line.
fn without<'l>(lines: &'l [String], others: &'l [String]) -> Vec<&'l String> {
    let mut counts = HashMap::<_, i64>::new();
    for line in others {
        *counts.entry(line).or_default() += 1;
    }
    let is_left = |line: &&'l String| {
        let count = counts.entry(*line).or_default();
        *count -= 1;
        *count < 0
    };
    lines.iter().filter(is_left).collect()
}
