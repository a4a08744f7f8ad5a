//! Writes the plan of a seed. Each plan has a random set of the `features`, each with a random weight, so
//! that every few of them meet often in some plans (swarm testing). Most plans also have one of the `themes`.

mod edits;
mod features;
mod themes;
mod trials;

use holdfast_engine::hashing::hash_slot;
use holdfast_engine::slots::LAST_SLOT;

use crate::chance::Chance;
use crate::clients::TAGS;
use crate::plan::Plan;
use features::{FEATURES, Feature, GROWTH, MACROS, PAUSED_SHARD, Part};
use themes::{THEMES, Theme};

/// How many templates make up the steps of most plans, and of the long ones.
const SHORT_COUNT: (u64, u64) = (6, 14);
const LONG_COUNT: (u64, u64) = (30, 60);
const LONG_PERCENT: u64 = 2;
/// The longest delay between two steps is one of these.
const DELAYS_MS_MAX: [u64; 5] = [60, 200, 400, 600, 1200];
/// This share of the steps follow the previous one within a few round trips.
const BURST_PERCENT: u64 = 25;
const BURST_MS: u64 = 20;
/// How many trials a plan has, if it has any.
const TRIALS_COUNT: usize = 2;
const WEIGHT_MAX: u64 = 6;
/// The roles that get the number of a shard.
const ROLES: [&str; 7] = [
    "leader",
    "follower",
    "other",
    "followers",
    "learner",
    "spare",
    "group",
];

/// The features that are not left to chance.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Bias {
    /// Features that every plan has, at the highest weight, or its theme.
    #[arg(long, value_delimiter = ',', value_name = "FEATURE", value_parser = feature_names())]
    with: Vec<String>,
    /// Features that no plan has, even if --with names them.
    #[arg(long, value_delimiter = ',', value_name = "FEATURE", value_parser = feature_names(), hide_possible_values = true)]
    without: Vec<String>,
}

fn feature_names() -> Vec<&'static str> {
    let themes = THEMES.iter().map(|it| it.name);
    themes.chain(FEATURES.iter().map(|it| it.name)).collect()
}

/// The plan of a seed. It depends on this module and its trials alone, and not on the server.
#[must_use]
pub fn generate(seed: u64, bias: &Bias) -> Plan {
    let mut chance = Chance::named(seed, "generator");
    let theme = Theme::choose(&mut chance, bias);
    let mut writer = Writer {
        theme,
        lines: vec![
            format!("seed {seed}"),
            format!("tick {}", chance.between(2, 5)),
        ],
        features: choose(theme, &mut chance, bias),
        delay_ms_max: chance.any(&DELAYS_MS_MAX),
        chance,
    };
    writer.write_settings();
    writer.write_steps();
    writer
        .lines
        .join("\n")
        .parse()
        .expect("the templates are valid")
}

/// The features of a plan. Each is listed as often as its weight says.
fn choose(theme: Option<&Theme>, chance: &mut Chance, bias: &Bias) -> Vec<&'static Feature> {
    let (step_percent, mut chosen) = (chance.any(&[8, 15, 30, 60]), Vec::new());
    for feature in FEATURES {
        let has = |name| chosen.iter().any(|it: &&Feature| it.name == name);
        let has_shards = has("shards");
        let percent = match feature.part {
            Part::Setting(percent) | Part::Once(percent) => percent,
            Part::Trial => 65,
            Part::Bootstrap | Part::Closed | Part::Lasting => 6,
            Part::Edits => 12,
            Part::Forced => 2,
            Part::Planned | Part::Skew => 20,
            Part::Step => step_percent,
            Part::Drastic => step_percent / 3,
            Part::Resharding => 100,
        };
        let percent = theme.map_or(percent, |it| it.percent_of(feature, percent));
        let is_excluded = match feature.name {
            // Only an empty group can become a shard.
            "import" => has_shards,
            "quiet-move" | "stuck-move" | "slot-moves" => !has_shards,
            "trials" => has_shards || has("five-nodes") || has("single-node"),
            "timer" | "second-timer" | "bootstrap" => has("trials"),
            "edits" => has("old-level") || has("import"),
            "rewind" => has("slow-scripts"),
            _ => false,
        };
        let is_harsh = !matches!(feature.part, Part::Setting(_) | Part::Planned);
        let is_gentle = theme.is_some_and(Theme::is_gentle);
        let drawn = u64::from(chance.percent(percent)) * chance.between(1, WEIGHT_MAX);
        let weight =
            match [&bias.without, &bias.with].map(|it| it.iter().any(|it| it == feature.name)) {
                _ if is_excluded || is_harsh && is_gentle => 0,
                [true, _] => 0,
                [_, true] => WEIGHT_MAX,
                _ if feature.name == "lost-volume" && !has("volumes") => 0,
                _ => drawn,
            };
        chosen.extend((0..weight).map(|_| feature));
    }
    chosen
}

