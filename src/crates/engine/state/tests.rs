//! Round trips of every kind of state, with random contents.

use holdfast_formats::rdb::{Compression, RdbReader};
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::args::Args;
use crate::changes::{self, Rule};
use crate::clock::{self, ClockRecord};
use crate::commands::CommandTable;
use crate::commands::testing::Harness;
use crate::copies::{self, CopyState};
use crate::imports;
use crate::keyspace::DatabaseIndex;
use crate::purge::Purge;
use crate::repairs::{self, Repair, Role, Stage};
use crate::replay::replay;
use crate::settings::{self, Change, Values};
use crate::slots::members::{ShardNode, ShardRecord, ShardState};
use crate::slots::plan::{Plan, PlanKind, PlanState};
use crate::slots::{self, SlotMap};
use crate::source::{self, Link, Source};
use crate::values::encodings::Encodings;

/// What a change of any kind is made of.
#[derive(Clone, Debug)]
struct Sample {
    name: String,
    /// Full of the separators of the stored forms.
    text: String,
    bytes: Vec<u8>,
    number: u32,
}

fn samples() -> impl Strategy<Value = Vec<Sample>> {
    let parts = (
        "[a-cA]{1,2}",
        "[a20 ,:%#()*$é\r\n]{0,12}",
        vec(any::<u8>(), 0..12),
        1..u32::MAX,
    );
    vec(
        parts.prop_map(|(name, text, bytes, number)| Sample {
            name,
            text,
            bytes,
            number,
        }),
        1..4,
    )
}

/// Changes one kind of state on the leader.
fn change(leader: &mut Harness, kind: Kind, sample: &Sample) {
    let (name, number) = (sample.name.as_bytes(), i64::from(sample.number));
    let bytes = &[sample.text.as_bytes(), &sample.bytes].concat()[..];
    let values = Values::from([(name.into(), bytes.into())]);
    let (keyspace, effects) = (&mut leader.keyspace, &mut leader.effects);
    let run = |leader: &mut Harness, words: &[&[u8]]| drop(leader.execute_unreplicated(words));
    match kind {
        Kind::ClockRecords => {
            let (log_ms, wall_ms, step_ms) = (number, number / 2, -number);
            clock::log(
                keyspace,
                effects,
                ClockRecord {
                    log_ms,
                    wall_ms,
                    step_ms,
                },
            );
        }
        Kind::Scripts => run(leader, &[b"SCRIPT", b"LOAD", bytes]),
        Kind::ScriptFlushes => run(leader, &[b"SCRIPT", b"FLUSH"]),
        Kind::Libraries => {
            let code = [b"#!lua name=", name, b"\n", bytes].concat();
            run(leader, &[b"FUNCTION", b"LOAD", b"REPLACE", &code]);
        }
        Kind::Users => run(leader, &[b"ACL", b"SETUSER", name, b"reset", bytes]),
        Kind::Indexes => {
            let head: [&[u8]; 5] = [b"FT.CREATE", name, b"PREFIX", b"1", bytes];
            run(leader, &[&head[..], &[b"SCHEMA", name, b"TAG"]].concat());
        }
        Kind::UserDigests => run(leader, &[b"ACL", b"SEEDED", bytes]),
        Kind::LastPurge => Purge {
            time_ms: number,
            sender: None,
        }
        .log(keyspace, effects),
        Kind::Settings => settings::log(keyspace, effects, Change::Set(values)),
        Kind::LeaderSettings => settings::log(keyspace, effects, Change::Leader(values)),
        Kind::ChangeRules => {
            let length = number.to_string();
            let words = [name, b"PREFIX", bytes, b"MAXLEN", length.as_bytes()];
            let rule = Rule::parse(DatabaseIndex(0), &mut Args::new(&words, 0));
            changes::remove(&mut leader.engine(), DatabaseIndex(0), name);
            changes::create(&mut leader.engine(), rule.expect("valid")).expect("a free name");
        }
        Kind::Source => source::log(keyspace, effects, source_of(sample)),
        Kind::ImportStage => {
            let stages = [imports::Stage::Running, imports::Stage::Interrupted];
            imports::log(keyspace, effects, stages[name.len() % 2]);
        }
        Kind::CopyState => copies::log(keyspace, effects, copy_of(sample)),
        Kind::Configurations => crate::users::log_history(keyspace, effects, name, bytes),
        Kind::Slots => slots::log(keyspace, effects, slots_of(sample)),
        Kind::Repairs => repairs::log(keyspace, effects, repair_of(sample)),
        Kind::IndexBuilds => {
            run(leader, &[b"HSET", b"large", b"f", &vec![b'x'; 100_000]]);
            run(leader, &[b"FT.CREATE", name, b"SCHEMA", b"f", b"TAG"]);
            if number % 2 == 0 {
                crate::search::fail_pending(&mut leader.keyspace, &mut leader.effects);
            }
        }
    }
}

