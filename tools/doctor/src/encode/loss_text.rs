//! How text reports describe data that an output lacks.
//!
//! The name of a loss is a key of `Losses` and of `losses` in JSON reports. Programs look it up, so
//! it never changes. The wording for people is here, and may.

use clap::ValueEnum as _;
use holdfast_engine::state::Kind;
use holdfast_formats::rdb::RELEASED_ENTRIES;

use super::format::{Form, LOST_ARRAYS, LOST_BITMAPS, LOST_VECTOR_SETS, Losses, Lost};
use super::rdb_value::Loss;

/// The names that do not explain themselves, each with its description.
const DESCRIPTIONS: &[(&str, &str)] = &[
    (
        Loss::FieldDeadlines.name(),
        "hash field TTLs, so these fields will never expire",
    ),
    (
        Loss::StreamCounters.name(),
        "the stream counters entries-added, max-deleted-entry-id and entries-read; the entries are kept, but XINFO may show a wrong lag",
    ),
    (
        Loss::ConsumerActivity.name(),
        "the last-read times of stream consumers, which XINFO CONSUMERS shows as `inactive`",
    ),
    (
        Loss::Producers.name(),
        "the idempotent ids of streams (IDMP), so a retried XADD may add a duplicate",
    ),
    (
        RELEASED_ENTRIES,
        "the status of pending entries that were released by XNACK: a consumer with an empty name owns them",
    ),
    (
        "values of keys that came before",
        "values of duplicate keys; the first value was kept",
    ),
    (
        "libraries or users of a name that came before",
        "function libraries or ACL users with a duplicate name; the first definition was kept",
    ),
    (
        "a user with its rights (ACL): a server without users lets everybody in",
        "an ACL user; a server without users accepts every client",
    ),
    (
        "the note that a definition of users was taken over",
        "the record that the configured ACL users were applied, so a node may apply its ACL file again",
    ),
    (
        "what modules keep beside keys (KEY_META)",
        "module metadata of keys (KEY_META)",
    ),
    (
        "when members of KeyDB's collections expire",
        "KeyDB's TTLs of collection members",
    ),
];

/// The line of a report for one kind of loss.
pub(crate) fn line(name: &str, lost: &Lost) -> String {
    format!("lost: {} ({})", describe(name), lost.count)
}

/// Names the RDB version that has caused a loss, and the oldest one of Redis that avoids all such losses.
pub(crate) fn about_version(form: Form, losses: &Losses) -> Option<String> {
    let kept_from = [
        (Some(Loss::MemberDeadlines.name()), Form::Rdb17),
        (Some(Loss::Blessing.name()), Form::Rdb17),
        (Some(LOST_BITMAPS), Form::Rdb17),
        (Some(Loss::Producers.name()), Form::Rdb14),
        (Some(RELEASED_ENTRIES), Form::Rdb14),
        (Some(LOST_ARRAYS), Form::Rdb14),
        (Some(LOST_VECTOR_SETS), Form::Rdb12),
        (Some(Loss::FieldDeadlines.name()), Form::Rdb12),
        (Some(Loss::ConsumerActivity.name()), Form::Rdb11),
        (Some(Loss::StreamCounters.name()), Form::Rdb10),
        (Kind::Libraries.loss(), Form::Rdb10),
    ];
    let is_lost = |name: &str| form.version().is_some() && losses.contains_key(name);
    let (_, newer) = kept_from
        .into_iter()
        .find(|(name, _)| name.is_some_and(is_lost))?;
    let (old, new) = (form.to_possible_value()?, newer.to_possible_value()?);
    Some(format!(
        "the output's version is {}; `--to {}` holds more, but only newer servers load it",
        old.get_name(),
        new.get_name()
    ))
}

/// Replaces the name of a loss at the start of `text` with its description.
pub(crate) fn describe(text: &str) -> String {
    DESCRIPTIONS
        .iter()
        .find_map(|(name, description)| Some([*description, text.strip_prefix(name)?].concat()))
        .unwrap_or_else(|| text.to_owned())
}
