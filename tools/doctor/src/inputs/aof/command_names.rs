//! What the doctor knows about the commands in append-only files and logs: which server has each, and
//! which keys it uses. The names here are those of Redis and Valkey; our own commands declare the rest.

use std::sync::LazyLock;

use holdfast_engine::command::{Flags, KeySpec, Reach, Spec};
use holdfast_engine::commands::CommandTable;
use holdfast_engine::control::is_restored;
use holdfast_engine::ledger;
use holdfast_engine::number::parse_f64;
use holdfast_engine::origin::{is_script_call, is_search_command};
use holdfast_engine::values::bloom::{BloomFilter, Shape};
use holdfast_formats::parse_i64;
use holdfast_formats::rdb::{JSON_TYPE, module_version};

use crate::base::target::Target;

/// The server version that introduced a command, or `None` if the server lacks it.
type FirstVersion = Option<(u8, u8)>;

/// Commands that the engine does not execute, and writes that are newer than Redis 7.2, from which
/// Valkey forked: name, first Redis version, first Valkey version.
const OTHERS: &[(&str, FirstVersion, FirstVersion)] = &[
    ("ardel", Some((8, 8)), None),
    ("ardelrange", Some((8, 8)), None),
    ("arinsert", Some((8, 8)), None),
    ("armset", Some((8, 8)), None),
    ("arring", Some((8, 8)), None),
    ("arseek", Some((8, 8)), None),
    ("arset", Some((8, 8)), None),
    ("bitconvert", Some((8, 12)), None),
    ("bitroarop", Some((8, 12)), None),
    ("bless", Some((8, 12)), None),
    ("blmovem", Some((8, 10)), None),
    ("bzmove", Some((8, 12)), None),
    ("client", Some((2, 4)), Some((7, 2))),
    ("cluster", Some((3, 0)), Some((7, 2))),
    ("debug", Some((1, 0)), Some((7, 2))),
    ("delex", Some((8, 4)), Some((9, 2))),
    ("delifeq", None, Some((9, 0))),
    ("eval", Some((2, 6)), Some((7, 2))),
    ("evalsha", Some((2, 6)), Some((7, 2))),
    ("exec", Some((1, 2)), Some((7, 2))),
    ("fcall", Some((7, 0)), Some((7, 2))),
    ("function", Some((7, 0)), Some((7, 2))),
    ("hexpire", Some((7, 4)), Some((9, 0))),
    ("hexpireat", Some((7, 4)), Some((9, 0))),
    ("hgetdel", Some((8, 0)), Some((9, 1))),
    ("hgetex", Some((8, 0)), Some((9, 0))),
    ("hpersist", Some((7, 4)), Some((9, 0))),
    ("hpexpire", Some((7, 4)), Some((9, 0))),
    ("hpexpireat", Some((7, 4)), Some((9, 0))),
    ("hsetex", Some((8, 0)), Some((9, 0))),
    ("increx", Some((8, 8)), Some((9, 2))),
    ("lmovem", Some((8, 10)), None),
    ("msetex", Some((8, 4)), Some((9, 1))),
    ("multi", Some((1, 2)), Some((7, 2))),
    ("phdel", None, Some((9, 2))),
    ("phmset", None, Some((9, 2))),
    ("phpathdel", None, Some((9, 2))),
    ("phset", None, Some((9, 2))),
    ("ping", Some((1, 0)), Some((7, 2))),
    ("publish", Some((2, 0)), Some((7, 2))),
    ("replconf", Some((2, 8)), Some((7, 2))),
    ("saddex", Some((8, 12)), None),
    ("script", Some((2, 6)), Some((7, 2))),
    ("select", Some((1, 0)), Some((7, 2))),
    ("sexpire", Some((8, 12)), None),
    ("sexpireat", Some((8, 12)), None),
    ("spersist", Some((8, 12)), None),
    ("spexpire", Some((8, 12)), None),
    ("spexpireat", Some((8, 12)), None),
    ("spublish", Some((7, 0)), Some((7, 2))),
    ("trimslots", Some((8, 4)), None),
    ("vadd", Some((8, 0)), None),
    ("vrem", Some((8, 0)), None),
    ("vsetattr", Some((8, 0)), None),
    ("xackdel", Some((8, 2)), Some((9, 2))),
    ("xcfgset", Some((8, 6)), None),
    ("xdelex", Some((8, 2)), Some((9, 2))),
    ("xidmprecord", Some((8, 6)), None),
    ("xnack", Some((8, 8)), None),
    ("zmove", Some((8, 12)), None),
    ("zmovemember", Some((8, 12)), None),
];