fn repair_of(sample: &Sample) -> Repair {
    let stages = [Stage::Ended, Stage::Awaited, Stage::Running, Stage::Halted];
    Repair {
        node: sample.number.into(),
        stage: stages[sample.number as usize % stages.len()],
        role: [Role::Voter, Role::Learner][sample.name.len() % 2],
        lost_dir_id: u128::from(sample.number) << 96,
        began_ms: sample.bytes.iter().map(|it| i64::from(*it)).collect(),
    }
}

fn copy_of(sample: &Sample) -> CopyState {
    CopyState {
        stage: copies::Stage::Complete,
        source: sample.name.clone(),
        missing_slots: Some(sample.text.replace('\n', " ")),
        positions: vec![copies::Position {
            id: sample.name.clone(),
            offset: sample.number.into(),
        }],
        note: sample.text.clone(),
        ..CopyState::default()
    }
}

fn source_of(sample: &Sample) -> Source {
    let link = Some(Link {
        host: sample.name.clone(),
        offset: sample.number.into(),
        error: Some(sample.text.clone()),
        ..Link::default()
    });
    Source {
        link,
        ..Source::AWAITED
    }
}

fn slots_of(
    Sample {
        name, text, number, ..
    }: &Sample,
) -> SlotMap {
    let (id, group) = (u64::from(*number), u128::from(*number));
    let nodes = vec![ShardNode {
        id,
        dir_id: group,
        peer_address: text.clone(),
        client_address: format!("{text}{name}"),
    }];
    let mut map = SlotMap::first(group);
    map.shards.put(
        1,
        ShardRecord {
            version: id,
            state: ShardState::Active,
            group,
            nodes,
        },
    );
    let plan = map.plan.insert(Plan::draft(id, PlanKind::Move, 1));
    plan.end(PlanState::Failed, text, 2);
    map
}

/// What a keyspace has of a kind, without the help of its declaration.
fn contents(from: &Keyspace, kind: Kind) -> String {
    let contents: &dyn std::fmt::Debug = match kind {
        Kind::ClockRecords => &from.clock_records,
        Kind::Scripts => &Vec::from_iter(from.scripts.scripts()),
        Kind::ScriptFlushes => &from.scripts.flushes_count(),
        Kind::Libraries => &Vec::from_iter(from.scripts.libraries()),
        Kind::Users => &Vec::from_iter(from.users.iter()),
        Kind::Indexes => &Vec::from_iter(from.index_definitions()),
        Kind::UserDigests => &Vec::from_iter(from.users.seeded()),
        Kind::LastPurge => &from.last_purge_ms,
        Kind::Settings => &Vec::from_iter(from.settings.iter()),
        Kind::LeaderSettings => from.settings.leader_values(),
        Kind::ChangeRules => &from.change_rules,
        Kind::Source => &from.source,
        Kind::ImportStage => &from.import,
        Kind::CopyState => &from.copy,
        Kind::Configurations => &Vec::from_iter(from.users.histories()),
        Kind::Slots => &from.slots,
        Kind::Repairs => &from.repairs,
        Kind::IndexBuilds => &Vec::from_iter(from.indexes().map(|it| &it.build)),
    };
    format!("{kind:?}: {contents:?}")
}

