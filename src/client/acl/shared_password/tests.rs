//! Takes a single node and a cluster through every sequence of [`Step`]s, from a new log and from those
//! that release 0.7.0 leaves, and checks who may log in after each.

use std::collections::{BTreeSet, HashSet};

use super::*;
use crate::client::registry::Registry;

const STEPS_COUNT_MAX: usize = 3;
const WORDS: [&str; 3] = ["a", "b", "c"];

type Word = Option<&'static str>;

#[derive(Clone, Copy, Debug)]
enum Step {
    Start(usize, Word),
    /// The node starts, and crashes before its change is committed. It then starts as it did before.
    Crash(usize, Word),
    /// The node starts on an empty directory. A single node restores its backup there.
    Replace(usize, Word),
    ConfigSet(usize, Word),
    /// ACL SETUSER default, with one password or `nopass`.
    SetUser(Word),
}

#[derive(Clone, Debug)]
struct Node {
    shared: SharedPassword,
    /// `requirepass` in its configuration, and now.
    file: Word,
    option: Word,
    /// The last password with which this directory has started.
    last: Word,
}

#[derive(Clone, Debug)]
struct World {
    group: Group,
    store: UserStore,
    nodes: Vec<Node>,
    /// The passwords that have been in any configuration or command.
    used: BTreeSet<&'static str>,
    path: Vec<Step>,
}

fn hash(word: Word) -> Option<PasswordHash> {
    word.map(|it| PasswordHash::of(it.as_bytes()))
}

/// The passwords that these rules accept, or `None` if they need none.
fn accepted(rules: &[u8]) -> Option<Vec<&'static str>> {
    let hashes = Vec::from_iter(passwords_in(rules).map(Some));
    let accepted = WORDS
        .into_iter()
        .filter(|it| hashes.contains(&hash(Some(it))));
    words(rules)
        .all(|it| it != NOPASS)
        .then(|| accepted.collect())
}

impl World {
    /// All nodes have started with `file`, on a log with these rules of the default user.
    fn new(group: Group, logged: Option<&[u8]>, file: Word) -> Self {
        let count = if group == Group::Single { 1 } else { 2 };
        let node = |id| Node {
            shared: SharedPassword::new(group, [id; 16], None),
            file: None,
            option: None,
            last: None,
        };
        let mut world = Self {
            group,
            store: UserStore::default(),
            nodes: (0..count).map(node).collect(),
            used: BTreeSet::new(),
            path: Vec::new(),
        };
        if let Some(rules) = logged {
            world.store.set(DEFAULT_USER, rules);
            world.used.extend(accepted(rules).into_iter().flatten());
        }
        for at in 0..usize::from(count) {
            world.start(at, file);
            world.nodes[at].shared.is_raised = logged.is_some();
        }
        world.settle();
        world
    }

    fn steps(&self) -> Vec<Step> {
        let mut steps = vec![Step::SetUser(None), Step::SetUser(Some("c"))];
        for word in [None, Some("a"), Some("b")] {
            steps.extend((0..self.nodes.len()).map(|at| Step::Start(at, word)));
            steps.extend([Step::Replace(0, word), Step::Crash(0, word)]);
        }
        steps.extend([None, Some("a"), Some("c")].map(|it| Step::ConfigSet(0, it)));
        steps
    }

    fn after(&self, step: Step) -> Self {
        let mut world = self.clone();
        world.path.push(step);
        match step {
            Step::Start(at, word) => world.start(at, word),
            Step::Crash(at, word) => {
                world.start(at, word);
                world.used.clone_from(&self.used);
                world.nodes[at].last = self.nodes[at].last;
                world.start(at, self.nodes[at].file);
            }
            Step::Replace(at, word) => world.replace(at, word),
            Step::ConfigSet(at, word) => world.config_set(at, word),
            Step::SetUser(word) => {
                world.used.extend(word);
                world.store.set(DEFAULT_USER, &own_rules(hash(word)));
            }
        }
        world.settle();
        world
    }

    fn start(&mut self, at: usize, word: Word) {
        self.used.extend(word);
        let node = &mut self.nodes[at];
        node.shared = SharedPassword::new(self.group, node.shared.log_id, hash(word));
        (node.file, node.option, node.last) = (word, word, word.or(node.last));
    }

