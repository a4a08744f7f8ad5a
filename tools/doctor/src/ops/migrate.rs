//! Moves a running Redis into Holdfast, or back. A run reads both sides, performs one step, and reads
//! again, so a new run after an interruption is the same as going on.
//!
//! | file | job |
//! |---|---|
//! | `facts`, `plan` | where both sides stand, and the step that follows from it |
//! | `deployment`, `sentinels`, `group` | read the source, its Sentinels, and Holdfast |
//! | `note` | what Holdfast keeps for later runs |
//! | `steps`, `check` | perform a step |
//! | `users`, `settings` | what the clients would miss at Holdfast |
//! | `old_nodes` | which servers of the source could still take writes |
//! | `old_sentinels` | which Sentinels could make a second primary |
//! | `messages` | the advice |
//! | `peer` | one server |

mod check;
mod deployment;
mod facts;
mod group;
mod messages;
mod note;
mod old_nodes;
mod old_sentinels;
mod peer;
mod plan;
mod sentinels;
mod settings;
mod steps;
mod users;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use self::deployment::Deployment;
use self::facts::{Facts, Holdfast};
use self::group::Group;
use self::peer::Peer;
pub(crate) use self::plan::Goal;
use self::plan::{Finding, Next, Run, Step};
use self::sentinels::Saved;
use crate::base::outcome::{Outcome, Shortfall};
use crate::base::progress::{Interrupt, Progress};
use crate::base::shell::quoted_word;
use crate::base::stdio::print;
use crate::ops::diff::servers::Limits;
use crate::ops::live::server::Endpoint;

/// The time between two readings that lead to the same.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct Options {
    pub(crate) goal: Goal,
    pub(crate) source: Endpoint,
    /// The source's address, with the Sentinels' own login.
    pub(crate) sentinel: Endpoint,
    pub(crate) holdfast: Endpoint,
    /// The primary's name at the Sentinels.
    pub(crate) name: Option<String>,
    pub(crate) sentinel_file: Option<PathBuf>,
    pub(crate) copies_users: bool,
    /// The old nodes, Sentinels, options and users that the user sees to.
    pub(crate) ignored: Vec<String>,
    pub(crate) pause_max: Duration,
    pub(crate) limits: Limits,
}

impl Options {
    fn ignores(&self, item: &str) -> bool {
        self.ignored.iter().any(|it| it == item)
    }

    /// A finding that `--ignore item` overrules.
    fn finding(&self, item: &str, text: &str) -> Option<String> {
        let word = quoted_word(item.into());
        (!self.ignores(item)).then(|| format!("{text}, or go on with --ignore {word}"))
    }
}

struct Migration<'m> {
    options: &'m Options,
    interrupt: &'m Interrupt,
    source: Deployment,
    group: Group,
    /// A step that keeps failing says why only once.
    last_error: Option<String>,
    /// How many clients the source had dropped for a full buffer when it was first read.
    first_drops_count: Option<u64>,
}

pub(crate) fn run(options: &Options, interrupt: &Interrupt) -> Shortfall {
    let mut migration = Migration {
        options,
        interrupt,
        source: Deployment::new(options.source.clone()),
        group: Group::new(options.holdfast.clone()),
        last_error: None,
        first_drops_count: None,
    };
    let (facts, last) = migration.pursue_goal();
    say(&messages::of_writers(&facts));
    let left = match last {
        Next::Done if migration.has_unrestored_sentinels(&facts) => {
            messages::UNRESTORED_SENTINELS.to_owned()
        }
        Next::Done => {
            say(&format!("Done: {}", migration.result(&facts)));
            return Shortfall::default();
        }
        Next::Wait(finding) | Next::Stop(finding) => migration.advice(finding, &facts),
        Next::Do(_) => "the last step keeps failing. Correct that, and run this again".to_owned(),
    };
    Shortfall::from(Outcome::NothingDone).with([left.trim_end().to_owned()])
}