struct Writer {
    theme: Option<&'static Theme>,
    lines: Vec<String>,
    features: Vec<&'static Feature>,
    delay_ms_max: u64,
    chance: Chance,
}

impl Writer {
    fn has(&self, name: &str) -> bool {
        self.features.iter().any(|it| it.name == name)
    }

    fn write_settings(&mut self) {
        for feature in FEATURES {
            if matches!(feature.part, Part::Setting(_)) && self.has(feature.name) {
                let template = self.chance.any(feature.templates);
                let mut lines = self.fill(template);
                if self.theme.is_some_and(|it| it.stresses(feature)) {
                    lines.iter_mut().for_each(hurry);
                }
                // Of two numbers of nodes, the later counts.
                if template.starts_with("nodes") {
                    self.lines.retain(|it| !it.starts_with("nodes"));
                }
                // The same holds for a workload.
                if template.starts_with("workload ledger") {
                    self.lines.retain(|it| !it.contains("ledger"));
                }
                self.lines.extend(lines);
            }
        }
        self.lines.push(String::new());
    }

    fn write_steps(&mut self) {
        if self.has("bootstrap") {
            (0..self.chance.between(1, 3)).for_each(|_| self.write_one_of(&[Part::Bootstrap]));
            self.write("+[100..1500] set-up");
        } else if self.has("trials") {
            self.write_trials();
        } else if !self.has("single-node") && !self.has("shards") {
            let edits = self.has("edits").then(|| edits::draw(&mut self.chance));
            match edits {
                Some(template) => self.write(&template),
                None => self.write_one_of(&[Part::Closed]),
            }
        }

        if self.has("planned") && !self.has("single-node") {
            if self.has("shards") && self.has("subscribers") {
                self.write(PAUSED_SHARD);
            }
            let count_max = if self.theme.is_some_and(Theme::is_gentle) {
                SHORT_COUNT.1
            } else {
                3
            };
            let count = self.chance.between(count_max / 3, count_max);
            (0..count).for_each(|_| self.write_one_of(&[Part::Planned]));
            self.write("+[100..500] heal");
        }
        // With both, the log ends before a snapshot has crossed a slow link.
        let sets_snapshots = |line: &String| line.contains("holdfast-snapshot-log-");
        if !(self.has("short-log") && self.lines.iter().any(sets_snapshots)) {
            self.write_one_of(&[Part::Lasting]);
        }
        if !self.has("single-node") && !self.has("shards") {
            self.write_one_of(&[Part::Forced]);
        }
        self.write_one_of(&[Part::Skew]);
        self.write_faults();
        // The load goes on for a part of the recovery.
        self.write("+[0..1000] heal\n+0 when serves leader for [0|1500]\n+[0..200] heal");
    }

    fn write_trials(&mut self) {
        let mut all = trials::TRIALS.to_vec();
        self.chance.shuffle(&mut all);
        for (number, trial) in all[..TRIALS_COUNT].iter().enumerate() {
            // A process remembers its last attempts, such as a transfer, and pauses before the next.
            if number > 0 {
                self.write("+0 await ready group\n+0 kill group for 1");
            }
            self.write("+0 await ready group\n+0 await together");
            self.lines.extend(trials::steps_of(trial));
        }
        self.write("+0 await ready group\n+1500 set-up");
    }

    fn write_faults(&mut self) {
        let (least, most) = if self.chance.percent(LONG_PERCENT) {
            LONG_COUNT
        } else {
            SHORT_COUNT
        };
        let (count, growth) = (
            self.chance.between(least, most),
            self.chance.below(2 * least),
        );
        let mut single = Vec::new();
        for feature in FEATURES {
            if matches!(feature.part, Part::Once(_)) && self.has(feature.name) {
                single.push((self.chance.below(count), self.chance.any(feature.templates)));
            }
        }
        for number in 0..count {
            for (_, template) in single.iter().filter(|it| it.0 == number) {
                self.write(template);
            }
            if number == growth / 2 && growth > 1 && self.has("single-node") {
                self.write(GROWTH);
            }
            if self.chance.percent(50) {
                self.write_one_of(&[Part::Resharding]);
            }
            self.write_one_of(&[Part::Step, Part::Drastic]);
        }
    }