/// RDB type codes of module values, the first byte of their DUMP payloads.
const MODULE: u8 = 6;
const MODULE_2: u8 = 7;
/// The RDB length prefix of the 8-byte module id.
const LENGTH_64: u8 = 0x81;

static TABLE: LazyLock<CommandTable> = LazyLock::new(CommandTable::default);

/// Whether any server has a command of this name.
#[must_use]
pub(super) fn is_known(name: &[u8]) -> bool {
    other(name).is_some() || TABLE.command(name).is_some()
}

/// Whether the name looks like a module command, such as `JSON.SET`.
#[must_use]
pub(super) fn is_of_module(name: &[u8]) -> bool {
    if is_search_command(name) {
        return is_like_a_name(name);
    }
    let parts = name.iter().position(|byte| *byte == b'.');
    let is_word = |part: &[u8]| !part.is_empty() && part.iter().all(u8::is_ascii_alphanumeric);
    parts.is_some_and(|dot| {
        let (module, command) = name.split_at(dot);
        is_word(module) && is_word(command.strip_prefix(b".").unwrap_or_default())
    })
}

/// Whether `target` has a built-in command of this name.
#[must_use]
pub(super) fn is_known_to(target: Target, name: &[u8]) -> bool {
    if target == Target::Holdfast {
        return is_known(name);
    }
    let since = match other(name) {
        Some((_, redis, valkey)) => match target {
            Target::Valkey8 | Target::Valkey9 => *valkey,
            _ => *redis,
        },
        // The documented Redis version also serves for Valkey, which has all commands of Redis 7.2.
        None => TABLE
            .command(name)
            .filter(|command| !command.spec.is_own())
            .and_then(|command| version_of(command.spec.docs.since)),
    };
    since.is_some_and(|since| since <= version(target))
}

/// The newest release that a target stands for.
const fn version(target: Target) -> (u8, u8) {
    match target {
        Target::Redis6_2 => (6, 2),
        Target::Redis7_0 => (7, 0),
        Target::Redis7_2 => (7, 2),
        Target::Redis8 | Target::Holdfast => (8, 12),
        Target::Valkey8 => (8, 1),
        Target::Valkey9 => (9, 2),
    }
}

/// Whether a command is about the connection or the server, and leaves all keys as they are.
#[must_use]
pub(super) fn changes_nothing(words: &[&[u8]]) -> bool {
    let name = words.first().copied().unwrap_or_default();
    is_about_server(name) && !empties_slots(words) && unknown_subcommand(words).is_none()
}

/// The subcommand of a known command, if no known server logs it.
pub(super) fn unknown_subcommand<'w>(words: &[&'w [u8]]) -> Option<&'w [u8]> {
    let [name, wanted, ..] = *words else {
        return None;
    };
    let is = |known: &str| wanted.eq_ignore_ascii_case(known.as_bytes());
    let is_known = if name.eq_ignore_ascii_case(b"cluster") {
        is("flushslot") || is("syncslots")
    } else {
        let known = &TABLE.command(name)?.subcommands;
        known.is_empty() || known.iter().any(|it| is(it.spec.name))
    };
    (!is_known).then_some(wanted)
}

/// Whether a command deletes all keys of some hash slots.
#[must_use]
pub(super) fn empties_slots(words: &[&[u8]]) -> bool {
    let is = |at: usize, want: &[u8]| {
        words
            .get(at)
            .is_some_and(|word| word.eq_ignore_ascii_case(want))
    };
    is(0, b"trimslots") || (is(0, b"cluster") && is(1, b"flushslot"))
}

/// Whether a command leaves a key of a type that the engine lacks: an array, a vector set, a path
/// hash or a module's value.
#[must_use]
pub(super) fn makes_foreign_key(name: &[u8]) -> bool {
    const NAMES: [&str; 7] = [
        "arinsert", "armset", "arring", "arset", "phmset", "phset", "vadd",
    ];
    let is = |known: &&str| name.eq_ignore_ascii_case(known.as_bytes());
    NAMES.iter().any(is) || (is_of_module(name) && !is_search_command(name))
}

