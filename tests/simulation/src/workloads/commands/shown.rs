//! The part of a reply or an effect that the reference can predict. Both sides are reduced to it before they are compared.

use holdfast_formats::rdb::restore_functions;

use super::request::{Command, Request, Wrapper};
use crate::clients::Reply;

/// Each time has at least so many digits, and so has what is left of a TTL.
const TIME_DIGITS_MIN: usize = 7;

/// What counts of a reply, beside the code of an error.
#[derive(Clone, Copy)]
enum Part {
    /// All its values, in any order.
    Values,
    /// Whether it is nil.
    Presence,
    /// These fields of each map in it.
    Fields(&'static [&'static str]),
}

/// Of all other replies, everything counts but the times.
const PARTS: [(Part, &str); 3] = [
    (
        Part::Values,
        "KEYS; SCAN; HGETALL; HKEYS; HVALS; HSCAN; SMEMBERS; SSCAN; SINTER; SUNION; SDIFF; ZSCAN
        FT.SEARCH; FT.AGGREGATE; FT.TAGVALS; FT._LIST",
    ),
    (Part::Presence, "DUMP; OBJECT; MEMORY; FT.INFO"),
    (
        Part::Fields(&[
            "proto",
            "length",
            "last-generated-id",
            "groups",
            "name",
            "pending",
            "totalSamples",
            "sourceKey",
            "library_code",
        ]),
        "HELLO; XINFO STREAM; XINFO CONSUMERS; TS.INFO; FUNCTION LIST",
    ),
];

/// What counts of the last reply to a request.
pub(super) fn of_reply(request: &Request, reply: &Reply) -> String {
    match (request.wrapper, reply) {
        (Wrapper::Plain | Wrapper::Once(_), _) => of_command(&request.commands[0], reply),
        (_, Reply::Array(all)) => of_each(request.queued().map(Some), all),
        _ => whole(reply),
    }
}

/// Each reply with its command, if it has one.
fn of_each<'c>(
    mut commands: impl Iterator<Item = Option<&'c Command>>,
    replies: &[Reply],
) -> String {
    let parts = replies.iter().map(|it| match commands.next().flatten() {
        Some(command) => of_command(command, it),
        None => whole(it),
    });
    format!("[{}]", Vec::from_iter(parts).join(", "))
}

fn of_command(command: &Command, reply: &Reply) -> String {
    if let (Some(script), Reply::Array(all)) = (&command.1, reply) {
        // The script's version comes first.
        return of_each([None].into_iter().chain(script.calls.iter().map(Some)), all);
    }
    let part = PARTS.iter().find(|it| command.is(it.1)).map(|it| it.0);
    let mut found = Vec::new();
    match (part, reply) {
        (_, Reply::Error(_) | Reply::Value(None)) => return whole(reply),
        (_, Reply::Number(size)) if command.is("JSON.DEBUG") => return size.signum().to_string(),
        (_, Reply::Value(Some(dump))) if command.is("FUNCTION DUMP") => {
            let libraries =
                restore_functions(dump).map(|it| it.concat().escape_ascii().to_string());
            return format!("{libraries:?}");
        }
        (None, _) => return whole(reply),
        (Some(Part::Presence), _) => return "something".to_owned(),
        (Some(Part::Values), _) => collect_values(reply, &mut found),
        (Some(Part::Fields(names)), _) => collect_fields(reply, names, &mut found),
    }
    found.sort();
    format!("{{{}}}", found.join(" "))
}

fn collect_values(reply: &Reply, found: &mut Vec<String>) {
    match reply {
        Reply::Array(all) => all.iter().for_each(|it| collect_values(it, found)),
        _ => found.push(whole(reply)),
    }
}

fn collect_fields(reply: &Reply, names: &[&str], found: &mut Vec<String>) {
    let field = |name: &&str| Some(format!("{name}={}", whole(reply.field(name)?)));
    match reply {
        Reply::Array(all) if matches!(all.first(), Some(Reply::Array(_))) => {
            all.iter().for_each(|it| collect_fields(it, names, found));
        }
        _ => found.extend(names.iter().filter_map(field)),
    }
}

fn whole(reply: &Reply) -> String {
    match reply {
        Reply::Array(all) => format!("[{}]", Vec::from_iter(all.iter().map(whole)).join(" ")),
        Reply::Error(_) => format!("-{}", reply.code()),
        Reply::Status(text) => format!("+{}", without_times(text)),
        Reply::Number(_) => format!(":{}", without_times(&reply.to_string())),
        Reply::Value(_) => without_times(&reply.to_string()),
    }
}

/// What counts of an effect.
pub(super) fn of_effect(database: u32, words: &[&[u8]]) -> String {
    let text = words.join(&b' ').escape_ascii().to_string();
    format!("{} in {database}", without_times(&text))
}

/// The sequence number of a stream's id depends on its time.
fn without_times(text: &str) -> String {
    let is_numeric = |it: char| it.is_ascii_digit() || it == '-';
    let (mut rest, mut kept) = (text, String::new());
    while let Some(start) = rest.find(|it: char| it.is_ascii_digit()) {
        let (before, from) = rest.split_at(start);
        let (number, after) = from.split_at(from.find(|it| !is_numeric(it)).unwrap_or(from.len()));
        let is_time = number.find('-').unwrap_or(number.len()) >= TIME_DIGITS_MIN;
        kept.extend([before, if is_time { "TIME" } else { number }]);
        rest = after;
    }
    kept + rest
}
