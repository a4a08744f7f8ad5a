//! HGETEX, HSETEX and HGETDEL, which combine field access with a TTL change or a deletion.

use holdfast_resp::Reply;

use super::expiry::FIELDS;
use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, Flags, Group, KeySpec};
use crate::commands::element::write_element;
use crate::commands::output_budget::Repeats;
use crate::commands::subkeys::{self, Expiration, Form, is_past, read_final_list};
use crate::commands::time_unit::{EX, EXAT, PX, PXAT};
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::Key;
use crate::notify::NotifyClasses;
use crate::number::DecimalBuffer;
use crate::subkey::Subkey;
use crate::values::hash::{HashValue, Ttl};
use crate::values::ttls::Expiring as _;

pub(super) const HGETEX: Command<Handler> = Command::write("hgetex", Group::Hash, hgetex)
    .arity(AtLeast(5))
    .keys(&[KeySpec::UPDATE])
    .fast()
    .logs_arguments()
    .doc(
        "8.0.0",
        "O(N) in the number of fields named",
        "Returns the values of fields, and sets or removes their TTLs.",
        &[
            Argument::key("key"),
            Argument::one_of(
                "expiration",
                &[EX, PX, EXAT, PXAT, Argument::word("persist", "PERSIST")],
            )
            .optional(),
            FIELDS,
        ],
    );

pub(super) const HSETEX: Command<Handler> = Command::write("hsetex", Group::Hash, hsetex)
    .arity(AtLeast(6))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::CHANGE])
    .fast()
    .logs_arguments()
    .doc(
        "8.0.0",
        "O(N) in the number of fields set",
        "Sets fields with a TTL.",
        &[
            Argument::key("key"),
            Argument::one_of(
                "key-condition",
                &[Argument::word("nx", "NX"), Argument::word("xx", "XX")],
            )
            .optional(),
            Argument::one_of(
                "condition",
                &[Argument::word("fnx", "FNX"), Argument::word("fxx", "FXX")],
            )
            .optional(),
            Argument::one_of(
                "expiration",
                &[EX, PX, EXAT, PXAT, Argument::word("keepttl", "KEEPTTL")],
            )
            .optional(),
            Argument::block(
                "fields",
                &[
                    Argument::integer("numfields"),
                    Argument::block(
                        "data",
                        &[Argument::string("field"), Argument::string("value")],
                    )
                    .multiple(),
                ],
            )
            .token("FIELDS"),
        ],
    );

pub(super) const HGETDEL: Command<Handler> = Command::write("hgetdel", Group::Hash, hgetdel)
    .arity(AtLeast(5))
    .keys(&[KeySpec::TAKE])
    .fast()
    .logs_arguments()
    .doc(
        "8.0.0",
        "O(N) in the number of fields named",
        "Returns the values of fields and removes them.",
        &[Argument::key("key"), FIELDS],
    );

/// Replies with the value of each field, or null.
fn reply_values(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    fields: &[&[u8]],
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let mut repeats = Repeats::among(context.keyspace, fields);
    let hash = context.get::<HashValue>(key)?;
    reply.array(fields.len());
    for field in fields {
        match hash.and_then(|hash| hash.get(field)) {
            Some(value) => {
                repeats.note(field, value.bytes_len())?;
                write_element(reply, value);
            }
            None => reply.null(),
        }
    }
    Ok(())
}

fn hgetex(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    context.get::<HashValue>(key)?;
    let mut expiration = Expiration::Unsaid;
    let mode = context.keyspace.compatibility();
    let fields = Form::Get.read(args, mode, |args| {
        // In mode 7, a second expiration gets the error of any misplaced word.
        let may_read = mode.is_eight() || expiration == Expiration::Unsaid;
        Ok(may_read && expiration.read(context, args, "hgetex", "PERSIST")?)
    })?;
    if let Expiration::At(at_ms) = expiration
        && is_past(context, at_ms)
    {
        let count = take(context, key, fields, reply)?;
        context.keyspace.count_fields_expired_on_write(count);
        return Ok(());
    }
    let seed = context.encodings().seed;
    reply_values(context, key, fields, reply)?;
    match expiration {
        Expiration::Unsaid => {}
        Expiration::Word => {
            let changed = subkeys::change::<HashValue>(context, key, fields, |hash, field| {
                hash.as_ref().deadline(field).is_some() && hash.set_deadline(field, None, seed)
            })?;
            subkeys::persisted::<HashValue>(context, key, &changed);
        }
        Expiration::At(at_ms) => {
            let changed = subkeys::change::<HashValue>(context, key, fields, |hash, field| {
                hash.set_deadline(field, Some(at_ms), seed)
            })?;
            subkeys::given_deadline::<HashValue>(context, key, at_ms, &changed);
        }
    }
    Ok(())
}