/// Whether an unknown name may be that of a newer server's command.
#[must_use]
pub(super) fn is_like_a_name(name: &[u8]) -> bool {
    const NAME_BYTES_MAX: usize = 64;
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"._-:".contains(byte);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.iter().all(is_allowed)
}

fn is_about_server(name: &[u8]) -> bool {
    const NAMES: [&str; 8] = [
        "client", "cluster", "debug", "ping", "publish", "replconf", "spublish", "wait",
    ];
    NAMES
        .iter()
        .any(|known| name.eq_ignore_ascii_case(known.as_bytes()))
}

/// Whether a command overwrites or deletes its keys regardless of their previous values.
#[must_use]
pub(super) fn replaces(words: &[&[u8]]) -> bool {
    const NAMES: [&str; 6] = ["del", "unlink", "mset", "setex", "psetex", "getdel"];
    let name = words.first().copied().unwrap_or_default();
    let is = |known: &&str| name.eq_ignore_ascii_case(known.as_bytes());
    let has_option = |from: usize, options: &[&str]| {
        let given = words.get(from..).unwrap_or_default();
        let is_one = |word: &&[u8]| {
            let is = |option: &&str| word.eq_ignore_ascii_case(option.as_bytes());
            options.iter().any(is)
        };
        given.iter().any(is_one)
    };
    if is(&"set") {
        // With these options, the result depends on the existing key.
        return !has_option(
            3,
            &["nx", "xx", "keepttl", "ifeq", "ifne", "ifdeq", "ifdne"],
        );
    }
    is(&"restore") && has_option(4, &["replace"]) || NAMES.iter().any(is)
}

/// Whether a command's effect keeps its meaning on any value of its key.
#[must_use]
pub(crate) fn accumulates(name: &[u8]) -> bool {
    let command = TABLE.command(name);
    command.is_some_and(|command| command.spec.flags.has(Flags::ACCUMULATES))
}

/// The destination database of MOVE or COPY, and whether the command is MOVE, whose one key is both
/// source and destination.
#[must_use]
pub(crate) fn other_database(words: &[&[u8]]) -> Option<(u64, bool)> {
    let (name, arguments) = words.split_first()?;
    let is_move = name.eq_ignore_ascii_case(b"move");
    let number = if is_move {
        arguments.get(1)
    } else if name.eq_ignore_ascii_case(b"copy") {
        // The last DB option counts.
        let at = arguments
            .iter()
            .skip(2)
            .rposition(|word| word.eq_ignore_ascii_case(b"db"))?;
        arguments.get(at + 3)
    } else {
        None
    };
    let number = u64::try_from(parse_i64(number?)?).ok()?;
    Some((number, is_move))
}

/// The databases that SWAPDB exchanges.
#[must_use]
pub(crate) fn swapped(words: &[&[u8]]) -> Option<(u64, u64)> {
    let [name, one, other] = words else {
        return None;
    };
    let number = |word: &[u8]| u64::try_from(parse_i64(word)?).ok();
    name.eq_ignore_ascii_case(b"swapdb")
        .then(|| Some((number(one)?, number(other)?)))?
}

/// Guesses the original of a damaged name: the command that differs in one byte, if it is unique.
#[must_use]
pub(super) fn undamaged(name: &[u8]) -> Option<&'static str> {
    let mut found = one_byte_from(name);
    let first = found.next();
    first.filter(|_| found.next().is_none())
}

/// The commands whose names differ from this one in a single byte.
pub(super) fn one_byte_from(name: &[u8]) -> impl Iterator<Item = &'static str> {
    let differs_once = move |known: &&str| {
        let pairs = known.bytes().zip(name);
        let differing = pairs.filter(|(one, other)| !one.eq_ignore_ascii_case(other));
        known.len() == name.len() && differing.count() == 1
    };
    let old = ["multi", "exec", "select", "eval", "evalsha"];
    let names = TABLE.names().filter(move |name| !old.contains(name));
    names.chain(old).filter(differs_once)
}