    fn write_one_of(&mut self, parts: &[Part]) {
        let features = Vec::from_iter(
            self.features
                .iter()
                .copied()
                .filter(|it| parts.contains(&it.part)),
        );
        if let Some(feature) = self.chance.one_of(&features) {
            let template = self.chance.any(feature.templates);
            self.write(template);
        }
    }

    /// Adds the steps of a template, all for one group.
    fn write(&mut self, template: &str) {
        let suffix = if self.has("shards") {
            self.chance.any(&["", "/1"])
        } else {
            ""
        };
        let has_spare_shard = self.lines.iter().any(|it| it == "spare-shards 1");
        let lines = self.fill(template).into_iter();
        for line in lines.filter(|it| has_spare_shard || !it.starts_with("add-shard")) {
            let in_group = |part: &str| {
                let (word, end) = part.split_at(part.trim_end_matches([' ', ',']).len());
                [word, if ROLES.contains(&word) { suffix } else { "" }, end].concat()
            };
            let line = String::from_iter(line.split_inclusive([' ', ',']).map(in_group));
            self.lines.push(match line.starts_with('+') {
                true => line,
                false if self.chance.percent(BURST_PERCENT) => {
                    format!("+{} {line}", self.chance.below(BURST_MS))
                }
                false => format!("+{} {line}", self.chance.below(self.delay_ms_max)),
            });
        }
    }

    /// The lines that a template gives this time.
    fn fill(&mut self, template: &str) -> Vec<String> {
        let text = MACROS
            .iter()
            .fold(template.to_owned(), |text, it| text.replace(it.0, it.1));
        let founder = match self.has("single-node") {
            true => "n1",
            false => "[n1|n2|n3]",
        };
        let text = text.replace("FOUNDER", founder);
        let mut text = text.replace("SLOTS", &self.slots());
        // The last bracket that opens is an innermost one.
        while let Some((before, rest)) = text.rsplit_once('[') {
            let (inside, after) = rest.split_once(']').expect("brackets are balanced");
            let chosen = match inside
                .split_once("..")
                .map(|it| (it.0.parse(), it.1.parse()))
            {
                Some((Ok(least), Ok(most))) => self.chance.between(least, most).to_string(),
                _ => self
                    .chance
                    .any(&Vec::from_iter(inside.split('|')))
                    .to_owned(),
            };
            text = [before, &chosen, after].concat();
        }
        let lines = text
            .lines()
            .map(|it| Vec::from_iter(it.split_whitespace()).join(" "));
        lines
            .filter(|it| !it.is_empty() && !it.starts_with('#'))
            .collect()
    }

    fn slots(&mut self) -> String {
        let (slot, reach) = (
            u64::from(hash_slot(self.chance.any(TAGS))),
            self.chance.any(&[1, 100, 6000]),
        );
        let first = slot.saturating_sub(self.chance.below(reach));
        format!(
            "{first} {}",
            (slot + self.chance.below(reach)).min(LAST_SLOT.into())
        )
    }
}

/// Halves the pause in the line of a workload.
fn hurry(line: &mut String) {
    if let Some((start, pause)) = line
        .rsplit_once(' ')
        .filter(|_| line.starts_with("workload"))
        && let Ok(pause_ms) = pause.parse::<u64>()
    {
        *line = format!("{start} {}", pause_ms.div_ceil(2));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_feature_gives_valid_plans_and_the_median_one_has_ten_events() {
        let mut counts = Vec::new();
        for (number, name) in (0..).zip(feature_names()) {
            let bias = Bias {
                with: vec![name.to_owned()],
                without: Vec::new(),
            };
            counts.extend((0..5).map(|it| {
                generate(5 * number + it, &bias)
                    .steps
                    .iter()
                    .filter(|it| !it.action.is_harmless())
                    .count()
            }));
        }
        counts.sort_unstable();
        assert!(counts[counts.len() / 2] >= 10, "{counts:?}");
    }
}