fn empty() -> Keyspace {
    Keyspace::new(1, Encodings::default(), 1)
}

/// Writes the state as RDB, and installs what is read back.
fn through_snapshot(from: &Keyspace) -> Keyspace {
    let mut writer = RdbWriter::new(Vec::new(), Compression::Lzf).expect("memory");
    for field in Field::all_of(from) {
        field.write(&mut writer).expect("memory");
    }
    let (bytes, mut to) = (writer.finish().expect("memory"), empty());
    let mut reader = RdbReader::new(&bytes[..], None).expect("RDB");
    let mut replacement = to.replacement();
    while let Some(record) = reader.next_record().expect("intact") {
        let (kind, value) = Kind::of_record(&record).expect("state");
        replacement.put_field(&Field::parse(kind, value).expect("well-formed"));
    }
    to.install(replacement);
    to
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn each_kind_survives_the_log_a_snapshot_and_its_entries(samples in samples()) {
        let table = CommandTable::default();
        for kind in Kind::all() {
            let mut leader = Harness::new();
            samples.iter().for_each(|it| change(&mut leader, kind, it));
            replay(&mut leader.replica, &table, &leader.effects.take(), 1).expect("valid");
            let expected = contents(&leader.keyspace, kind);
            prop_assert_ne!(&contents(&empty(), kind), &expected);
            prop_assert_eq!(&contents(&leader.replica, kind), &expected);

            let mut copy = through_snapshot(&leader.keyspace);
            prop_assert_eq!(&contents(&copy, kind), &expected);
            copy.reset();
            prop_assert_eq!(Field::all_of(&copy), []);

            let entries = Entries::of(&leader.keyspace);
            prop_assert_eq!(entries.of_kind(kind).count() > 0, kind.portable().is_some());
            for entry in entries.iter() {
                Field::parse(entry.kind, &entry.value).expect("well-formed").load(&mut copy);
            }
            prop_assert_eq!(Entries::of(&copy), entries);
        }
    }
}

#[test]
fn each_declaration_is_in_its_place_and_has_a_field_of_its_own() {
    for (at, kind) in Kind::all().enumerate() {
        assert_eq!(kind as usize, at);
        assert_eq!(
            Kind::all().find(|it| it.field() == kind.field()),
            Some(kind)
        );
        assert_eq!(kind.portable().is_some(), kind.takes(Route::Recovery));
    }
}

fn entries_in(kind: Kind, value: &str) -> Vec<Entry> {
    Field::parse(kind, value.as_bytes())
        .expect("well-formed")
        .entries()
}

#[test]
fn passwords_and_removed_settings_stay_in_the_group() {
    for value in ["masterauth 1 secret", "masteruser 1 name", "maxmemory 2"] {
        assert_eq!(entries_in(Kind::Settings, value), []);
    }
}

#[test]
fn the_first_meaning_of_a_name_wins() {
    let mut all = Entries::default();
    for (kind, value, expected) in [
        (Kind::Settings, "maxmemory 1 100", Added::New),
        (Kind::Settings, "maxmemory 7 100", Added::Same),
        (Kind::Settings, "maxmemory 1 200", Added::Conflict),
        (Kind::Users, "maxmemory on", Added::New),
        (Kind::Libraries, "#!lua name=one\n", Added::New),
        (Kind::Libraries, "#!lua name=ONE\nx", Added::Conflict),
    ] {
        assert_eq!(all.add(&entries_in(kind, value)[0]), expected, "{value}");
    }
}