/// Whether a command is MULTI, EXEC or SELECT but for one byte of its name. To take that for a new
/// command would misplace the commands around it.
pub(super) fn resembles_framing(words: &[&[u8]]) -> bool {
    match words {
        [name] => one_byte_from(name).any(|it| it == "multi" || it == "exec"),
        [name, number] => {
            parse_i64(number).is_some() && one_byte_from(name).any(|it| it == "select")
        }
        _ => false,
    }
}

/// The database that a SELECT names.
#[must_use]
pub(super) fn selected(words: &[&[u8]]) -> Option<u64> {
    let (name, arguments) = words.split_first()?;
    let number = name
        .eq_ignore_ascii_case(b"select")
        .then(|| arguments.first());
    let number = number.flatten().and_then(|word| parse_i64(word))?;
    u64::try_from(number).ok()
}

/// Whether a command moves its first key's value to another key.
#[must_use]
pub(super) fn renames(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"rename") || name.eq_ignore_ascii_case(b"renamenx")
}

/// Whether a command empties databases.
#[must_use]
pub(crate) fn is_flush(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"flushall") || name.eq_ignore_ascii_case(b"flushdb")
}

/// Whether a command may read or write keys that it does not name.
#[must_use]
pub(crate) fn reads_any_key(name: &[u8]) -> bool {
    // A log has only these effects, which stay within their ledger. A file from elsewhere may have any LEDGER command.
    let is_of_ledger = ![ledger::EFFECT, holdfast_ledger::volume::COMMAND].contains(&name)
        && spec(&[name]).is_some_and(|it| it.rules().reach == Reach::Ledger);
    is_script_call(name) || name.eq_ignore_ascii_case(b"sort") || is_of_ledger
}

/// The highest database number that a MOVE, SWAPDB or COPY names, if it is below `end`.
#[must_use]
pub(super) fn database(words: &[&[u8]], end: u32) -> Option<u32> {
    let highest = swapped(words).map(|(one, other)| one.max(other));
    let highest = highest.or_else(|| Some(other_database(words)?.0))?;
    u32::try_from(highest).ok().filter(|number| *number < end)
}

/// Whether a keyless command must run in every partition, because it affects all keys or shared
/// state.
#[must_use]
pub(super) fn is_for_all(name: &[u8]) -> bool {
    let others = [
        &b"swapdb"[..],
        b"function",
        b"script",
        b"acl",
        b"cluster",
        b"trimslots",
    ];
    is_flush(name)
        || is_restored(name)
        || others.iter().any(|known| name.eq_ignore_ascii_case(known))
}

/// Whether a command may involve a time series, whose compaction rules write to keys that the
/// command does not name.
#[must_use]
pub(crate) fn is_of_series(words: &[&[u8]]) -> bool {
    let name = words.first().copied().unwrap_or_default();
    let is_command = name
        .get(..3)
        .is_some_and(|start| start.eq_ignore_ascii_case(b"ts."));
    let is_module = |payload: &&[u8]| match payload {
        [MODULE_2, LENGTH_64, rest @ ..] if let Some(id) = rest.first_chunk() => {
            module_version(u64::from_be_bytes(*id), JSON_TYPE).is_none()
        }
        _ => matches!(payload.first(), Some(&(MODULE | MODULE_2))),
    };
    is_command || name.eq_ignore_ascii_case(b"restore") && words.get(3).is_some_and(is_module)
}

/// The size of the string or Bloom filter that a command may allocate from a number. Returns 0 above the
/// maximum size, because the engine rejects such a command.
#[must_use]
pub(super) fn reach_bytes(words: &[&[u8]]) -> u64 {
    const STRING_BYTES_MAX: u64 = 512 << 20;
    let wanted = wanted_bytes(words);
    match wanted {
        0 => filter_bytes(words).unwrap_or(0),
        1..=STRING_BYTES_MAX => wanted,
        _ => 0,
    }
}

