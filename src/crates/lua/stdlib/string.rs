//! `string.find`, `match`, `gmatch`, `gsub` and `rep`, with limits on their work and their results.

use mlua::Lua;

use super::pattern::{Matcher, before_zero};
use crate::ffi::{self, Frame};
use crate::native::{self, Named, Returned, Value, bad_argument, text};
use crate::output::{Output, TOO_LARGE};

/// What it costs to get a replacement from a function or a table.
const CALL_STEPS: u64 = 64;
const FUNCTIONS: &[Named] = &[
    ("find", find),
    ("match", first_match),
    ("gsub", substitute),
    ("rep", repeated),
];

/// Adds the functions to the table of natives.
pub(crate) fn register(lua: &Lua, into: &mlua::Table) -> mlua::Result<()> {
    let bound = (native::function(lua, next_match)?, 0);
    into.raw_set("gmatch", ffi::function(lua, bound, Box::new(every_match))?)?;
    native::register(lua, into, FUNCTIONS)
}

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

/// Splits a leading `^` off a pattern.
fn anchored(pattern: &[u8]) -> (bool, &[u8]) {
    match pattern.strip_prefix(b"^") {
        Some(rest) => (true, rest),
        None => (false, pattern),
    }
}

fn push_captures(frame: &Frame<'_>, matcher: &Matcher<'_>, whole: (usize, usize)) -> Returned {
    matcher.captured(whole).try_for_each(|it| frame.push(it?))
}

fn push_places(frame: &Frame<'_>, (from, to): (usize, usize)) -> Returned {
    frame.push(Value::Number((from + 1) as f64))?;
    frame.push(Value::Number(to as f64))
}

fn find(frame: &Frame<'_>) -> Returned {
    let (subject, pattern) = (frame.string(1)?, frame.string(2)?);
    let from = start(frame.optional_number(3)?, subject.len());
    let is_special = |byte: &u8| b"^$*+?.([%-".contains(byte);
    // A plain search takes the whole pattern, with what follows a zero byte.
    if frame.value(4).is_true() || !before_zero(pattern).iter().any(is_special) {
        let found = memchr::memmem::find(&subject[from..], pattern);
        frame.take_bytes(found.unwrap_or(subject.len() - from))?;
        return match found {
            Some(at) => push_places(frame, (from + at, from + at + pattern.len())),
            None => frame.push(Value::Nil),
        };
    }
    let (is_anchored, pattern) = anchored(pattern);
    let mut matcher = Matcher::new(subject, pattern, frame);
    let Some(whole) = matcher.find(from, is_anchored)? else {
        return frame.push(Value::Nil);
    };
    push_places(frame, whole)?;
    if matcher.has_captures() {
        push_captures(frame, &matcher, whole)?;
    }
    Ok(())
}

fn first_match(frame: &Frame<'_>) -> Returned {
    let (subject, (is_anchored, pattern)) = (frame.string(1)?, anchored(frame.string(2)?));
    let from = start(frame.optional_number(3)?, subject.len());
    let mut matcher = Matcher::new(subject, pattern, frame);
    match matcher.find(from, is_anchored)? {
        Some(whole) => push_captures(frame, &matcher, whole),
        None => frame.push(Value::Nil),
    }
}

/// `gmatch`. Its bound values are [`next_match`] and the first offset.
fn every_match(frame: &Frame<'_>) -> Returned {
    let string_at = |number| {
        frame.string(number)?;
        Ok(frame.get(number).expect("it is a string"))
    };
    frame
        .bound(0)
        .push_rebound([string_at(1)?, string_at(2)?, frame.bound(1)])
}

/// The iterator of `gmatch`, where `^` is not an anchor. Its bound values are the subject, the pattern and
/// the offset to search from.
fn next_match(frame: &Frame<'_>) -> Returned {
    let (Value::String(subject), Value::String(pattern), Value::Number(from)) = (
        frame.bound(0).value(),
        frame.bound(1).value(),
        frame.bound(2).value(),
    ) else {
        unreachable!("`every_match` binds them");
    };
    let mut matcher = Matcher::new(subject, pattern, frame);
    let Some(whole) = matcher.find(from as usize, false)? else {
        frame.bound(2).set_number((subject.len() + 1) as f64)?;
        return frame.push(Value::Nil);
    };
    frame.bound(2).set_number(whole.1.max(whole.0 + 1) as f64)?;
    push_captures(frame, &matcher, whole)
}

