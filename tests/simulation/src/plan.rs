//! A plan: the deployment, the options, the workloads and the steps of one run.
//!
//! The text is the plan. The generator writes lines, the shrinker deletes them, and only this module
//! reads them. `docs/internals/simulation.md` lists the lines.

mod condition;
#[cfg(test)]
mod manual;
mod nodes;
mod step;
mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use clap::ValueEnum;
use holdfast_net::without_byte_order_marks;
use holdfast_raft::{FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN};
use holdfast_wal::mutants;

use crate::clients::{unquoted, words_of};
use crate::hosts::{MACHINES_COUNT, TWIN, member_of};
use crate::machine::Hardware;
use crate::rules::Rule;
use crate::workloads::{Kind, RequestKind};
pub(crate) use condition::{Condition, NodeState};
pub(crate) use nodes::{Nodes, Role};
pub(crate) use step::{Action, Change, LinkAction, NodeAction, Step};

/// The option and its default.
pub(crate) const LEADER_WAIT: (&str, u64) = ("holdfast-leader-wait-ms", 3000);
const SHARDS_COUNT_MAX: u64 = 500;
/// A larger batch takes several entries.
const ENTRY_KIB_MAX: u64 = 1024;
/// The longest delay, duration or pause.
const TIME_MS_MAX: u64 = 3_600_000;

/// The description of one run.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    text: String,
    /// The seed of what the plan leaves open: latencies, election timeouts and the clients' commands.
    pub(crate) seed: u64,
    /// The founders of each group. A single one runs without `cluster`.
    pub(crate) nodes_count: u64,
    pub(crate) shards_count: u64,
    /// Groups that run, and become shards only by a step.
    pub(crate) spare_shards_count: u64,
    pub(crate) level: u32,
    pub(crate) tick_ms: u64,
    pub(crate) hardware: Hardware,
    /// The `option` lines, as steps before the first start.
    pub(crate) options: Vec<Step>,
    /// Each workload's pause.
    pub(crate) workloads: BTreeMap<Kind, u64>,
    /// What the requests of the grammar can consist of.
    pub(crate) requests: BTreeSet<RequestKind>,
    pub(crate) steps: Vec<Step>,
    /// The names of the deliberate bugs that the nodes have.
    pub(crate) bugs: Vec<String>,
    /// The rule that a known fault of the server violates in this plan.
    pub fails: Option<Rule>,
    /// Deliberate bugs, each with the rule that it must violate in this plan.
    pub catches: Vec<(String, Rule)>,
    /// Whether it is too slow for a build without optimization.
    pub is_long: bool,
}

impl Plan {
    /// Reads a plan's file.
    ///
    /// # Errors
    /// The file cannot be read, or a line is invalid.
    pub fn read(path: &Path) -> Result<Self, String> {
        let text = std::fs::read_to_string(path).map_err(|error| error.to_string());
        let plan = text.and_then(|text| text.parse());
        plan.map_err(|error| format!("{}: {error}", path.display()))
    }

    /// The same plan for nodes that have a mutant of `wal/src/mutants.rs`.
    ///
    /// # Errors
    /// No bug has this name.
    pub fn with_bug(&self, name: &str) -> Result<Self, String> {
        format!("{self}bug {}\n", bug(name)?).parse()
    }

    /// The same steps with other timings.
    #[must_use]
    pub fn with_seed(&self, seed: u64) -> Self {
        let mut lines = Vec::from_iter(self.text.lines().map(str::to_owned));
        lines.retain(|line| line.split_whitespace().next() != Some("seed"));
        let comments_count = lines.iter().take_while(|it| it.starts_with('#')).count();
        lines.insert(comments_count, format!("seed {seed}"));
        let text = lines.join("\n");
        Self {
            text,
            seed,
            ..self.clone()
        }
    }

    pub(crate) fn without_comments(self) -> Self {
        let lines = self
            .text
            .lines()
            .filter(|it| !it.trim_start().starts_with('#'));
        let text = Vec::from_iter(lines).join("\n");
        Self { text, ..self }
    }

    /// How many steps it has.
    #[must_use]
    pub const fn steps_count(&self) -> usize {
        self.steps.len()
    }

    pub(crate) const fn groups_count(&self) -> usize {
        (self.shards_count + self.spare_shards_count) as usize
    }

    /// Whether memory or a disk may run out.
    pub(crate) fn may_lack_room(&self) -> bool {
        use NodeAction::{FillDisk, LimitMemory};
        let mut steps = self.steps.iter();
        steps.any(|it| matches!(it.action, Action::At(_, FillDisk | LimitMemory(..))))
    }

    /// Whether a setting gives all nodes an option that begins with this text.
    pub(crate) fn gives_all(&self, start: &str) -> bool {
        let mut options = self.options.iter();
        options.any(|it| it.text.trim_prefix("option all ").starts_with(start))
    }