fn filter_bytes(words: &[&[u8]]) -> Option<u64> {
    let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
    let (rate, capacity) = match *words {
        [name, _, b"1", head] if is(name, "bf.loadchunk") => {
            return Some(BloomFilter::bytes_of_dump_head(head));
        }
        [name, _, rate, capacity, ..] if is(name, "bf.reserve") => (rate, capacity),
        [name, _, ref rest @ ..] if is(name, "bf.insert") => {
            let options = rest.split(|it| is(it, "items")).next()?;
            let value = |name| Some(options.windows(2).rfind(|it| is(it[0], name))?[1]);
            (value("error").unwrap_or(b"0.01"), value("capacity")?)
        }
        _ => return None,
    };
    let (rate, capacity) = (parse_f64(rate)?, u64::try_from(parse_i64(capacity)?).ok()?);
    // A filter that can grow begins at half its error rate.
    let shape = Shape::new(capacity, rate / 2.0).or_else(|| Shape::new(capacity, rate))?;
    Some(shape.bytes())
}

fn wanted_bytes(words: &[&[u8]]) -> u64 {
    let name = words.first().copied().unwrap_or_default();
    let number = |word: &[u8]| parse_i64(word).and_then(|number| u64::try_from(number).ok());
    let at = |at: usize| words.get(at).copied().unwrap_or_default();
    if name.eq_ignore_ascii_case(b"setbit") {
        number(at(2)).unwrap_or(0) / 8
    } else if name.eq_ignore_ascii_case(b"setrange") {
        let bytes = u64::try_from(at(3).len()).unwrap_or(u64::MAX);
        number(at(2)).unwrap_or(0).saturating_add(bytes)
    } else if name.eq_ignore_ascii_case(b"bitfield") {
        // Match `SET|INCRBY type offset`. The offset `#n` means the nth field, and a field has at
        // most 64 bits.
        let place = |three: &[&[u8]]| {
            let [name, _, place] = three else { return None };
            let writes = name.eq_ignore_ascii_case(b"set") || name.eq_ignore_ascii_case(b"incrby");
            match place.strip_prefix(b"#").filter(|_| writes) {
                Some(index) => number(index).map(|index| index.saturating_mul(8)),
                None => number(place).filter(|_| writes).map(|bit| bit / 8),
            }
        };
        let pieces = words.get(2..).unwrap_or_default().windows(3);
        pieces.filter_map(place).max().unwrap_or(0)
    } else {
        0
    }
}

/// Whether the argument count is valid. Always true for a command that the engine lacks.
#[must_use]
pub(super) fn accepts(words: &[&[u8]]) -> bool {
    spec(words).is_none_or(|spec| spec.arity.accepts(words.len()))
}

/// The keys that a command writes. For a command that the engine lacks, all keys that it names.
#[must_use]
pub(crate) fn written_keys<'a>(words: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let Some(spec) = spec(words) else {
        return keys(words);
    };
    let accesses = spec.key_accesses(words).into_iter();
    let written = accesses.filter(|(_, access)| access.mode != "RO");
    written
        .filter_map(|(at, _)| words.get(at).copied())
        .collect()
}

/// The keys that a logged effect changes. It changed something, even if its key specs say that it only reads.
pub(crate) fn changed_keys<'w>(words: &[&'w [u8]]) -> Vec<&'w [u8]> {
    match written_keys(words) {
        written if written.is_empty() => keys(words),
        written => written,
    }
}

/// Whether this is the effect of a ledger that may have a wanted key. It names only the head.
pub(crate) fn books_into(words: &[&[u8]], is_wanted: impl Fn(&[u8]) -> bool) -> bool {
    let ([ledger::EFFECT, name, _] | [holdfast_ledger::volume::COMMAND, name, ..]) = *words else {
        return false;
    };
    ledger::keys_of(name).is_some_and(|keys| keys.iter().any(|key| is_wanted(key)))
}

/// Calls `show` with an effect as it is shown: the binary fact of a ledger becomes words, and a volume its size.
pub(crate) fn readable<T>(words: &[&[u8]], show: impl FnOnce(&[&[u8]]) -> T) -> T {
    match *words {
        [effect @ ledger::EFFECT, name, fact]
            if let Some(fact) = holdfast_ledger::words_of_fact(fact) =>
        {
            let fact = fact.iter().map(Vec::as_slice);
            show(&[effect, name].into_iter().chain(fact).collect::<Vec<_>>())
        }
        [
            effect @ holdfast_ledger::volume::COMMAND,
            name,
            file,
            ref rest @ ..,
        ] => {
            let size = format!("({} bytes)", file.len());
            show(&[&[effect, name, size.as_bytes()], rest].concat())
        }
        _ => show(words),
    }
}

