//! `redis.call`, `redis.pcall` and `redis.acl_check_cmd`. They hand their arguments to the server, and
//! convert its reply to Lua values as <https://redis.io/docs/latest/develop/programmability/lua-api/> specifies.

use holdfast_resp::{Protocol, Reply, Token};

use crate::argv::number_argument;
use crate::ffi::{Frame, Room, Table};
use crate::native::{self, NativeError, Returned, Value};
use crate::vm::{KEPT_REPLY_BYTES_MAX, Request};

/// The deepest nesting of a command's reply.
const DEPTH_MAX: usize = 256;
const ARGUMENTS_TOO_LARGE: &str =
    "ERR the arguments of this command are larger than holdfast-script-memory-max allows";
const REPLY_TOO_LARGE: &str =
    "ERR the reply of this command is larger than holdfast-script-memory-max allows";

/// What a call has pushed.
enum Answer {
    Reply,
    /// An error table.
    Refusal,
}

pub(crate) fn call(frame: &Frame<'_>) -> Returned {
    match answer(frame)? {
        Answer::Reply => Ok(()),
        Answer::Refusal => frame.raise(),
    }
}

pub(crate) fn protected_call(frame: &Frame<'_>) -> Returned {
    answer(frame).map(drop)
}

/// `redis.acl_check_cmd`.
pub(crate) fn check(frame: &Frame<'_>) -> Returned {
    give_words(frame).or_else(|text| native::reply(text.trim_start_matches("ERR ")))?;
    frame.suspend(Request::Check);
    let is_permitted = frame.mailbox.permission.get().or_else(native::reply)?;
    frame.push(Value::Boolean(is_permitted))
}

fn answer(frame: &Frame<'_>) -> Result<Answer, NativeError> {
    let mailbox = frame.mailbox;
    if let Err(text) = give_words(frame) {
        frame.push_table(Room::Fields(1), |it| {
            set_text(frame, it, b"err", text.as_bytes())
        })?;
        return Ok(Answer::Refusal);
    }
    frame.suspend(Request::Call);
    mailbox.argv.borrow_mut().clear();
    frame.check_abort()?;
    // A message handler may call a command while this reply is read.
    let mut reply = mailbox.reply.take();
    let answer = if reply.has_overflowed() {
        reply = Reply::default();
        mailbox.has_reached_limit.set(true);
        refuse(frame, REPLY_TOO_LARGE.as_bytes())
    } else {
        match reply.joined() {
            [b'-', text @ ..] => refuse(frame, text.trim_ascii_end()),
            rest => Reader { frame, rest }.value(0).map(|()| Answer::Reply),
        }
    };
    if reply.capacity() > KEPT_REPLY_BYTES_MAX {
        reply.discard();
    }
    mailbox.reply.replace(reply);
    answer
}

fn give_words(frame: &Frame<'_>) -> Result<(), &'static str> {
    if frame.len() == 0 {
        return Err("ERR Please specify at least one argument for this redis lib call");
    }
    let mut words = frame.mailbox.argv.borrow_mut();
    words.clear();
    let (bytes_max, mode) = (frame.buffer_bytes_max(), frame.mailbox.compatibility.get());
    for word in frame.arguments() {
        match word {
            Value::String(text) => {
                if !words.try_push(text, bytes_max) {
                    words.clear();
                    frame.mailbox.has_reached_limit.set(true);
                    return Err(ARGUMENTS_TOO_LARGE);
                }
            }
            Value::Number(number) => number_argument(number, mode, |text| words.push(text)),
            _ => return Err("ERR Lua redis lib command arguments must be strings or integers"),
        }
    }
    Ok(())
}

/// Pushes the error of a command, which the error statistics already include.
fn refuse(frame: &Frame<'_>, text: &[u8]) -> Result<Answer, NativeError> {
    frame.push_table(Room::Fields(2), |table| {
        set_text(frame, table, b"err", text)?;
        frame.push(Value::String(b"ignore_error_stats_update"))?;
        frame.push(Value::Boolean(true))?;
        table.set_field()
    })?;
    Ok(Answer::Refusal)
}

fn set_text(frame: &Frame<'_>, table: Table<'_>, name: &[u8], text: &[u8]) -> Returned {
    frame.push(Value::String(name))?;
    frame.push(Value::String(text))?;
    table.set_field()
}

fn unreadable<R>() -> Result<R, NativeError> {
    native::text("a command's reply cannot be read")
}

struct Reader<'a> {
    frame: &'a Frame<'a>,
    rest: &'a [u8],
}

