//! One subject of a configuration: the facts about it, and what its verdict adds to the log.

use holdfast_config::layers;
use holdfast_engine::users::UserStore;

use super::decision::{Facts, Past, Previous, Reason, Verdict, decide};
use super::history::{History, Origin};
use super::reading::{Subject, Value};
use super::{Changes, Edits, Log};
use crate::client::acl::older_words::is_older_form;
use crate::client::acl::{DEFAULT_USER, notes, shared_password};

/// A subject, with what this member says about it.
pub(super) struct Step {
    pub(super) subject: Subject,
    value: Value,
    digest: String,
    pub(super) history: History,
    /// The rules or the value that it leaves if it runs, and those that the log has.
    pub(super) outcome: Option<Vec<u8>>,
    logged: Option<Vec<u8>>,
    pub(super) is_in_force: bool,
    pub(super) verdict: Verdict,
}

impl Edits {
    /// The subjects that this member's configuration has, and the users that it has lost.
    pub(super) fn steps(&self, log: &Log<'_>) -> Vec<Step> {
        let mut values = self.reading.values();
        for subject in log
            .users
            .histories()
            .filter_map(|(key, _)| Subject::removable(key))
        {
            if !values.contains_key(&subject)
                && let Some(said) = self
                    .history(log.users, &subject.key())
                    .statement(self.member.id)
                && self.can_compare(said.origin)
            {
                let (origin, text) = (said.origin, None);
                values.insert(subject, Value { origin, text });
            }
        }
        let (directory, is_founder) = (self.has_same_directory(log.users), self.is_founder(log));
        let step = |(subject, value)| {
            let mut step = self.step(log, subject, value);
            let is_user = matches!(step.subject, Subject::User(_));
            let has_record = directory.is_some() || is_founder && is_user;
            let previous = self.previous(&step).filter(|_| has_record);
            let facts = self.observe(log, &step, previous, directory == Some(false));
            step.verdict = decide(&facts);
            step
        };
        values.into_iter().map(step).collect()
    }

    /// Whether this member's users count as edits without a record: the log is new, or only they would close it.
    fn is_founder(&self, log: &Log<'_>) -> bool {
        let users = &self.reading.users;
        !self.has_batches && log.users.is_empty()
            || shared_password::is_unset(log.users)
                && users.defines_default()
                && !users.is_open(log.registry)
    }

    /// An ACL file that a start does not name has lost nothing.
    fn can_compare(&self, earlier: Origin) -> bool {
        earlier != Origin::AclFile || self.reading.has_acl_file()
    }

    fn step(&self, log: &Log<'_>, subject: Subject, value: Value) -> Step {
        let history = self.history(log.users, &subject.key());
        let text = value.text.as_deref();
        let had_line = history
            .statement(self.member.id)
            .is_some_and(|it| it.origin != Origin::Option && self.can_compare(it.origin));
        let (outcome, logged) = match &subject {
            Subject::Option(name) => (text.map(Vec::from), layers::in_force(log.settings, name)),
            Subject::User(name) => {
                let outcome = text.map(|rules| match value.origin == Origin::Option && !had_line {
                    true => shared_password::replaced(log.users, rules),
                    false => rules.to_vec(),
                });
                (outcome, log.users.rules(name).map(|it| it.to_vec()))
            }
        };
        let both = outcome.as_ref().zip(logged.as_ref());
        let both = both.filter(|_| matches!(subject, Subject::User(_)));
        Step {
            is_in_force: outcome == logged
                || both.is_some_and(|it| is_older_form(log.registry, it.0, it.1)),
            digest: history.digest(text),
            verdict: Verdict::Keep,
            subject,
            value,
            history,
            outcome,
            logged,
        }
    }

    /// `None` if the record cannot tell.
    fn previous(&self, step: &Step) -> Option<Previous> {
        match step.history.statement(self.member.id) {
            Some(it) if it.digest == step.digest => Some(Previous::Same),
            Some(it) if it.origin == Origin::Import => None,
            Some(it) if step.is_password() && !self.can_compare(it.origin) => None,
            _ if step.value.origin == Origin::Import => None,
            _ => Some(Previous::Different),
        }
    }

    fn observe(
        &self,
        log: &Log<'_>,
        step: &Step,
        previous: Option<Previous>,
        is_replaced: bool,
    ) -> Facts {
        // A search of the notes takes time, and matters only for an edit.
        let is_edit = previous == Some(Previous::Different) && !step.is_in_force;
        let (is_password, store) = (step.is_password(), log.users);
        let is_stale = is_replaced || step.history.has_passed(self.member.id);
        let is_revoked = |it: &String| {
            notes::has(store, it) || is_stale && notes::has(store, &notes::by_edit(it))
        };
        let mut facts = Facts {
            is_running: self.is_running,
            follows_file: self.member.is_single
                && is_password
                && !shared_password::is_overruled(store),
            closes: is_password && !shared_password::closes_all(store),
            previous: previous.unwrap_or(Previous::Unrecorded),
            has_run: step.history.is_ahead_of(self.member.id, &step.digest),
            is_overtaken: false,
            is_revoked: is_edit && step.revocations().iter().any(is_revoked),
            past: if is_edit {
                step.past(store)
            } else {
                Past::Never
            },
            is_replaced,
            opens: false,
            evicts: false,
        };
        let earlier = self.caught_up.as_ref();
        match &step.subject {
            Subject::User(name) => {
                facts.is_overtaken =
                    earlier.is_some_and(|it| it.0.rules(name) != store.rules(name));
                facts.opens = **name == *DEFAULT_USER && self.reading.users.is_open(log.registry);
            }
            Subject::Option(name) => {
                let key = name.as_bytes();
                facts.is_overtaken =
                    earlier.is_some_and(|it| it.1.get(key) != log.settings.get(key));
                facts.is_running |= self.reading.rewritten.contains(name);
                facts.follows_file = self.member.is_single;
                facts.evicts = log.evicts && layers::EVICTION.contains(name);
            }
        }
        facts
    }
}

