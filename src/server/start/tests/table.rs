//! The table in `docs/internals/start.md`. Its first two columns say what to try, and the other two are
//! generated: `UPDATE_DOCS=1 cargo test --lib server::start`. Each row also runs on a real directory.

use std::collections::BTreeSet;
use std::fs;

use holdfast_config::Config;
use holdfast_engine::level::FormatLevel;

use super::model::{self, Data, End, Run, World};
use crate::server::start::facts::{Directory, Facts, Staging, Stored};
use crate::server::start::steps::Step;
use crate::storage::identity::{self, Identity};
use crate::storage::marker::Marker;
use crate::storage::set_aside::staging_folder;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/internals/start.md");
const HEAD: &str = "| Directory | Start | Steps | Result |";

#[test]
fn the_table_shows_what_is_decided() {
    let page = fs::read_to_string(PAGE).expect("the page exists");
    let mut current = page.clone();
    for (line, run) in rows(&page) {
        let cells = Vec::from_iter(line.split(" | ").take(2));
        let steps = Vec::from_iter(run.steps.iter().map(|it| step_text(*it)));
        let row = format!(
            "{} | {} | {} |",
            cells.join(" | "),
            steps.join(", "),
            run.outcomes().join(". ")
        );
        current = current.replace(
            &format!("{line}\n"),
            &format!("{}\n", row.replace("|  |", "| |")),
        );
    }
    match std::env::var_os("UPDATE_DOCS") {
        Some(_) => fs::write(PAGE, current).expect("the page is writable"),
        None => assert!(
            page == current,
            "run this test with UPDATE_DOCS=1, and review the changes"
        ),
    }
}

#[test]
fn each_step_does_on_a_disk_what_the_model_says() {
    let page = fs::read_to_string(PAGE).expect("the page exists");
    for (line, run) in rows(&page) {
        let folder = tempfile::tempdir().expect("a directory");
        let mut config = Config::default();
        (config.dir, config.once.import) = (folder.path().to_owned(), Some("source".into()));
        let observe = || {
            let found = Directory::observe(&config).expect("readable");
            Directory {
                foreign_data: found.foreign_data.as_ref().map(|_| String::new()),
                earlier_data: found.earlier_data.as_ref().map(|_| "aside".into()),
                ..found
            }
        };
        let mut world = run.before;
        build(&config, &world.directory);
        assert_eq!(observe(), world.directory, "{line}");
        for step in run.steps {
            world = world.after(&[step]);
            for _ in 0..2 {
                step.take(&config, &mut observe())
                    .expect("the step is taken");
                assert_eq!(observe(), world.directory, "{step:?} in {line}");
            }
        }
    }
}

/// The results that the table has.
pub(super) fn outcomes() -> BTreeSet<String> {
    let page = fs::read_to_string(PAGE).expect("the page exists");
    rows(&page)
        .iter()
        .flat_map(|(_, run)| run.outcomes())
        .collect()
}

impl Run {
    /// Its notices and its end, in words.
    pub(super) fn outcomes(&self) -> Vec<String> {
        let mut texts = Vec::from_iter(
            self.notices
                .iter()
                .map(|it| format!("Warns: {}", words(it))),
        );
        texts.push(match &self.end {
            End::Serves(plan) => match &plan.obstacle {
                Some(obstacle) => format!("Founds no empty cluster: {}", words(obstacle)),
                None => "Starts".to_owned(),
            },
            End::Refused(refusal) => format!("**Refused**: {}", words(refusal)),
            End::Fails(failure) => format!("Fails: {}", words(failure)),
        });
        texts.extend(
            self.asks_for_repair
                .then(|| "Asks to be replaced".to_owned()),
        );
        texts
    }
}

/// The names of a value's variants: `Force(QuorumRuns([2, 3]))` becomes "force, quorum runs".
fn words(value: &impl std::fmt::Debug) -> String {
    let text = format!("{value:?}");
    let names = text
        .split('(')
        .filter(|it| it.starts_with(char::is_uppercase));
    let spell = |name: &str| {
        let letters = name.chars().take_while(char::is_ascii_alphabetic);
        let spaced = letters.flat_map(|it| {
            [
                it.is_uppercase().then_some(' '),
                Some(it.to_ascii_lowercase()),
            ]
        });
        String::from_iter(spaced.flatten().skip(1))
    };
    Vec::from_iter(names.map(spell)).join(", ")
}

fn step_text(step: Step) -> String {
    match step {
        Step::Set(marker) => format!("+`{}`", name_of(marker)),
        Step::Remove(marker) => format!("−`{}`", name_of(marker)),
        step => words(&step),
    }
}