/// Splits DEL, UNLINK and MSET into one command for each key. Any other command stays whole.
pub(crate) fn for_each_independent<E>(
    words: &[&[u8]],
    each: &mut impl FnMut(&[&[u8]]) -> Result<(), E>,
) -> Result<(), E> {
    let Some((name, arguments)) = words.split_first() else {
        return Ok(());
    };
    let is = |other: &[u8]| name.eq_ignore_ascii_case(other);
    if is(b"del") || is(b"unlink") {
        return arguments.iter().try_for_each(|key| each(&[name, key]));
    }
    match arguments.as_chunks::<2>() {
        (pairs @ [_, ..], []) if is(b"mset") => pairs
            .iter()
            .try_for_each(|[key, value]| each(&[b"SET", key, value])),
        _ => each(words),
    }
}

/// The keys that a command names.
#[must_use]
pub(crate) fn keys<'a>(words: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let name = words.first().copied().unwrap_or_default();
    let at = |positions: Vec<usize>| {
        positions
            .into_iter()
            .filter_map(|at| words.get(at).copied())
    };
    if let Some(spec) = spec(words) {
        let accesses = spec.key_accesses(words).into_iter();
        return at(accesses.map(|(position, _)| position).collect()).collect();
    }
    if name.eq_ignore_ascii_case(b"msetex") {
        let count = words.get(1).and_then(|count| parse_i64(count));
        let count = count.and_then(|count| usize::try_from(count).ok());
        let keys = words.iter().skip(2).step_by(2).take(count.unwrap_or(0));
        return keys.copied().collect();
    }
    if is_script_call(name) {
        return at(KeySpec::UPDATE.index(2).counted().positions(words)).collect();
    }
    // Every other logged command has one key, as its first argument, or none.
    let keyless = is_about_server(name)
        || is_search_command(name)
        || is_restored(name)
        || [
            &b"select"[..],
            b"multi",
            b"exec",
            b"function",
            b"script",
            b"trimslots",
        ]
        .iter()
        .any(|known| name.eq_ignore_ascii_case(known));
    match keyless {
        true => Vec::new(),
        false => words.get(1).copied().into_iter().collect(),
    }
}

fn spec(words: &[&[u8]]) -> Option<&'static Spec> {
    let command = TABLE.command(match *words.first()? {
        name if name.eq_ignore_ascii_case(b"bitroarop") => b"bitop",
        name => name,
    })?;
    let sub = words.get(1).and_then(|word| {
        command
            .subcommands
            .iter()
            .find(|sub| word.eq_ignore_ascii_case(sub.spec.name.as_bytes()))
    });
    Some(&sub.unwrap_or(command).spec)
}

fn other(name: &[u8]) -> Option<&'static (&'static str, FirstVersion, FirstVersion)> {
    OTHERS
        .iter()
        .find(|(known, ..)| name.eq_ignore_ascii_case(known.as_bytes()))
}