/// Replies with each field's value and deletes the field, so a repeated field gets null. Returns
/// the number of deleted fields.
fn take(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    fields: &[&[u8]],
    reply: &mut Reply,
) -> Result<usize, CommandError> {
    reply.array(fields.len());
    let Some(mut hash) = context.elements_mut::<HashValue>(key, fields.iter().copied())? else {
        fields.iter().for_each(|_| reply.null());
        return Ok(0);
    };
    let mut taken = Vec::new();
    for &field in fields {
        match hash.as_ref().get(field) {
            Some(value) => write_element(reply, value),
            None => {
                reply.null();
                continue;
            }
        }
        hash.remove(field);
        taken.push(field);
    }
    drop(hash);
    subkeys::removed::<HashValue>(context, key, &taken);
    Ok(taken.len())
}

fn hgetdel(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    context.get::<HashValue>(key)?;
    let fields = read_final_list(Subkey::Field, args)?;
    take(context, key, fields, reply).map(|_count| ())
}

/// The conditions of HSETEX. Each member says whether something must exist; `None` if it does not
/// matter.
#[derive(Clone, Copy, Debug, Default)]
struct Conditions {
    /// Valkey's XX and NX.
    key_exists: Option<bool>,
    /// FXX and FNX, for every field.
    fields_exist: Option<bool>,
}