fn name_of(marker: Marker) -> String {
    marker.path("".as_ref()).display().to_string()
}

fn rows(page: &str) -> Vec<(&str, Run)> {
    let tables = page.split(HEAD).skip(1);
    let lines = tables.flat_map(|it| it.lines().skip(2).take_while(|line| line.starts_with('|')));
    let run = |line: &str| {
        let cells = Vec::from_iter(
            line.split('|')
                .map(|it| it.trim().to_lowercase().replace('`', "")),
        );
        Run::of(&parse_world(&cells[1]), &parse_start(&cells[2]))
    };
    let rows = Vec::from_iter(lines.map(|line| (line, run(line))));
    assert!(!rows.is_empty(), "the page has no table");
    rows
}

fn parse_world(text: &str) -> World {
    let add = |world: World, word| match word {
        "empty" => world,
        "unused" => world.after(&[Step::Set(Marker::UNUSED), Step::CreateIdentity]),
        "single" => world
            .joined()
            .with(|it| it.directory.identity = Stored::Unjoined),
        "member" => world.joined(),
        "at level 1" => world.with(|it| it.directory.old_level = Some(1)),
        "damaged log" => world.with(|it| it.is_damaged = true),
        "damaged identity" => world.with(|it| it.directory.identity = Stored::Unusable),
        "half set aside" => world.with(|it| it.directory.staging = Staging::Rejoin),
        "repair ordered" => world.ordered_to_repair(),
        "redis files" => world.with(|it| it.directory.foreign_data = Some(String::new())),
        "data set aside" => world.with(|it| it.directory.earlier_data = Some("aside".into())),
        _ => {
            let marker = Marker::ALL.into_iter().find(|it| name_of(*it) == word);
            let marker = marker.unwrap_or_else(|| panic!("no directory is {word:?}"));
            world.after(&[Step::Set(marker)]).with(|it| {
                it.directory.has_same_import |= marker == Marker::IMPORTED;
                if marker == Marker::UNFINISHED {
                    it.data = Data::Part;
                }
            })
        }
    };
    text.split(", ").fold(World::default(), add)
}

fn parse_start(text: &str) -> Facts {
    let mut start = model::unanswered(&Facts::default());
    start.source = Some(Ok(()));
    for word in text.split(", ") {
        let Facts { role, flags, .. } = &mut start;
        role.has_backup_location |= word.contains("backup");
        match word {
            "single" | "backup unknown" => {}
            "cluster" => role.listed_count = 3,
            "self-repair" => {
                (role.listed_count, role.has_self_repair, role.is_applicant) = (3, true, true);
            }
            "--rejoin" => flags.rejoin = true,
            "--force-new-cluster" => flags.force = true,
            "--accept-data-loss" => flags.accept_loss = true,
            "--import" => flags.import = true,
            "--export" => flags.export = true,
            "replicaof" => flags.replicaof = true,
            "source missing" => start.source = Some(Err(String::new())),
            "backup found" => start.backup = Some(Ok(true)),
            "no backup" => start.backup = Some(Ok(false)),
            _ => {
                let survey = model::surveys().into_iter().find(|it| it.0 == word);
                start.peers = Some(survey.unwrap_or_else(|| panic!("no start has {word:?}")).1);
            }
        }
    }
    start
}

/// Makes the files of a directory.
fn build(config: &Config, wanted: &Directory) {
    let (dir, staging) = (&config.dir, staging_folder(&config.dir));
    let put = |path: std::path::PathBuf| {
        fs::create_dir_all(path.parent().expect("a parent")).expect("made");
        fs::write(path, "").expect("written");
    };
    if wanted.identity != Stored::Nothing {
        let level = wanted.old_level.map_or(FormatLevel::NEWEST, FormatLevel);
        let mut identity = Identity::load_or_create_at(dir, None, level).expect("made");
        identity.cluster_id = (wanted.identity == Stored::Member).then_some([1; 16]);
        identity.store(dir).expect("written");
    }
    let files = [
        (wanted.identity != Stored::Nothing, dir.join("wal/LOCK")),
        (wanted.identity == Stored::Unusable, identity::path(dir)),
        (wanted.staging == Staging::Rejoin, staging.join("clock")),
        (
            wanted.staging == Staging::Repair,
            Marker::REPLACED.path(&staging),
        ),
        (wanted.foreign_data.is_some(), dir.join("appendonly.aof")),
        (
            wanted.earlier_data.is_some(),
            dir.join("set-aside-1/wal/LOCK"),
        ),
    ];
    let markers = Marker::ALL.map(|it| (wanted.has(it), it.path(dir)));
    files
        .into_iter()
        .chain(markers)
        .filter(|it| it.0)
        .for_each(|it| put(it.1));
}
