//! Translates a logged JSON command. Each module that the source may have had plans its edits, and
//! all that could have logged the command must agree.

use std::collections::BTreeSet;

use super::edits::{Edit, Write};
use super::{Doubt, JsonModule, Line, owned};
use crate::commands::json::{PathArgument, document_of};
use crate::keyspace::{DatabaseIndex, Keyspace};
use crate::number::parse_i64;
use crate::values::json::{Budget, PathDialect, first_value};

/// The commands to execute for `given`, whose lower-case name ends with `verb`. `None` if it needs
/// no translation.
pub(super) fn translate(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    modules: &[JsonModule],
    verb: &[u8],
    given: &[&[u8]],
) -> Result<Option<Vec<Line>>, Doubt> {
    let translator = Translator {
        keyspace,
        database,
        modules,
        verb,
    };
    let words = translator.without_ignored_input(given);
    let lines = match verb {
        b"mset" => translator.mset(&words)?,
        _ => translator.write(&words)?,
    };
    Ok(lines.or_else(|| (words != given).then(|| vec![owned(&words)])))
}

/// Whether all `modules` do with `given` what this engine does, whether or not they would log it.
pub(super) fn agrees(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    modules: &[JsonModule],
    verb: &[u8],
    given: &[&[u8]],
) -> bool {
    let translator = Translator {
        keyspace,
        database,
        modules,
        verb,
    };
    let words = translator.without_ignored_input(given);
    let has_default_path = words.len() > given.len();
    if words != given && !has_default_path {
        return false;
    }
    if verb == b"mset" {
        return translator.mset(&words) == Ok(None);
    }
    translator.prepare(&words).is_none_or(|write| {
        let native = write.edits(JsonModule::NATIVE);
        modules.iter().all(|&module| write.edits(module) == native)
    })
}

struct Translator<'a> {
    keyspace: &'a Keyspace,
    database: DatabaseIndex,
    modules: &'a [JsonModule],
    verb: &'a [u8],
}

