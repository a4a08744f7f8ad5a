//! Redis replicas get only commands that they have.

use super::{GROUPS, Harness, Random};
use crate::command::Spec;
use crate::commands::CommandTable;
use crate::effects::next_piece;

/// How often each template runs.
const ROUNDS: usize = 10;

#[test]
fn redis_replicas_get_none_of_our_own_commands() {
    let seen = Seen::of_templates();
    assert!(seen.in_log.iter().any(|spec| spec.is_own()));
    for spec in seen.by_replicas {
        let name = spec.name;
        assert!(
            !spec.is_own(),
            "Redis has no {name}: log it with `log_with_substitute`"
        );
    }
}

/// The commands among the effects of all templates.
#[derive(Default)]
struct Seen {
    in_log: Vec<&'static Spec>,
    by_replicas: Vec<&'static Spec>,
}

impl Seen {
    fn of_templates() -> Self {
        let (mut seen, table) = (Self::default(), CommandTable::default());
        for (templates, seed) in GROUPS.into_iter().zip(0x5eed_0400..) {
            let mut random = Random(seed);
            // Some placeholders read keys and compare the replica, which `harness` leaves behind.
            let mut source = Harness::new();
            let mut harness = Harness::new();
            let kept = templates.iter().filter(|it| !it.starts_with("FLUSH"));
            for template in kept.cycle().take(templates.len() * ROUNDS) {
                let words = random.words(template, &mut source);
                let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
                source.run_words(&words);
                harness.execute_unreplicated(&words);
                seen.by_replicas
                    .extend(specs(&table, harness.effects.take_unit().1));
                seen.in_log.extend(specs(&table, &harness.effects.take()));
            }
        }
        seen
    }
}

/// Leaves out database markers and control effects.
fn specs(table: &CommandTable, mut effects: &[u8]) -> Vec<&'static Spec> {
    let mut specs = Vec::new();
    while !effects.is_empty() {
        let mut words = Vec::new();
        let (_, len) = next_piece(effects, &mut words).expect("effects are well-formed");
        specs.extend(table.resolve(&words).map(|(command, _)| &command.spec));
        effects = &effects[len..];
    }
    specs
}