    fn replace(&mut self, at: usize, word: Word) {
        self.nodes[at].shared.log_id[1] += 2;
        self.nodes[at].last = None;
        self.start(at, word);
        self.nodes[at].shared.is_first_start = true;
        if self.group == Group::Single {
            let backup = std::mem::take(&mut self.store);
            self.settle();
            for (name, rules) in backup.iter() {
                if self.nodes[at].shared.takes(&self.store, name, rules) {
                    self.store.set(name, rules);
                }
            }
            backup
                .seeded()
                .for_each(|it| _ = self.store.note_seeded(it));
        }
    }

    fn config_set(&mut self, at: usize, word: Word) {
        self.used.extend(word);
        let rules = match is_overruled(&self.store) {
            true => Some(own_rules(hash(word)).to_vec()),
            false => hash(word).map(rules_for),
        };
        self.log(&self.nodes[at].shared.command(&self.store, rules));
        (self.nodes[at].option, self.nodes[at].shared.is_chosen) = (word, true);
    }

    fn log(&mut self, changes: &UserChanges) {
        for (name, rules) in &changes.users {
            match rules {
                Some(rules) => _ = self.store.set(name, rules),
                None => self.store.apply_effect(&[b"ACL", b"DELUSER", name]),
            }
        }
        for digest in &changes.digests {
            self.store.note_seeded(digest.as_bytes());
        }
    }

    /// Each node submits its changes once. That must be enough.
    fn settle(&mut self) {
        for at in 0..self.nodes.len() {
            let option = hash(self.nodes[at].option);
            self.nodes[at].shared.has_level = true;
            self.log(&self.nodes[at].shared.changes(&self.store, option));
            if self.nodes[at].shared.is_waiting() {
                self.nodes[at].shared.settle(&self.store, option);
            }
        }
        for node in &self.nodes {
            let left = node.shared.changes(&self.store, hash(node.option));
            assert!(left.is_empty(), "{self:?}");
        }
    }

    /// What each node accepts. No node borrows, as if the others were down.
    fn logins(&self) -> Vec<Option<Vec<&'static str>>> {
        let rules = |it: &Node| it.shared.default_rules(&self.store, hash(it.option));
        self.nodes.iter().map(|it| accepted(&rules(it))).collect()
    }

    fn all_accept_only(&self, word: &'static str) -> bool {
        self.logins().iter().all(|it| *it == Some(vec![word]))
    }

    /// Equal for the worlds that differ only in the path to them.
    fn state(&self) -> String {
        let (logged, digests) = (self.store.rules(DEFAULT_USER), self.store.seeded());
        let digests = BTreeSet::from_iter(digests.map(String::from_utf8_lossy));
        let parts = (logged, digests, &self.nodes, &self.used);
        format!("{parts:?}")
    }

    fn is_closed(&self) -> bool {
        logged(&self.store).closes_all()
    }
}

/// The logs that release 0.7.0 leaves, each with and without `requirepass`.
fn first_worlds() -> Vec<World> {
    let earlier = format!("{PREFIX}{} ~* &* +@all", PasswordHash::of(b"c").to_hex());
    let (open, closed) = (own_rules(None), own_rules(hash(Some("c"))));
    let mut worlds = Vec::new();
    for logged in [None, Some(earlier.as_bytes()), Some(&*open), Some(&*closed)] {
        for group in [Group::Single, Group::Cluster] {
            for file in [None, Some("a")] {
                let world = World::new(group, logged, file);
                let by_rules = logged.filter(|it| **it == *closed);
                let by_file = file.map(|_| own_rules(hash(file)));
                let before = by_rules
                    .or(by_file.as_deref())
                    .or(logged)
                    .and_then(accepted);
                let is_kept = world.logins().iter().all(|it| *it == before);
                assert!(is_kept, "the password in force stays: {world:?}");
                worlds.push(world);
            }
        }
    }
    worlds
}

