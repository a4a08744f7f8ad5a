//! Checks key extraction against what the handlers do, for every command of the engine.
//!
//! Command lines are generated from each command's documented arguments, with repeated options and
//! arguments that look like keywords. For each line:
//!
//! - every key that the handler looks up is reported;
//! - every key that changes is reported as written;
//! - every key whose contents reach the reply or another key is reported as read;
//! - only a declared database changes;
//! - a change is logged, by a command that says so, and with `LOGS_ARGUMENTS` without stored data.
//!
//! The exceptions are a command's [`Reach`] and the constants below. A command fails the test if no generated line
//! succeeds, so a new command is either covered or noticed.

mod generator;
mod world;

use super::FAMILIES;
use super::random_tests::Random;
use crate::command::{Flags, KeyAccess, Reach, Rules, Spec, UnnamedKeys};
use generator::Generator;
use world::{Run, World};

const SEED: u64 = 0x5eed_0003;
const LINES_MIN: u32 = 300;
/// For commands whose keys are not at fixed positions.
const MOVABLE_LINES_MIN: u32 = 5_000;
const LINES_MAX: u32 = 100_000;

/// What an effect may add to the arguments: framing, an absolute time, a computed number.
const EFFECT_BYTES_PER_WORD_MAX: usize = 64;

/// Redis asks for no write permission here: a cached cardinality, an encoding or a group's
/// position changes, but no data.
const CHANGE_WITH_READ_PERMISSION: &[&str] = &["pfcount", "pfdebug", "xreadgroup"];
/// Redis asks for no read permission here, although the claimed entries are returned.
const READ_WITH_WRITE_PERMISSION: &[&str] = &["xautoclaim", "xclaim"];

/// Every command and subcommand with its name, such as `xgroup create`.
fn all_commands() -> Vec<(String, &'static Spec)> {
    let mut all = Vec::new();
    for command in FAMILIES.iter().flat_map(|family| family.iter()) {
        let name = command.spec.name;
        if command.subcommands.is_empty() {
            all.push((name.to_owned(), &command.spec));
        }
        let subcommands = command.subcommands.iter();
        all.extend(subcommands.map(|it| (format!("{name} {}", it.spec.name), &it.spec)));
    }
    all
}