impl Migration<'_> {
    /// Returns the last facts and what followed from them.
    fn pursue_goal(&mut self) -> (Facts, Next) {
        let (mut run, mut bar) = (Run::default(), None);
        run.copies_users = self.options.copies_users;
        let (mut last, mut since) = (Next::Done, Instant::now());
        loop {
            let facts = self.observe();
            run.has_given_up |= self.interrupt.check().is_err();
            let next = plan::next(&facts, self.options.goal, run);
            let is_new = std::mem::replace(&mut last, next) != next;
            if is_new {
                (since, bar) = (Instant::now(), None);
            }
            match next {
                Next::Done | Next::Stop(_) => return (facts, next),
                Next::Wait(Finding::Syncing) => {
                    let count = self.source.keys_count();
                    let start = || Progress::of_keys("Copying", count, self.interrupt);
                    let copied = self.group.leader().info.keys_count();
                    drop(bar.get_or_insert_with(start).at(copied));
                }
                _ if since.elapsed() > self.patience(next) => {
                    // Giving up may leave a step to take, but never decides who takes writes.
                    run.has_given_up = true;
                    match plan::next(&facts, self.options.goal, run) {
                        Next::Do(step) if Next::Do(step) != next => self.report(next, &facts),
                        _ => return (facts, next),
                    }
                }
                Next::Wait(_) => {}
                Next::Do(step) if is_new => {
                    say(messages::of_step(step));
                    self.attempt(step, &mut run);
                    since = Instant::now();
                }
                Next::Do(step) => self.attempt(step, &mut run),
            }
            if !is_new {
                std::thread::sleep(POLL_INTERVAL);
            }
        }
    }

    fn attempt(&mut self, step: Step, run: &mut Run) {
        let result = self.perform(step);
        run.note(step, &result);
        let error = result.err();
        if let Some(error) = error.as_ref().filter(|_| error != self.last_error) {
            say(&format!("failed: {error}"));
        }
        self.last_error = error;
    }

    /// The source is read first. A change of roles in between then looks unfinished, not like a conflict.
    fn observe(&mut self) -> Facts {
        self.source.read(self.options, &mut self.group);
        self.group.read(self.options);
        let is_syncing = |it: &Peer| it.is_syncing(self.group.leader());
        let holdfast = match (self.group).state(|host, port| self.source.is_at(host, port)) {
            // FAILOVER needs a replica that the source counts as online.
            Holdfast::InSync if self.source.masters().any(is_syncing) => Holdfast::Syncing,
            state => state,
        };
        let (leader, is_promoted) = (self.group.leader(), holdfast == Holdfast::Promoted);
        let (kept, copied) = (self.source.keys_count(), leader.info.keys_count());
        let is_current = holdfast == Holdfast::InSync;
        let seems_last =
            copied > 0 && (self.source.lacks_slots || !is_current && kept * 2 < copied);
        let drops_count = self.source.drops_count();
        self.first_drops_count = self.first_drops_count.or(drops_count);
        Facts {
            is_cluster: self.source.is_cluster() || is_promoted && self.group.copies_cluster(),
            source: self.source.state(&self.group),
            fence: self.source.fence(),
            sentinels: self.source.sentinels(),
            holdfast,
            is_armed: leader.options.text("holdfast-accept-failover") == "yes",
            is_last_copy: seems_last || leader.info.number("holdfast_copy_is_last") == 1,
            lacks_login: self
                .source
                .nodes
                .first()
                .is_some_and(|it| leader.lacks_login_for(it)),
            has_full_buffer: drops_count > self.first_drops_count,
            has_saved_sentinels: self.saved_sentinels().is_some(),
        }
    }

    /// The saved settings, unless they are of another deployment than the source.
    fn saved_sentinels(&self) -> Option<&Saved> {
        let is_of_source = |saved: &&Saved| {
            self.source.is_at(&saved.primary.0, saved.primary.1)
                || self.source.watchers().is_some_and(|it| it.is_among(saved))
        };
        self.group.note.sentinels.as_ref().filter(is_of_source)
    }

    fn sentinel_login(&self) -> &Endpoint {
        (self.source.watchers()).map_or(&self.options.sentinel, |it| &it.entry.endpoint)
    }

    /// Whether the source takes the writes, and the Sentinel that the URL names does not watch it.
    fn has_unrestored_sentinels(&self, facts: &Facts) -> bool {
        facts.holdfast != Holdfast::Promoted
            && self.source.watchers().is_some_and(|it| it.known_count == 0)
    }

    /// For how long the same wait or step may come up.
    fn patience(&self, next: Next) -> Duration {
        match next {
            Next::Wait(Finding::HandingOver) => self.options.pause_max,
            Next::Wait(Finding::HandingBack) => {
                self.options.pause_max + self.options.holdfast.timeout
            }
            _ => self.options.holdfast.timeout,
        }
    }

    fn report(&self, next: Next, facts: &Facts) {
        if let Next::Wait(finding) = next {
            say(&format!("failed: {}", self.advice(finding, facts)));
        }
    }
}

/// An output that cannot be written must not end a cut-over halfway.
fn say(line: &str) {
    drop(print(&format!("{line}\n")));
}