/// The rules of `docs/internals/access.md`, each with whether this step keeps it.
fn rules(before: &World, step: Step, after: &World) -> Vec<(&'static str, bool)> {
    let (old, new) = (before.logins(), after.logins());
    let is_cluster = before.group == Group::Cluster;
    // A single node without ACL rules returns to its file, as Redis does.
    let follows_log = before.is_closed() && (is_cluster || is_overruled(&before.store));
    let mut rules = vec![(
        "nodes agree",
        !after.is_closed() || new.iter().all(|it| *it == new[0]),
    )];
    match step {
        Step::ConfigSet(_, Some(word)) | Step::SetUser(Some(word)) => {
            rules.push(("a command revokes", after.all_accept_only(word)));
        }
        Step::ConfigSet(_, None) | Step::SetUser(None) => {
            rules.push(("it opens", new[0].is_none()));
        }
        Step::Start(at, Some(word)) if before.nodes[at].last.is_some_and(|it| it != word) => {
            let last = before.nodes[at].last.map(|it| vec![it]);
            let is_due = old[at] == last || !before.used.contains(word);
            rules.push(("an edit revokes", !is_due || after.all_accept_only(word)));
        }
        Step::Start(at, word) if word.is_none() || word == before.nodes[at].last => {
            rules.push(("no edit, no change", !follows_log || new == old));
        }
        Step::Crash(at, _) => {
            let restarted = before.after(Step::Start(at, before.nodes[at].file));
            rules.push(("a crash leaves nothing", new == restarted.logins()));
        }
        Step::Replace(at, word)
            if word.is_none() || follows_log && (is_cluster || word == before.nodes[at].file) =>
        {
            let is_restored = before.is_closed() || !is_cluster;
            rules.push(("an empty disk changes nothing", !is_restored || new == old));
        }
        Step::Start(..) | Step::Replace(..) => {}
    }
    if let Step::Start(_, Some(_)) = step {
        rules.push(("a password reaches the log", after.is_closed()));
    }
    rules
}

#[test]
fn every_sequence_of_starts_crashes_commands_and_restores_keeps_the_rules() {
    let (mut worlds, mut seen) = (first_worlds(), HashSet::new());
    for _ in 0..STEPS_COUNT_MAX {
        for before in std::mem::take(&mut worlds) {
            if !seen.insert(before.state()) {
                continue;
            }
            for step in before.steps() {
                let after = before.after(step);
                for (rule, holds) in rules(&before, step, &after) {
                    assert!(holds, "{rule}: from {before:?} to {after:?}");
                }
                worlds.push(after);
            }
        }
    }
    println!("{} states", seen.len());
}

#[test]
fn an_acl_command_never_stores_a_shared_password() {
    let rules = rules_for(PasswordHash::of(b"word"));
    let permissions = Permissions::parse(&Registry::new(), &rules).expect("valid rules");
    assert!(permissions.accepts(b"word") && permissions.is_unrestricted());
    assert!(is_shared(DEFAULT_USER, &rules));
    assert!(!is_shared(DEFAULT_USER, &permissions.text()));
}

#[test]
fn an_edit_replaces_the_passwords_of_acl_rules_and_nothing_else() {
    let text = |rules: &str| {
        let permissions = Permissions::parse(&Registry::new(), rules.as_bytes());
        permissions.expect("valid rules").text()
    };
    for passwords in ["nopass", ">a >b", ""] {
        let mut store = UserStore::default();
        store.set(
            DEFAULT_USER,
            &text(format!("on ~k +get (~#x +set) {passwords}").trim()),
        );
        let rules = replaced(&store, PasswordHash::of(b"c"));
        assert_eq!(rules, text("on ~k +get (~#x +set) >c"));
    }
}

#[test]
fn a_node_borrows_a_password_only_while_the_log_has_none_of_this_release() {
    let lent = String::from_utf8_lossy(&own_rules(hash(Some("b")))).into_owned();
    for mut world in first_worlds() {
        if world.group == Group::Cluster && world.nodes[0].file.is_none() {
            let rules = lent.clone();
            world.nodes[0].shared.loan = Loan::Held(LentPassword { lender: 2, rules });
            let borrows = world.logins()[0] == Some(vec!["b"]);
            assert_eq!(borrows, !is_overruled(&world.store), "{world:?}");
            assert!(
                world
                    .after(Step::ConfigSet(1, Some("a")))
                    .all_accept_only("a")
            );
        }
    }
}

#[test]
fn a_password_that_a_new_member_could_not_set_still_applies_as_an_edit() {
    let replaced = World::new(Group::Cluster, None, Some("a")).after(Step::ConfigSet(0, Some("c")));
    let joined = replaced.after(Step::Replace(0, Some("b")));
    assert!(joined.all_accept_only("c"), "{joined:?}");
    assert!(joined.after(Step::Start(1, Some("b"))).all_accept_only("b"));
}

#[test]
fn a_restored_node_stays_closed_after_a_change_of_its_password() {
    let restored = World::new(Group::Single, None, Some("a")).after(Step::Replace(0, None));
    for change in [Step::ConfigSet(0, Some("b")), Step::Start(0, Some("b"))] {
        let restarted = restored.after(change).after(Step::Start(0, None));
        assert!(restarted.all_accept_only("b"), "{restarted:?}");
    }
}
