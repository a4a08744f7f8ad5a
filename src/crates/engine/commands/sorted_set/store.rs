//! Stores a computed sorted set in place of what is at a key, and replies with its size. An empty
//! result deletes the key. No member may occur twice.

use holdfast_resp::Reply;

use crate::context::WriteContext;
use crate::keyspace::Key;
use crate::notify::NotifyClasses;
use crate::value::Collection;
use crate::values::sorted_set::SortedSet;

/// Logs the command as given.
pub(super) fn store(
    context: &mut WriteContext<'_>,
    destination: Key<'_>,
    elements: Vec<(Vec<u8>, f64)>,
    event: &'static str,
    reply: &mut Reply,
) {
    if replace(context, destination, elements, event, reply) {
        context.log_as_given();
    }
}

/// Logs the members, for a command that other nodes could not replay with the same result.
pub(in crate::commands) fn store_resolved(
    context: &mut WriteContext<'_>,
    destination: Key<'_>,
    elements: Vec<(Vec<u8>, f64)>,
    event: &'static str,
    reply: &mut Reply,
) {
    if context.exists(destination) {
        context.log(&[b"DEL", destination.bytes]);
    }
    if !elements.is_empty() {
        log_added(context, destination, &elements);
        context.log_blessing(destination);
    }
    replace(context, destination, elements, event, reply);
}

/// Logs a ZADD of these members.
pub(super) fn log_added(context: &mut WriteContext<'_>, key: Key<'_>, elements: &[(Vec<u8>, f64)]) {
    let scores: Vec<_> = elements.iter().map(|(_, it)| it.to_string()).collect();
    let mut effect: Vec<&[u8]> = vec![b"ZADD", key.bytes];
    for (score, (member, _)) in scores.iter().zip(elements) {
        effect.extend([score.as_bytes(), member]);
    }
    context.log(&effect);
}

/// Returns whether the key has changed.
fn replace(
    context: &mut WriteContext<'_>,
    destination: Key<'_>,
    elements: Vec<(Vec<u8>, f64)>,
    event: &'static str,
    reply: &mut Reply,
) -> bool {
    reply.integer(i64::try_from(elements.len()).unwrap_or(i64::MAX));
    let set = SortedSet::from_elements(elements, &context.encodings());
    if let Some(set) = set.filter(|set| !set.as_ref().is_empty()) {
        context.overwrite(destination, set.into_value());
        context.changed(destination, NotifyClasses::SORTED_SET, event);
        return true;
    }
    let existed = context.remove(destination);
    if existed {
        context.changed(destination, NotifyClasses::GENERIC, "del");
    }
    existed
}