    /// The numbers that follow a word anywhere in the plan, such as the values of an option.
    pub(crate) fn numbers_after<T: FromStr>(&self, word: &str) -> impl Iterator<Item = T> {
        let steps = self.options.iter().chain(&self.steps);
        steps.filter_map(move |it| {
            words_of(&it.text)
                .skip_while(|it| *it != word)
                .nth(1)?
                .parse()
                .ok()
        })
    }

    /// Refuses a line that names a group or a node which never runs. Options may also cover the spares.
    fn check_nodes(&self, words: &[&str]) -> Result<(), String> {
        let is_option = matches!(words, ["option", ..] | [_, "option" | "unset", ..]);
        let nodes = words.iter().filter_map(|it| Nodes::parse(it).ok());
        for (role, group) in nodes.flat_map(|it| it.0) {
            if group >= self.groups_count() {
                return Err(format!("there is no group {group}; groups count from 0"));
            }
            if let Role::Host(host) = role
                && !is_option
                && !self.may_start(host)
            {
                return Err(format!(
                    "n{host} never runs: the plan has `nodes {}`, and no step adds or starts it",
                    self.nodes_count
                ));
            }
        }
        Ok(())
    }

    fn may_start(&self, host: u64) -> bool {
        let may_be_it = |role| [Role::Host(host), Role::Spare, Role::It].contains(&role);
        member_of(host) <= self.nodes_count
            || self.steps.iter().any(|step| match &step.action {
                Action::At(nodes, NodeAction::Start(_) | NodeAction::Member(Change::Add)) => {
                    nodes.0.iter().any(|it| may_be_it(it.0))
                }
                Action::At(_, NodeAction::Twin) => member_of(host) == TWIN,
                _ => false,
            })
    }

    fn add_line(&mut self, words: &[&str]) -> Result<(), String> {
        let bytes = |word| number(word, 1024..=1 << 30);
        match *words {
            [first, ..] if first.starts_with('+') => self.steps.push(Step::parse(words)?),
            [first, ..] if first != "bug" && !self.steps.is_empty() => {
                return Err(
                    "settings precede the steps, and a step begins with a delay, such as +100"
                        .to_owned(),
                );
            }
            ["option", ..] => self.options.push(Step::parse(&[&["+0"], words].concat())?),
            ["seed", seed] => self.seed = number(seed, 0..=u64::MAX)?,
            ["nodes", "2"] => return Err("two nodes form no cluster by themselves".to_owned()),
            ["nodes", count] => self.nodes_count = number(count, 1..=MACHINES_COUNT)?,
            ["shards", count] => self.shards_count = number(count, 1..=SHARDS_COUNT_MAX)?,
            ["spare-shards", count] => self.spare_shards_count = number(count, 0..=9)?,
            ["level", level] => self.level = number(level, FORMAT_LEVEL_MIN..=FORMAT_LEVEL_MAX)?,
            ["tick", ms] => self.tick_ms = number(ms, 1..=5)?,
            ["log-cache", size] => self.hardware.tail_bytes_max = bytes(size)?,
            ["event-queue", size] => self.hardware.events_bytes_max = bytes(size)?,
            ["busy", percent] => self.hardware.busy_percent = number(percent, 0..=90)?,
            ["overlap"] => self.hardware.overlaps_writes = true,
            ["workload", kind, pause] => {
                self.workloads
                    .insert(choice(kind)?, number(pause, 1..=TIME_MS_MAX)?);
            }
            ["requests", ref kinds @ ..] => {
                self.requests = kinds
                    .iter()
                    .map(|it| choice(it))
                    .collect::<Result<_, _>>()?;
            }
            ["bug", name] => self.bugs.push(bug(name)?),
            ["fails", rule] => self.fails = Some(choice(rule)?),
            ["catches", name, rule] => self.catches.push((bug(name)?, choice(rule)?)),
            ["long"] => self.is_long = true,
            _ => {
                let usage = usage::usage(usage::SETTINGS, words[0]);
                return Err(format!("{usage}; a step begins with a delay, such as +100"));
            }
        }
        Ok(())
    }
}

impl FromStr for Plan {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = String::from_utf8_lossy(without_byte_order_marks(text.as_bytes()))
            .replace("\r\n", "\n")
            .replace('\r', "\n");
        let mut plan = Self {
            nodes_count: 3,
            shards_count: 1,
            level: FORMAT_LEVEL_MAX,
            tick_ms: 2,
            requests: RequestKind::value_variants().iter().copied().collect(),
            ..Self::default()
        };
        let mut given = BTreeSet::new();
        for_each_line(&text, |words| {
            let name = match words {
                ["workload", name, ..] => Some(name),
                ["option" | "catches" | "bug", ..] => None,
                _ => words.first().filter(|it| !it.starts_with('+')),
            };
            match name.filter(|it| !given.insert((**it).to_owned())) {
                Some(name) => Err(format!("an earlier line has {name} too")),
                None => plan.add_line(words),
            }
        })?;
        for_each_line(&text, |words| plan.check_nodes(words))?;
        if plan.steps.is_empty() && plan.workloads.is_empty() {
            return Err("a plan needs a step or a workload".to_owned());
        }
        let sizes = plan.steps.iter().map(|step| match step.action {
            Action::At(_, NodeAction::Write(size)) => size as u64,
            _ => 0,
        });
        plan.hardware.segment_bytes +=
            sizes.sum::<u64>().min(ENTRY_KIB_MAX).next_multiple_of(4) << 10;
        Ok(Self { text, ..plan })
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "{}", self.text.trim_end())
    }
}

