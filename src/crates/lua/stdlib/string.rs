//! `string.find`, `match`, `gmatch`, `gsub` and `rep`, with limits on their work and their results.

use mlua::{Function, IntoLua, Lua, MultiValue, String as LuaString, Value};

use super::pattern::{Captured, Matcher};
use crate::limits;
use crate::native::ArgType::{self, Number, OptionalNumber, Str};
use crate::native::{self, NativeError, Steps, bad_argument, text};
use crate::output::{Output, TOO_LARGE};

/// Bytes with a special meaning in a pattern.
const SPECIALS: &[u8] = b"^$*+?.([%-";

/// Adds the functions to the table of natives.
pub(crate) fn register(lua: &Lua, into: &mlua::Table) -> mlua::Result<()> {
    const SEARCHED: &[ArgType] = &[Str, Str, OptionalNumber];
    into.raw_set("find", native::function(lua, SEARCHED, find)?)?;
    into.raw_set("match", native::function(lua, SEARCHED, first_match)?)?;
    into.raw_set("gmatch", native::function(lua, &[Str, Str], every_match)?)?;
    into.raw_set("gmatch_next", native::function(lua, &[], gmatch_next)?)?;
    into.raw_set("gsub_next", native::function(lua, &[], gsub_next)?)?;
    let gsub = native::function(lua, &[], substitute)?;
    into.raw_set("gsub", gsub)?;
    into.raw_set(
        "check_gsub",
        native::function(lua, &[], check_substitution)?,
    )?;
    into.raw_set("rep", native::function(lua, &[Str, Number], repeated)?)
}

type Searched = (LuaString, LuaString, Option<f64>, Option<Value>);

/// Converts Lua's `init` argument (1-based, negative from the end) to an offset within the subject.
fn start(init: Option<f64>, len: usize) -> usize {
    let init = init.map_or(1, native::long);
    let from = if init < 0 {
        (len as i64).saturating_add(init)
    } else {
        init.saturating_sub(1)
    };
    usize::try_from(from).unwrap_or(0).min(len)
}

fn value(lua: &Lua, captured: Captured<'_>) -> mlua::Result<Value> {
    match captured {
        Captured::Text(text) => lua.create_string(text).map(Value::String),
        Captured::Position(at) => Ok(Value::Number(at as f64)),
    }
}

fn values(lua: &Lua, captured: Vec<Captured<'_>>) -> Result<MultiValue, NativeError> {
    let values = captured.into_iter().map(|one| value(lua, one));
    Ok(values.collect::<mlua::Result<MultiValue>>()?)
}

/// Splits a leading `^` off a pattern.
fn anchored(pattern: &[u8]) -> (bool, &[u8]) {
    match pattern.strip_prefix(b"^") {
        Some(rest) => (true, rest),
        None => (false, pattern),
    }
}

fn find(lua: &Lua, (subject, pattern, init, plain): Searched) -> Result<MultiValue, NativeError> {
    let (subject, pattern) = (subject.as_bytes(), pattern.as_bytes());
    let from = start(init, subject.len());
    let is_plain = plain.is_some_and(|plain| !matches!(plain, Value::Nil | Value::Boolean(false)));
    let mut steps = Steps::new(lua);
    if is_plain || !pattern.iter().any(|byte| SPECIALS.contains(byte)) {
        let found = find_plain(&subject, &pattern, from, &mut steps)?;
        return Ok(found.map_or(MultiValue::from_iter([Value::Nil]), |at| {
            places(at, at + pattern.len())
        }));
    }
    let (is_anchored, pattern) = anchored(&pattern);
    let mut matcher = Matcher::new(&subject, pattern, &mut steps);
    let Some(whole) = matcher.find(from, is_anchored)? else {
        return Ok(MultiValue::from_iter([Value::Nil]));
    };
    let mut found = places(whole.0, whole.1);
    if matcher.has_captures() {
        found.extend(values(lua, matcher.captured(whole)?)?);
    }
    Ok(found)
}

fn places(from: usize, to: usize) -> MultiValue {
    MultiValue::from_iter([Value::Number((from + 1) as f64), Value::Number(to as f64)])
}

fn find_plain(
    subject: &[u8],
    wanted: &[u8],
    from: usize,
    steps: &mut Steps<'_>,
) -> Result<Option<usize>, NativeError> {
    let Some((&first, rest)) = wanted.split_first() else {
        return Ok(Some(from));
    };
    let last = subject.len().saturating_sub(wanted.len() - 1);
    for at in from..last {
        steps.take()?;
        let here = subject.get(at..at + wanted.len()).unwrap_or_default();
        let Some((&head, tail)) = here.split_first() else {
            continue;
        };
        if head != first {
            continue;
        }
        let same = tail
            .iter()
            .zip(rest)
            .take_while(|(one, other)| one == other)
            .count();
        for _ in 0..same / 64 {
            steps.take()?;
        }
        if same == rest.len() {
            return Ok(Some(at));
        }
    }
    Ok(None)
}

fn first_match(
    lua: &Lua,
    (subject, pattern, init, _): Searched,
) -> Result<MultiValue, NativeError> {
    let (subject, pattern) = (subject.as_bytes(), pattern.as_bytes());
    let from = start(init, subject.len());
    let (is_anchored, pattern) = anchored(&pattern);
    let mut steps = Steps::new(lua);
    let mut matcher = Matcher::new(&subject, pattern, &mut steps);
    match matcher.find(from, is_anchored)? {
        Some(whole) => values(lua, matcher.captured(whole)?),
        None => Ok(MultiValue::from_iter([Value::Nil])),
    }
}