impl Step {
    fn is_password(&self) -> bool {
        matches!(self.subject, Subject::User(_)) && self.value.origin == Origin::Option
    }

    /// Whether it changes a user at this node before the log has it. Until the log has a password,
    /// `requirepass` applies anyway, and CONFIG SET may change it.
    pub(super) fn applies_at_once(&self, store: &UserStore) -> bool {
        self.verdict == Verdict::Run
            && !self.is_in_force
            && !(self.is_password() && shared_password::is_unset(store))
    }

    /// The notes that the logins would have which it adds to those in force.
    fn revocations(&self) -> Vec<String> {
        match &self.subject {
            Subject::User(name) => {
                notes::revocations(name, self.outcome.as_deref(), self.logged.as_deref())
            }
            Subject::Option(_) => Vec::new(),
        }
    }

    /// The note that says that its user or password was in force.
    fn note(&self) -> Option<String> {
        let (Subject::User(name), Some(rules)) = (&self.subject, &self.value.text) else {
            return None;
        };
        match self.is_password() {
            true => shared_password::passwords_in(rules)
                .next()
                .map(notes::password),
            false => Some(notes::definition(name, rules)),
        }
    }

    fn past(&self, store: &UserStore) -> Past {
        // A password that works beside others only ends those.
        let still_works = self.is_password() && self.revocations().is_empty();
        let is_known = match self.subject {
            Subject::User(_) => self.note().is_some_and(|it| notes::has(store, &it)),
            Subject::Option(_) if self.history.knows(&self.digest) => return Past::Configured,
            Subject::Option(_) => false,
        };
        match is_known && !still_works {
            false => Past::Never,
            true if self.history.has(&self.digest) => Past::Configured,
            true => Past::Elsewhere,
        }
    }

    /// Whether the same value at another member repeats this one.
    fn has_had_its_turn(&self) -> bool {
        use Verdict::{Follow, Run, Skip};
        self.is_in_force || matches!(self.verdict, Run | Follow | Skip(Reason::Overtaken))
    }

    /// Whether it is an option without a replicated value, in which this node differs from the last leader.
    pub(super) fn applies_when_leading(&self, log: &Log<'_>) -> bool {
        let Subject::Option(name) = self.subject else {
            return false;
        };
        let setting = log.settings.get(name.as_bytes());
        !self.is_in_force && setting.is_none_or(|it| it.value.is_none())
    }

    pub(super) fn add_command(&self, log: &Log<'_>, changes: &mut Changes) {
        let (name, value) = match (&self.subject, self.verdict) {
            (Subject::User(name), Verdict::Run) if !self.is_in_force => {
                return changes.users.push((name.to_vec(), self.outcome.clone()));
            }
            (Subject::Option(name), Verdict::Run) => (name, &self.outcome),
            // Without a replicated value, this node would go by its file as soon as it leads.
            (Subject::Option(name), Verdict::Skip(_))
                if log.evicts
                    && layers::EVICTION.contains(name)
                    && self.applies_when_leading(log) =>
            {
                (name, &self.logged)
            }
            _ => return,
        };
        changes
            .options
            .extend(value.clone().map(|it| ((*name).to_owned(), it)));
    }

    /// The notes that the log lacks.
    pub(super) fn notes(&self, log: &Log<'_>) -> Vec<String> {
        let mut due = match self.verdict {
            _ if self.history.has(&self.digest) => Vec::new(),
            _ if self.has_had_its_turn() => Vec::from_iter(self.note()),
            // What has replaced it may have been a command that left no note.
            Verdict::Skip(Reason::Unrecorded) if self.past(log.users) == Past::Elsewhere => {
                self.revocations()
            }
            _ => Vec::new(),
        };
        if let (Subject::User(name), Verdict::Run) = (&self.subject, self.verdict) {
            let ended = notes::revocations(name, self.logged.as_deref(), self.outcome.as_deref());
            due.extend(ended.iter().map(|it| notes::by_edit(it)));
        }
        due.retain(|it| !notes::has(log.users, it));
        due
    }

    /// Brings the member's statement in the history up to date. Returns whether that changes it.
    pub(super) fn record(&mut self, member: u64) -> bool {
        let before = self.history.clone();
        if self.has_had_its_turn() && !before.is_ahead_of(member, &self.digest) {
            self.history.add(&self.digest);
        }
        self.history
            .record(member, self.digest.clone(), self.value.origin);
        self.history != before
    }
}