/// The folder with the project's plans.
#[must_use]
pub fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("plans")
}

/// Reads a plan's file, or all `.plan` files of a folder in the order of their names.
///
/// # Errors
/// A file is invalid, or there is none.
pub fn read_all(path: &Path) -> Result<Vec<(PathBuf, Plan)>, String> {
    let Ok(entries) = path.read_dir() else {
        return Ok(vec![(path.to_owned(), Plan::read(path)?)]);
    };
    let mut paths = Vec::from_iter(entries.flatten().map(|it| it.path()));
    paths.retain(|it| it.extension().is_some_and(|it| it == "plan"));
    paths.sort();
    if paths.is_empty() {
        return Err(format!("{} has no .plan file", path.display()));
    }
    paths
        .into_iter()
        .map(|path| Plan::read(&path).map(|plan| (path, plan)))
        .collect()
}

/// Calls `read` with the words of each line that has any before its comment.
fn for_each_line(
    text: &str,
    mut read: impl FnMut(&[&str]) -> Result<(), String>,
) -> Result<(), String> {
    for (number, line) in (1..).zip(text.lines()) {
        let words = Vec::from_iter(words_of(line).take_while(|it| !it.starts_with('#')));
        if !words.is_empty() {
            let quotes = words.iter().try_for_each(|it| unquoted(it).map(drop));
            let result = quotes.and_then(|()| read(&words));
            result.map_err(|error| format!("line {number}, {:?}: {error}", line.trim()))?;
        }
    }
    Ok(())
}

fn number<T: FromStr + PartialOrd + fmt::Display>(
    word: &str,
    range: RangeInclusive<T>,
) -> Result<T, String> {
    let number = word.parse().ok().filter(|it| range.contains(it));
    number.ok_or_else(|| {
        format!(
            "{word:?} is no number from {} to {}",
            range.start(),
            range.end()
        )
    })
}

fn time_ms(word: &str) -> Result<u64, String> {
    number(word, 0..=TIME_MS_MAX).map_err(|error| format!("{error} (milliseconds)"))
}

fn choice<T: ValueEnum>(word: &str) -> Result<T, String> {
    T::from_str(word, false).map_err(|_| {
        let all = T::value_variants().iter().filter_map(T::to_possible_value);
        let names = Vec::from_iter(all.map(|it| it.get_name().to_owned()));
        format!("{word:?} is none of {}", names.join(", "))
    })
}

fn bug(name: &str) -> Result<String, String> {
    one_of(name, &Vec::from_iter(mutants::names()))
}

fn one_of(name: &str, names: &[&str]) -> Result<String, String> {
    match names.contains(&name) {
        true => Ok(name.to_owned()),
        false => Err(format!("{name:?} is none of {}", names.join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_is_refused_with_its_line_and_its_cause() {
        for (line, cause) in [
            ("kill n1", "begins with a delay"),
            ("+1 kil n1", "is none of cut, block"),
            ("+1", "is none of cut, block"),
            ("+1 delay n1 n2 5", "usage: delay A B MIN MAX"),
            ("+1 await owns n1", "usage: owns A SLOT"),
            ("workload keys", "usage: workload NAME PAUSE"),
            ("+1 kill n4", "n4 never runs"),
            ("+1 tell n1 GET \"a", "unbalanced quotes"),
            ("seed 2", "an earlier line"),
            ("+1 check up n1,n11", "no group 1"),
            ("+1 check reply n1 PING => # PONG", "is missing"),
            ("+1 check not stage n1 cpy", "is none of"),
            ("+1 check not reached results-of-lock 1", "is none of"),
            ("+1 delay n1 all 9 1", "no number"),
            ("+1 kill n7", "names no node"),
            ("+1 kill n1 for 2s", "no number"),
            ("+1 save n1 for 5", "takes no `for`"),
            ("+1 await redy n1", "is none of"),
            ("+1 await state nothing", "no rare state"),
            ("+1 start n1 rejion", "rejion"),
            ("option all hzz 1", "hzz"),
            ("workload banks 5", "is none of"),
            ("requests list", "is none of"),
            ("catches nothing log", "is none of no-fsync, "),
        ] {
            let error = format!("seed 1\n{line}").parse::<Plan>().expect_err(line);
            assert!(
                error.starts_with("line 2") && error.contains(cause),
                "{error}"
            );
        }
    }

    #[test]
    fn a_file_saved_on_windows_is_the_same_plan() {
        let plan: Plan = "\u{feff}seed 7\r\n+5 kill n1\r\n".parse().expect("valid");
        assert_eq!(plan.to_string(), "seed 7\n+5 kill n1\n");
    }
}