/// Parses the `since` version in a command's documentation. Replay-only commands have none and
/// count as 1.0.
fn version_of(since: &str) -> FirstVersion {
    let mut parts = since.split('.').map(str::parse);
    match (parts.next(), parts.next()) {
        (Some(Ok(major)), Some(Ok(minor))) => Some((major, minor)),
        _ => Some((1, 0)),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_engine::command::{Databases, UnnamedKeys};
    use holdfast_engine::commands::FAMILIES;

    use super::*;

    fn writes() -> impl Iterator<Item = &'static Spec> {
        let commands = FAMILIES.iter().flat_map(|family| family.iter());
        let specs = commands.map(|command| &command.spec);
        specs.filter(|spec| spec.flags.has(Flags::WRITE))
    }

    #[test]
    fn each_newer_write_says_which_servers_have_it() {
        for spec in writes().filter(|spec| !is_of_module(spec.name.as_bytes())) {
            let name = spec.name;
            let is_newer = version_of(spec.docs.since) > Some((7, 2));
            assert!(
                !is_newer || spec.is_own() || other(name.as_bytes()).is_some(),
                "add {name} to `OTHERS`, or if it is our own, give its `.doc(…)` our release"
            );
        }
    }

    #[test]
    fn each_write_that_reaches_beyond_its_keys_is_known() {
        for spec in writes() {
            let (name, rules) = (spec.name.as_bytes(), spec.rules());
            let check = |is_known: bool, function: &str| {
                assert!(is_known, "add {} to {function}", spec.name);
            };
            if rules.reach == Reach::Database {
                check(is_for_all(name), "`is_for_all`");
            }
            if rules.reach == Reach::Ledger {
                check(reads_any_key(name), "`reads_any_key`");
            }
            if matches!(rules.databases, Some(Databases::Moves | Databases::Copies)) {
                let words: [&[u8]; 5] = [name, b"key", b"1", b"DB", b"1"];
                check(other_database(&words).is_some(), "`other_database`");
            }
            match spec.unnamed_keys {
                UnnamedKeys::None => {}
                UnnamedKeys::ReadsAny => check(reads_any_key(name), "`reads_any_key`"),
                UnnamedKeys::Linked(_) => {
                    check(
                        renames(name) || is_of_series(&[name]),
                        "`renames` or `is_of_series`",
                    );
                }
            }
        }
    }

    #[test]
    fn each_server_knows_its_own_commands() {
        for (name, want) in [
            ("SET", [true; 6]),
            ("FUNCTION", [false, true, true, true, true, true]),
            ("hpexpireat", [false, false, false, true, false, true]),
            ("delifeq", [false, false, false, false, false, true]),
            ("INCRBYDECIMAL", [false; 6]),
            ("LEDGER.TRANSFER", [false; 6]),
            ("BOGUS", [false; 6]),
        ] {
            let found = Target::ALL.map(|target| is_known_to(target, name.as_bytes()));
            assert_eq!(found, want, "{name}");
        }
    }

    #[test]
    fn keys_are_extracted_from_each_command() {
        for (line, want) in [
            ("SET a 1", &["a"][..]),
            ("MSET a 1 b 2", &["a", "b"]),
            ("XGROUP CREATE s g 0", &["s"]),
            ("EVAL text 2 a b c", &["a", "b"]),
            ("HPEXPIREAT h 5 FIELDS 1 f", &["h"]),
            ("MSETEX 2 a 1 b 2 PXAT 5", &["a", "b"]),
            ("LEDGER.TRANSFER wallet id a b 1", &["wallet"]),
            ("SELECT 3", &[]),
            ("FLUSHALL", &[]),
        ] {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let want: Vec<&[u8]> = want.iter().map(|key| key.as_bytes()).collect();
            assert_eq!(keys(&words), want, "{line}");
        }
    }

    #[test]
    fn string_size_estimate_uses_offsets_not_numeric_values() {
        for (line, want) in [
            ("SETBIT k 4294967295 1", 536_870_911),
            ("SETBIT k 99999999999 1", 0),
            ("SETRANGE k 100 abc", 103),
            ("BITFIELD k SET i64 0 4000000000 INCRBY u8 800 1", 100),
            ("BITFIELD k SET u8 #100 4000000000", 800),
            ("SET k 4000000000", 0),
            ("BF.RESERVE k 0.5 1000000", 360_680),
            (
                "BF.INSERT k ERROR 0.5 CAPACITY 1000000 ITEMS CAPACITY 9",
                360_680,
            ),
            ("BF.RESERVE k 0.0001 1000000000", 0),
        ] {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            assert_eq!(reach_bytes(&words), want, "{line}");
        }
    }

    #[test]
    fn commands_of_modules_have_a_dot() {
        for (name, want) in [
            ("JSON.SET", true),
            ("SET", false),
            (".SET", false),
            ("A.", false),
        ] {
            assert_eq!(is_of_module(name.as_bytes()), want, "{name}");
        }
    }

    #[test]
    fn a_numeric_key_is_not_a_database() {
        for (line, want) in [
            ("COPY 100 x", None),
            ("COPY db 100 DB 2 DB 20", Some(20)),
            ("MOVE 100 1", Some(1)),
            ("SWAPDB 30 1", Some(30)),
        ] {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            assert_eq!(database(&words, 1024), want, "{line}");
        }
    }
}