#[test]
fn handlers_use_only_the_keys_that_extraction_reports() {
    let mut world = World::new();
    let mut failures = Vec::new();
    for (name, spec) in all_commands() {
        // PFSELFTEST has no arguments and takes seconds. LEDGER.RESTORE takes the keys under a prefix.
        // LEDGER.VOLUME needs a file, and LEDGER.WRITEOFF the name of one.
        let is_generated = !matches!(
            &*name,
            "pfselftest" | "ledger.restore" | "ledger.volume" | "ledger.writeoff"
        );
        if is_generated && !matches!(spec.rules().reach, Reach::Database | Reach::Index) {
            let checked = check_command(&mut world, &name, spec);
            failures.extend(checked.err().map(|failure| format!("{name}: {failure}")));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Shows that the generator reaches the lines that mislead a keyword search.
#[test]
fn key_specifications_alone_fail_the_check() {
    let mut world = World::new();
    for wanted in ["georadius", "georadiusbymember", "sort", "xreadgroup"] {
        let found = all_commands().into_iter().find(|(name, _)| name == wanted);
        let spec = Spec {
            key_finder: None,
            ..*found.expect("the command exists").1
        };
        let failure = check_command(&mut world, wanted, &spec).expect_err(wanted);
        assert!(!failure.starts_with("no generated line"), "{failure}");
    }
}

#[test]
fn false_declarations_fail_the_check() {
    let mut world = World::new();
    let bounded = Flags::WRITE.with(Flags::LOGS_ARGUMENTS);
    for (wanted, flags, reason) in [
        ("spop", bounded, "logs more"),
        ("move", bounded, "changes another database"),
        ("del", Flags::READONLY, "logs, but"),
        ("blpop", bounded, "blocks"),
        ("ts.info", Flags::READONLY, "looks up"),
    ] {
        let found = all_commands().into_iter().find(|(name, _)| name == wanted);
        let spec = Spec {
            flags,
            rules: Rules::default(),
            ..*found.expect("the command exists").1
        };
        let failure = check_command(&mut world, wanted, &spec).expect_err(wanted);
        assert!(failure.starts_with(reason), "{wanted}: {failure}");
    }
}

#[test]
fn commands_declare_the_keys_that_they_do_not_name() {
    for (name, spec) in all_commands() {
        let reach = spec.rules().reach;
        let uses_data = spec.flags.has(Flags::READONLY) || spec.flags.has(Flags::WRITE);
        assert_eq!(
            uses_data && spec.keys.is_empty(),
            matches!(reach, Reach::Database | Reach::Labels | Reach::Index),
            "{name}"
        );
        assert_eq!(
            matches!(spec.unnamed_keys, UnnamedKeys::ReadsAny),
            matches!(reach, Reach::Patterns | Reach::Labels),
            "{name}"
        );
        if matches!(reach, Reach::Database | Reach::Index) && spec.flags.has(Flags::WRITE) {
            assert!(spec.flags.has(Flags::IRREVERSIBLE), "{name}");
        }
    }
}

/// Runs generated lines until enough have run and one of them has had its normal effect.
fn check_command(world: &mut World, name: &str, spec: &Spec) -> Result<(), String> {
    let mut random = Random(SEED);
    let generator = Generator::new(name, spec, world.payload());
    let lines_min = if spec.keys_are_movable() {
        MOVABLE_LINES_MIN
    } else {
        LINES_MIN
    };
    let (mut is_covered, mut is_stale) = (false, true);
    for number in 0..LINES_MAX {
        if number >= lines_min && is_covered {
            return Ok(());
        }
        if is_stale || number % 16 == 0 {
            world.refill(spec, generator.key_names(&mut random), &mut random);
        }
        let line = generator.line(world.names(), &mut random);
        let words: Vec<&[u8]> = line.iter().map(Vec::as_slice).collect();
        // Extraction runs on lines of any length, before the handler.
        let reported = spec.key_accesses(&words).into_iter();
        let reported: Vec<_> = reported.map(|(at, access)| (words[at], access)).collect();
        is_stale = false;
        if !spec.arity.accepts(words.len()) {
            continue;
        }
        let run = world.run(spec, &words, &mut random);
        check_keys(name, spec, &reported, &run)
            .and_then(|()| check_effects(spec, &words, &run).map_err(str::to_owned))
            .map_err(|failure| format!("{failure}: {}", words.join(&b' ').escape_ascii()))?;
        is_stale = run.outcome.changed;
        is_covered |= run.outcome.error.is_none()
            && (spec.keys.is_empty() || !run.looked_up.is_empty())
            && (run.outcome.changed || !spec.flags.has(Flags::WRITE));
    }
    Err("no generated line succeeds; add values for its arguments to the generator".to_owned())
}

fn check_effects(spec: &Spec, words: &[&[u8]], run: &Run) -> Result<(), &'static str> {
    let has = |flag| spec.flags.has(flag);
    let bytes_max: usize = words
        .iter()
        .map(|it| it.len() + EFFECT_BYTES_PER_WORD_MAX)
        .sum();
    if !run.changed.is_empty() && !run.outcome.changed {
        Err("changes a key without logging it")
    } else if run.outcome.changed && !has(Flags::WRITE) && !has(Flags::MAY_REPLICATE) {
        Err("logs, but is declared as a read")
    } else if has(Flags::LOGS_ARGUMENTS) && (run.logs_stored_data || run.logged_bytes > bytes_max) {
        Err("logs more than its arguments")
    } else if run.changes_other_database && spec.rules().database_positions(words).next().is_none()
    {
        Err("changes another database")
    } else if run.outcome.block.is_some() && !has(Flags::BLOCKING) {
        Err("blocks without saying so")
    } else {
        Ok(())
    }
}

fn check_keys(
    name: &str,
    spec: &Spec,
    reported: &[(&[u8], KeyAccess)],
    run: &Run,
) -> Result<(), String> {
    let is_reported = |key: &[u8], suffices: fn(KeyAccess) -> bool| {
        let mut all = reported.iter();
        all.any(|&(name, access)| name == key && suffices(access))
    };
    let is_in = |list: &[&str]| list.contains(&name);
    let fail = |what: &str, key: &[u8]| Err(format!("{what} `{}`", key.escape_ascii()));
    let reach = spec.rules().reach;
    let reads_any = !run.is_confined && matches!(spec.unnamed_keys, UnnamedKeys::ReadsAny);
    let knows_rules =
        matches!(spec.unnamed_keys, UnnamedKeys::Linked(_)) || reach == Reach::RuleEnds;

    if let Some(key) = run.linked.first()
        && run.is_confined
        && run.outcome.error.is_none()
    {
        return fail("lets a confined caller follow the link to", &key.name);
    }
    for key in &run.looked_up {
        let is_other_end =
            |(from, to): &(Vec<u8>, Vec<u8>)| to == key && is_reported(from, |_| true);
        let is_excepted = reads_any
            || reach == Reach::Labels
            || (knows_rules && run.rule_ends.iter().any(is_other_end));
        if !is_reported(key, |_| true) && !is_excepted {
            return fail("looks up the unreported key", key);
        }
    }
    for key in &run.changed {
        let mut linked = run.linked.iter();
        let is_allowed = is_reported(key, |access| access.change.is_some())
            || (is_in(CHANGE_WITH_READ_PERMISSION) && is_reported(key, |access| access.access))
            || (!run.is_confined
                && linked.any(|it| *it.name == **key && it.access.change.is_some()));
        if !is_allowed {
            return fail("changes without write access", key);
        }
    }
    for key in &run.disclosed {
        let is_allowed = reads_any
            || is_reported(key, |access| access.access)
            || (is_in(READ_WITH_WRITE_PERMISSION) && is_reported(key, |_| true));
        if !is_allowed {
            return fail("discloses without read access", key);
        }
    }
    Ok(())
}