impl Conditions {
    /// Reads a condition, if one is next.
    fn read(&mut self, args: &mut Args<'_>) -> Result<bool, CommandError> {
        let must_exist = args.next_is("XX") || args.next_is("FXX");
        if args.accept("FNX") || args.accept("FXX") {
            if self.fields_exist.replace(must_exist).is_some() {
                return Err(CommandError::FieldConditions(Subkey::Field));
            }
        } else if args.accept("NX") || args.accept("XX") {
            if self.key_exists.replace(must_exist) == Some(!must_exist) {
                return Err(CommandError::Syntax);
            }
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn hold(
        self,
        context: &mut WriteContext<'_>,
        key: Key<'_>,
        pairs: &[&[u8]],
    ) -> Result<bool, CommandError> {
        // A hash whose fields have all expired is empty here.
        let hash = context.get::<HashValue>(key)?.filter(|it| !it.is_empty());
        let exists = |field: &[u8]| hash.is_some_and(|hash| hash.contains(field));
        let all_fields = |wanted| pairs.iter().step_by(2).all(|it| exists(it) == wanted);
        Ok(self
            .key_exists
            .is_none_or(|wanted| hash.is_some() == wanted)
            && self.fields_exist.is_none_or(all_fields))
    }
}

fn hsetex(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let (mut conditions, mut expiration) = (Conditions::default(), Expiration::Unsaid);
    let pairs = Form::Set.read(args, context.keyspace.compatibility(), |args| {
        Ok(conditions.read(args)? || expiration.read(context, args, "hsetex", "KEEPTTL")?)
    })?;
    let is_set = context.keeping_hash(key, |context| {
        set_if(context, key, pairs, conditions, expiration)
    })?;
    reply.integer(i64::from(is_set));
    Ok(())
}

/// Sets the fields if the conditions hold. Returns whether it did.
fn set_if(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    pairs: &[&[u8]],
    conditions: Conditions,
    expiration: Expiration,
) -> Result<bool, CommandError> {
    let is_met = conditions.hold(context, key, pairs)?;
    if is_met {
        match expiration {
            Expiration::At(at_ms) if is_past(context, at_ms) => {
                set_in_the_past(context, key, pairs)?;
            }
            _ => set_pairs(context, key, pairs, expiration)?,
        }
    }
    Ok(is_met)
}

/// Handles an expiry time in the past by deleting the fields. As in Redis, keyspace events report
/// both the write and the deletion.
fn set_in_the_past(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    pairs: &[&[u8]],
) -> Result<(), CommandError> {
    let is_new = !context.exists(key);
    if is_new {
        context.notify(key, NotifyClasses::NEW, "new");
    }
    let names: Vec<&[u8]> = pairs.iter().step_by(2).copied().collect();
    context.notify_fields(key, "hset", &names);
    let removed = subkeys::change::<HashValue>(context, key, &names, HashValue::remove)?;
    context.notify_fields(key, "hdel", &names);
    context.keyspace.count_fields_expired_on_write(names.len());
    if !removed.is_empty() {
        context.changed_quietly(key);
        subkeys::log_removed::<HashValue>(context, key, &removed);
    }
    if is_new {
        context.notify(key, NotifyClasses::GENERIC, "del");
    }
    Ok(())
}

fn set_pairs(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    pairs: &[&[u8]],
    expiration: Expiration,
) -> Result<(), CommandError> {
    let encodings = context.encodings();
    let ttl = match expiration {
        Expiration::Unsaid => Ttl::Cleared,
        Expiration::Word => Ttl::Kept,
        Expiration::At(at_ms) => Ttl::At(at_ms),
    };
    let mut hash =
        context.elements_or_create::<HashValue>(key, pairs.iter().step_by(2).copied())?;
    for [field, value] in pairs.as_chunks().0 {
        hash.set_with(field, value, ttl, &encodings);
    }
    drop(hash);
    context.field_deadlines_changed(key);
    context.changed_fields(key, "hset", pairs.iter().step_by(2));
    let mut time = DecimalBuffer::new();
    let mut command: Vec<&[u8]> = vec![b"HSETEX", key.bytes];
    match expiration {
        Expiration::Unsaid => {}
        Expiration::Word => command.push(b"KEEPTTL"),
        Expiration::At(at_ms) => {
            context.notify_fields(key, "hexpire", pairs.iter().step_by(2));
            command.extend_from_slice(&[b"PXAT", time.format(at_ms)]);
        }
    }
    let mut count = DecimalBuffer::new();
    let pairs_count = i64::try_from(pairs.len() / 2).unwrap_or(i64::MAX);
    command.extend_from_slice(&[b"FIELDS", count.format(pairs_count)]);
    command.extend_from_slice(pairs);
    context.log(&command);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::commands::testing::Harness;
    use crate::notify::NotifyClasses;

    fn run_all(cases: &[(&str, &str, &str)]) {
        Harness::new().expect_logged(cases);
    }

    #[test]
    fn hgetex_reads_and_changes_deadlines() {
        run_all(&[
            ("HSET h a 1 b 2", ":2", "HSET h a 1 b 2"),
            ("HGETEX h FIELDS 2 a x", "*2|$1|1|$-1", ""),
            (
                "HGETEX h EX 10 FIELDS 2 a x",
                "*2|$1|1|$-1",
                "HPEXPIREAT h 1700000010000 FIELDS 1 a",
            ),
            (
                "HGETEX h PERSIST FIELDS 2 a b",
                "*2|$1|1|$1|2",
                "HPERSIST h FIELDS 1 a",
            ),
            ("HGETEX h PXAT 5 FIELDS 1 a", "*1|$1|1", "HDEL h a"),
            ("HGETEX none EX 5 FIELDS 1 a", "*1|$-1", ""),
            ("HGETDEL h FIELDS 2 x b", "*2|$-1|$1|2", "HDEL h b"),
            ("EXISTS h", ":0", ""),
            ("HGETDEL h FIELDS 2 a b", "*2|$-1|$-1", ""),
        ]);
    }

    #[test]
    fn a_repeated_field_is_returned_once_when_deleted() {
        run_all(&[
            ("HSET h a 1 b 2 c 3", ":3", "HSET h a 1 b 2 c 3"),
            ("HGETDEL h FIELDS 2 a a", "*2|$1|1|$-1", "HDEL h a"),
            ("HGETEX h PXAT 5 FIELDS 2 b b", "*2|$1|2|$-1", "HDEL h b"),
            ("HGETEX h FIELDS 2 c c", "*2|$1|3|$1|3", ""),
        ]);
    }

    #[test]
    fn hgetex_refuses_a_malformed_field_list() {
        let misplaced = "-ERR Mandatory argument FIELDS is missing or not at the right position";
        let not_positive = "-ERR Number of fields must be a positive integer";
        let mismatch = "-ERR The `numfields` parameter must match the number of arguments";
        run_all(&[
            ("HGETEX h FOO FIELDS 1 a", misplaced, ""),
            ("HGETEX h EX 1 PERSIST FIELDS 1 a", misplaced, ""),
            ("HGETEX h FIELDS 0 a", not_positive, ""),
            ("HGETEX h EX 1 FIELDS x a", not_positive, ""),
            ("HGETEX h FIELDS 2 a", mismatch, ""),
            ("HGETEX h PERSIST FIELDS 1 a b", mismatch, ""),
        ]);
    }

    #[test]
    fn hsetex_with_a_past_expiry_emits_hset_and_hdel() {
        let mut harness = Harness::new();
        harness.listen();
        harness.keyspace.notify = NotifyClasses::ALL.with(NotifyClasses::NEW);
        for (line, heard) in [
            (
                "HSETEX h EXAT 1 FIELDS 1 x 1",
                "new h, hset h, hdel h, del h",
            ),
            ("HSET h a 1 b 2", "new h, hset h"),
            ("HSETEX h EXAT 1 FIELDS 1 x 1", "hset h, hdel h"),
            ("HSETEX h EXAT 1 FIELDS 1 a 1", "hset h, hdel h"),
            ("HSETEX h EXAT 1 FIELDS 1 b 1", "hset h, hdel h, del h"),
        ] {
            harness.run(line);
            assert_eq!(harness.heard(), heard, "{line}");
        }
    }

    #[test]
    fn hsetex_sets_fields_with_deadlines() {
        run_all(&[
            (
                "HSETEX h EX 10 FIELDS 2 a 1 b 2",
                ":1",
                "HSETEX h PXAT 1700000010000 FIELDS 2 a 1 b 2",
            ),
            ("HSETEX h FNX FIELDS 2 b 3 c 3", ":0", ""),
            ("HSETEX h FXX FIELDS 2 b 3 c 3", ":0", ""),
            (
                "HSETEX h FXX KEEPTTL FIELDS 1 b 3",
                ":1",
                "HSETEX h KEEPTTL FIELDS 1 b 3",
            ),
            ("HTTL h FIELDS 1 b", "*1|:10", ""),
            (
                "HINCRBYFLOAT h b 0.5",
                "$3|3.5",
                "HSETEX h KEEPTTL FIELDS 1 b 3.5",
            ),
            ("HINCRBY h a 4", ":5", "HINCRBY h a 4"),
            ("HTTL h FIELDS 2 a b", "*2|:10|:10", ""),
            ("HSETEX h FIELDS 1 b 4", ":1", "HSETEX h FIELDS 1 b 4"),
            ("HTTL h FIELDS 1 b", "*1|:-1", ""),
            ("HSET h a 1", ":0", "HSET h a 1"),
            ("HTTL h FIELDS 1 a", "*1|:-1", ""),
            ("HSETEX h PXAT 1 FIELDS 2 a 1 b 1", ":1", "HDEL h a b"),
            ("EXISTS h", ":0", ""),
            ("HSETEX h PXAT 1 FIELDS 1 a 1", ":1", ""),
            (
                "HSETEX h FNX FXX FIELDS 1 a 1",
                "-ERR Only one of FXX or FNX arguments can be specified",
                "",
            ),
            (
                "HSETEX h EX 1 KEEPTTL FIELDS 1 a 1",
                "-ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified",
                "",
            ),
            (
                "HSETEX h FIELDS 2 a 1 b",
                "-ERR wrong number of arguments for 'hsetex' command",
                "",
            ),
            (
                "HSETEX h EX -1 FIELDS 1 a 1",
                "-ERR invalid expire time, must be >= 0",
                "",
            ),
        ]);
    }
}