impl Translator<'_> {
    /// Removes what a module ignores but this engine refuses, and fills in the default path. The
    /// version does not matter: one that refuses such a command does not log it.
    fn without_ignored_input<'w>(&self, words: &[&'w [u8]]) -> Vec<&'w [u8]> {
        let mut words = words.to_vec();
        // Before an index, `format` is the name of a member.
        if self.verb == b"arrpop"
            && words.len() > 3
            && words[2].eq_ignore_ascii_case(b"format")
            && parse_i64(words[3]).is_none()
        {
            words.drain(2..4);
        }
        match (self.verb, words.len()) {
            (b"del" | b"forget" | b"clear" | b"arrpop", 2) | (b"strappend", 3) => {
                words.insert(2, b".");
            }
            (b"clear", _) => words.truncate(3),
            (b"arrpop", 4) if words[2] == b"format" => words[2] = b".format",
            (b"arrpop", 4..) if parse_i64(words[3]).is_none() => words.truncate(3),
            _ => {}
        }
        for (position, word) in words.iter_mut().enumerate().skip(3) {
            let is_value = match self.verb {
                b"set" | b"merge" => position == 3,
                b"mset" => position % 3 == 0,
                b"arrinsert" => position > 3,
                verb => verb == b"arrappend",
            };
            if is_value {
                *word = first_value(word, self.keyspace.options.json);
            }
        }
        words
    }

    /// RedisJSON evaluates all paths first, and valkey-json each after the previous change.
    fn mset(&self, words: &[&[u8]]) -> Result<Option<Vec<Line>>, Doubt> {
        let (triplets, []) = words[1..].as_chunks::<3>() else {
            return Ok(None);
        };
        let (mut lines, mut keys) = (Vec::new(), BTreeSet::new());
        let (mut differs, mut repeats_key, mut searches_again) = (false, false, false);
        for &[key, path, value] in triplets {
            let set = [b"JSON.SET", key, path, value];
            let translated = self.write(&set)?;
            differs |= translated.is_some();
            lines.extend(translated.unwrap_or_else(|| vec![owned(&set)]));
            if !keys.insert(key) {
                let budget = &mut Budget::new(self.keyspace.options.json);
                let path = PathArgument::new(path).and_then(|path| path.parse(budget));
                searches_again |= !path.is_ok_and(|path| path.is_static());
                repeats_key = true;
            }
        }
        match self.modules {
            _ if !repeats_key => Ok(differs.then_some(lines)),
            [JsonModule::Valkey] if !searches_again => Ok(Some(lines)),
            modules if !differs && !modules.contains(&JsonModule::Valkey) => Ok(None),
            [_] => Err(Doubt::Unreproducible("these paths into one key")),
            _ => Err(Doubt::UnknownVersion),
        }
    }

    /// `None` if this engine does the same with the command, or refuses it.
    fn write(&self, words: &[&[u8]]) -> Result<Option<Vec<Line>>, Doubt> {
        let Some(write) = self.prepare(words) else {
            return Ok(None);
        };
        let plans = self.modules.iter().filter_map(|&module| {
            // With two exceptions, RedisJSON logs only commands that have found something to edit.
            let logs_all = module == JsonModule::Valkey
                || self.verb == b"mset"
                || self.verb == b"arrpop" && module.path_dialect() == PathDialect::NoMemberFilters;
            let plan = write.edits(module);
            (logs_all || !plan.as_ref().is_ok_and(Vec::is_empty)).then_some(plan)
        });
        let agreed = plans.reduce(|left, right| match left == right {
            true => left,
            false => Err(Doubt::UnknownVersion),
        });
        let native = write.edits(JsonModule::NATIVE);
        match agreed.transpose()? {
            None if native.as_ref().is_ok_and(Vec::is_empty) => Ok(None),
            None => Err(Doubt::Unreproducible(
                "a command that its JSON module's version would not have logged",
            )),
            Some(edits) if !edits.is_empty() && native.as_ref() == Ok(&edits) => Ok(None),
            Some(edits) => Ok(Some(edits.iter().map(|edit| line(edit, words)).collect())),
        }
    }

    fn prepare<'w>(&'w self, words: &'w [&'w [u8]]) -> Option<Write<'w>> {
        let [_, key, path_text, arguments @ ..] = words else {
            return None;
        };
        let entry = self
            .keyspace
            .stored(self.database, self.keyspace.key(key))?;
        let limits = self.keyspace.options.json;
        let path = PathArgument::new(path_text).ok()?;
        Some(Write {
            verb: self.verb,
            root: document_of(Some(entry.value())).ok()??.root(),
            has_ttl: entry.expires_at_ms().is_some(),
            path: path.parse(&mut Budget::new(limits)).ok()?,
            path_text,
            arguments,
            limits,
        })
    }
}

/// The command that makes one edit of `name key path arguments`.
fn line(edit: &Edit, words: &[&[u8]]) -> Line {
    let (name, key, arguments) = (words[0], words[1], &words[3..]);
    match edit {
        Edit::AsGiven => owned(words),
        Edit::At(at) => owned(&[&[name, key, &at.to_path()], arguments].concat()),
        Edit::Overwrite(at) => owned(&[name, key, &at.to_path(), arguments[0], b"XX"]),
        Edit::Put(at, text) => owned(&[b"JSON.SET", key, &at.to_path(), text]),
        Edit::Clear(at) => owned(&[b"JSON.CLEAR", key, &at.to_path()]),
        Edit::Remove(parent, steps) => {
            owned(&[b"JSON.DEL", key, &parent.to_path_of_children(steps)])
        }
        Edit::TrimAfter(at) => owned(&[name, key, &at.to_path(), b"0", arguments[1]]),
        Edit::DeleteKey => owned(&[b"DEL", key]),
        Edit::Persist => owned(&[b"PERSIST", key]),
    }
}