/// `gmatch`. The iterator is a Lua closure, because a Rust closure would hold two mlua handles for as
/// long as it lives, and a script can keep any number of iterators.
fn every_match(lua: &Lua, arguments: (LuaString, LuaString)) -> Result<Function, NativeError> {
    let iterator: Function = lua.named_registry_value("gmatch_iterator")?;
    Ok(iterator.call(arguments)?)
}

/// Subject, pattern, and the 1-based position to search from.
type Continued = (LuaString, LuaString, usize);

/// The next match for `gmatch`, where `^` is not an anchor.
fn gmatch_next(lua: &Lua, (subject, pattern, from): Continued) -> Result<MultiValue, NativeError> {
    next_match(lua, &subject.as_bytes(), (false, &pattern.as_bytes()), from)
}

/// The next match for `gsub` with a function or table, which the prelude implements.
fn gsub_next(lua: &Lua, (subject, pattern, from): Continued) -> Result<MultiValue, NativeError> {
    next_match(
        lua,
        &subject.as_bytes(),
        anchored(&pattern.as_bytes()),
        from,
    )
}

/// Returns the first and last position of the match and its captures, or nil.
fn next_match(
    lua: &Lua,
    subject: &[u8],
    (is_anchored, pattern): (bool, &[u8]),
    from: usize,
) -> Result<MultiValue, NativeError> {
    let mut steps = Steps::new(lua);
    let mut matcher = Matcher::new(subject, pattern, &mut steps);
    let Some(whole) = matcher.find(from.saturating_sub(1), is_anchored)? else {
        return Ok(MultiValue::from_iter([Value::Nil]));
    };
    let mut found = places(whole.0, whole.1);
    found.extend(values(lua, matcher.captured(whole)?)?);
    Ok(found)
}

/// Checks the arguments of `gsub` as Lua does.
fn check_substitution(lua: &Lua, arguments: MultiValue) -> Result<(), NativeError> {
    native::string_at(lua, &arguments, 1)?;
    native::string_at(lua, &arguments, 2)?;
    match arguments.get(2) {
        Some(
            Value::String(_)
            | Value::Integer(_)
            | Value::Number(_)
            | Value::Table(_)
            | Value::Function(_),
        ) => {}
        _ => return bad_argument(3, "string/function/table expected"),
    }
    if !matches!(arguments.get(3), None | Some(Value::Nil)) {
        native::number_at(lua, &arguments, 4)?;
    }
    Ok(())
}

type Substitution = (LuaString, LuaString, LuaString, Option<f64>);

fn substitute(
    lua: &Lua,
    (subject, pattern, replacement, limit): Substitution,
) -> Result<(LuaString, f64), NativeError> {
    let (subject, pattern, replacement) = (
        subject.as_bytes(),
        pattern.as_bytes(),
        replacement.as_bytes(),
    );
    let (is_anchored, pattern) = anchored(&pattern);
    let limit = limit.map_or(f64::INFINITY, |limit| native::int(limit).into());
    let mut steps = Steps::new(lua);
    // An unclosed capture is an error only if the replacement uses captures.
    let uses_captures = replacement
        .windows(2)
        .any(|pair| matches!(pair, [b'%', b'1'..=b'9']));
    let (mut result, mut at, mut count) = (Output::new(lua), 0, 0.0);
    while count < limit && at <= subject.len() {
        let mut matcher = Matcher::new(&subject, pattern, &mut steps);
        let Some(whole) = matcher.find(at, is_anchored)? else {
            break;
        };
        let captured = if uses_captures {
            matcher.captured(whole)?
        } else {
            Vec::new()
        };
        let before = result.len();
        result.put(subject.get(at..whole.0).unwrap_or_default());
        let matched = subject.get(whole.0..whole.1).unwrap_or_default();
        fill(&replacement, matched, &captured, &mut result)?;
        steps.copied(result.len() - before)?;
        count += 1.0;
        at = whole.1;
        if whole.0 == whole.1 {
            result.put(subject.get(at..=at).unwrap_or_default());
            at += 1;
        }
        result.check()?;
        if is_anchored {
            break;
        }
    }
    result.put(subject.get(at..).unwrap_or_default());
    Ok((result.finish(lua)?, count))
}

/// Appends the replacement, with `%0` to `%9` expanded.
fn fill(
    replacement: &[u8],
    matched: &[u8],
    captured: &[Captured<'_>],
    result: &mut Output,
) -> Result<(), NativeError> {
    let mut parts = replacement.split(|&byte| byte == b'%');
    result.put(parts.next().unwrap_or_default());
    while let Some(part) = parts.next() {
        // Each part starts with the character after a `%`. An empty part means `%%`.
        let Some((&code, text)) = part.split_first() else {
            // After a trailing `%`, Lua copies the C string's terminator.
            let Some(text) = parts.next() else {
                result.push(0);
                break;
            };
            result.push(b'%');
            result.put(text);
            continue;
        };
        match code {
            b'0' => result.put(matched),
            b'1'..=b'9' => match captured.get(usize::from(code - b'1')) {
                Some(Captured::Text(captured)) => result.put(captured),
                Some(Captured::Position(at)) => result.put(at.to_string().as_bytes()),
                None => return self::text("invalid capture index"),
            },
            other => result.push(other),
        }
        result.put(text);
    }
    Ok(())
}

fn repeated(lua: &Lua, (part, count): (LuaString, f64)) -> Result<Value, NativeError> {
    let part = part.as_bytes();
    let count = usize::try_from(native::int(count)).unwrap_or(0);
    let bytes = part.len().checked_mul(count);
    match bytes.filter(|&bytes| bytes <= limits::buffer_bytes_max(lua)) {
        Some(0) => Ok("".into_lua(lua)?),
        Some(_) => Ok(Value::String(lua.create_string(part.repeat(count))?)),
        None => text(TOO_LARGE),
    }
}