impl Reader<'_> {
    /// Pushes the next value.
    fn value(&mut self, depth: usize) -> Returned {
        let frame = self.frame;
        let (Ok(token), ..=DEPTH_MAX) = (Token::take(&mut self.rest), depth) else {
            return unreadable();
        };
        let text_in = |name, text| named(frame, name, || frame.push(Value::String(text)));
        match token {
            Token::Bulk(bytes) => frame.push(Value::String(bytes)),
            Token::NullBulk | Token::NullArray => frame.push(Value::Boolean(false)),
            Token::Integer(value) => frame.push(Value::Number(value as f64)),
            Token::Simple(text) => text_in("ok", text),
            Token::Error(text) => text_in("err", text),
            Token::Array(count) | Token::Push(count) => self.array(count, depth),
            Token::Null => frame.push(Value::Nil),
            Token::Boolean(value) => frame.push(Value::Boolean(value)),
            Token::Double(text) => {
                let number = str::from_utf8(text).ok().and_then(|it| it.parse().ok());
                named(frame, "double", || {
                    frame.push(Value::Number(number.unwrap_or(f64::NAN)))
                })
            }
            Token::BigNumber(text) => text_in("big_number", text),
            Token::Verbatim(format, text) => named(frame, "verbatim_string", || {
                frame.push_table(Room::Fields(2), |table| {
                    set_text(frame, table, b"string", text)?;
                    set_text(frame, table, b"format", format)
                })
            }),
            Token::Map(count) => named(frame, "map", || {
                self.pairs(count, depth, |it| it.value(depth + 1))
            }),
            Token::Set(count) => named(frame, "set", || {
                self.pairs(count, depth, |_| frame.push(Value::Boolean(true)))
            }),
            Token::Attribute(count) => {
                // Scripts do not see attributes. Skip them and read the value that follows.
                for _ in 0..count.saturating_mul(2) {
                    self.value(depth + 1)?;
                    frame.take(|_| Ok(()))?;
                }
                self.value(depth)
            }
            _ => unreadable(),
        }
    }

    fn array(&mut self, count: usize, depth: usize) -> Returned {
        let room = match self.frame.mailbox.protocol.get() {
            Protocol::Resp2 => Room::Elements(count.min(self.rest.len())),
            // Its null becomes nil.
            Protocol::Resp3 => Room::Elements(0),
        };
        self.frame.push_table(room, |table| {
            (1..=count).try_for_each(|index| {
                self.value(depth + 1)?;
                table.set_element(index)
            })
        })
    }

    /// Pushes a table of `count` keys, each with the value that `push_value` pushes. It lacks a nil key.
    fn pairs(
        &mut self,
        count: usize,
        depth: usize,
        push_value: impl Fn(&mut Self) -> Returned,
    ) -> Returned {
        let frame = self.frame;
        frame.push_table(Room::Fields(0), |table| {
            (0..count).try_for_each(|_| {
                self.value(depth + 1)?;
                if frame.peek(|key| matches!(key.value(), Value::Nil)) {
                    return frame.take(|_| push_value(self));
                }
                push_value(self)?;
                table.set_field()
            })
        })
    }
}

/// Pushes a table with one field.
fn named(frame: &Frame<'_>, name: &str, push_value: impl FnOnce() -> Returned) -> Returned {
    frame.push_table(Room::Fields(1), |table| {
        frame.push(Value::String(name.as_bytes()))?;
        push_value()?;
        table.set_field()
    })
}