fn substitute(frame: &Frame<'_>) -> Returned {
    let (subject, (is_anchored, pattern)) = (frame.string(1)?, anchored(frame.string(2)?));
    let replacement = match frame.value(3) {
        Value::Number(_) => Value::String(frame.string(3)?),
        other @ (Value::String(_) | Value::Table(_) | Value::Other("function", _)) => other,
        _ => return bad_argument(3, "string/function/table expected"),
    };
    let limit = frame
        .optional_number(4)?
        .map_or(i64::MAX, |it| native::int(it).into());
    let mut matcher = Matcher::new(subject, pattern, frame);
    let (mut result, mut at, mut count) = (Output::new(frame), 0, 0);
    while count < limit && at <= subject.len() {
        let Some(whole) = matcher.find(at, is_anchored)? else {
            break;
        };
        let before = result.len();
        result.put(matcher.part(at, whole.0));
        if let Value::String(template) = replacement {
            fill(template, &matcher, whole, &mut result)?;
        } else {
            result.hold(frame, || {
                push_replacement(frame, replacement, &matcher, whole)
            })?;
            put_replacement(frame, matcher.part(whole.0, whole.1), &mut result)?;
        }
        frame.take_bytes(result.len() - before)?;
        count += 1;
        at = whole.1;
        if whole.0 == whole.1 {
            result.put(matcher.part(at, at + 1));
            at += 1;
        }
        result.check()?;
        if is_anchored {
            break;
        }
    }
    result.put(matcher.part(at, subject.len()));
    result.finish(frame)?;
    frame.push(Value::Number(count as f64))
}

/// Pushes what a table or a function gives for a match. Each match has its own limit on steps.
fn push_replacement(
    frame: &Frame<'_>,
    source: Value<'_>,
    matcher: &Matcher<'_>,
    whole: (usize, usize),
) -> Returned {
    frame.renew_steps();
    frame.take_steps(CALL_STEPS)?;
    if let Value::Table(table) = source {
        matcher
            .captured(whole)
            .take(1)
            .try_for_each(|it| frame.push(it?))?;
        return table.index();
    }
    frame.push(source)?;
    push_captures(frame, matcher, whole)?;
    frame.call((frame.pushed_count() - 1) as u8)
}

/// Pops a replacement and appends it. False and nil keep the match.
fn put_replacement(frame: &Frame<'_>, matched: &[u8], result: &mut Output) -> Returned {
    frame.take(|found| {
        match (found.to_text()?, found.value()) {
            (Some(text), _) => result.put(text),
            (None, value) if !value.is_true() => result.put(matched),
            (None, value) => {
                return text(format!("invalid replacement value (a {})", value.kind()));
            }
        }
        Ok(())
    })
}

/// Appends the replacement, with `%0` to `%9` expanded.
fn fill(
    replacement: &[u8],
    matcher: &Matcher<'_>,
    whole: (usize, usize),
    result: &mut Output,
) -> Returned {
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
            b'0' => result.put(matcher.part(whole.0, whole.1)),
            b'1'..=b'9' => match matcher
                .captured(whole)
                .nth(usize::from(code - b'1'))
                .transpose()?
            {
                Some(Value::String(captured)) => result.put(captured),
                Some(Value::Number(at)) => result.put(at.to_string().as_bytes()),
                _ => return self::text("invalid capture index"),
            },
            other => result.push(other),
        }
        result.put(text);
    }
    Ok(())
}

fn repeated(frame: &Frame<'_>) -> Returned {
    let part = frame.string(1)?;
    let count = usize::try_from(native::int(frame.number(2)?)).unwrap_or(0);
    let bytes = part.len().checked_mul(count);
    match bytes.filter(|&bytes| bytes <= frame.buffer_bytes_max()) {
        Some(0) => frame.push(Value::String(b"")),
        Some(_) => frame.push(Value::String(&part.repeat(count))),
        None => text(TOO_LARGE),
    }
}
