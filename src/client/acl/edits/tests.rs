//! Edits on several nodes, with ACL commands between them.

use std::path::Path;

use holdfast_config::ChannelDefault;

use super::*;
use crate::client::acl::configured::parse_file;
use crate::client::acl::rule::digest_of;

/// A configuration that has a line, but none for the users that the tests look at.
const OTHER: &str = "default:1";

/// The users of a Raft log, and what each node has read last. A user is written as `name:password`,
/// with any further rules after commas.
struct Cluster {
    registry: Registry,
    source: Source,
    store: UserStore,
    readings: [Option<Reading>; 4],
    /// That of the nodes which start.
    standing: Standing,
    requirepass: Option<PasswordHash>,
    is_raised: bool,
}

impl Cluster {
    /// Nodes 0 to 2 have started with `users`.
    fn new(source: Source, users: &str) -> Self {
        let mut cluster = Self {
            registry: Registry::new(),
            source,
            store: UserStore::default(),
            readings: Default::default(),
            standing: Standing::Founder,
            requirepass: None,
            is_raised: false,
        };
        (0..3).for_each(|node| cluster.restart(node, users));
        cluster.standing = Standing::Member;
        cluster
    }

    fn configured(&self, users: &str) -> ConfiguredUsers {
        let rules = |user: &str| user.replace(':', " on ~").replace(',', " ");
        let line = |user: &str| format!("user {}\n", rules(user));
        let text: String = users.split_whitespace().map(line).collect();
        let channels = ChannelDefault::None;
        let parsed = parse_file(Path::new(""), text.as_bytes(), &self.registry, channels);
        let parsed = parsed.expect("valid users").into_iter();
        match self.source {
            Source::AclFile => ConfiguredUsers::of_file(users.as_bytes(), parsed.collect()),
            Source::Lines => ConfiguredUsers::of_lines(
                parsed
                    .map(|it| (format!("line {}", it.digest()), it))
                    .collect(),
            ),
        }
    }

    fn start(&self, node: usize, users: &str) -> Edits {
        self.start_with_log(node, users, &self.store)
    }

    /// Starts a node whose own log has the users `own`, and lets it catch up.
    fn start_with_log(&self, node: usize, users: &str, own: &UserStore) -> Edits {
        let mut edits = Edits::new(self.configured(users), self.readings[node].clone());
        edits.standing = self.standing;
        (edits.requirepass, edits.is_raised) = (self.requirepass, self.is_raised);
        edits.begin(own);
        edits.catch_up(&self.store);
        edits
    }

    /// Starts a node with an empty directory.
    fn replace_node(&mut self, node: usize, users: &str) {
        self.readings[node] = None;
        self.standing = Standing::Newcomer;
        let edits = self.start_with_log(node, users, &UserStore::default());
        self.standing = Standing::Member;
        self.reach_leader(node, edits);
    }

    fn reach_leader(&mut self, node: usize, mut edits: Edits) {
        let changes = edits.changes(&self.store, &self.registry);
        for (name, rules) in &changes.users {
            match rules {
                Some(rules) => drop(self.store.set(name, rules)),
                None => self.store.apply_effect(&[b"ACL", b"DELUSER", name]),
            }
        }
        for digest in &changes.digests {
            assert!(self.store.note_seeded(digest.as_bytes()));
        }
        let left = edits.changes(&self.store, &self.registry);
        assert_eq!(left, UserChanges::default());
        if let Some(reading) = edits.settle(&self.store, &self.registry) {
            self.readings[node] = Reading::decode(&reading.encode());
            assert_eq!(self.readings[node], Some(reading));
        }
    }

    fn restart(&mut self, node: usize, users: &str) {
        self.reach_leader(node, self.start(node, users));
    }

    /// Sets `users` by commands, and makes them node 0's file as ACL SAVE or ACL LOAD does.
    fn replace_file(&mut self, before: &str, users: &str) {
        users.split_whitespace().for_each(|it| self.command(it));
        let file = self.configured(users);
        let breaks = self.start(0, before).breaks_for(&file, &self.store);
        for digest in breaks.digests {
            assert!(self.store.note_seeded(digest.as_bytes()));
        }
        self.reach_leader(0, Edits::of_loaded(file));
    }

    /// ACL SETUSER, or ACL DELUSER for a name alone.
    fn command(&mut self, user: &str) {
        match user.split_once(':') {
            None => self
                .store
                .apply_effect(&[b"ACL", b"DELUSER", user.as_bytes()]),
            Some((name, _)) => {
                let rules = self.configured(user).reading().rules;
                self.store.set(name.as_bytes(), &rules[name.as_bytes()]);
            }
        }
    }

    /// Whether the log lets clients in without a password.
    fn is_open(&self) -> bool {
        let rules = self.store.rules(DEFAULT_USER);
        rules.is_some_and(|it| String::from_utf8_lossy(it).contains("nopass"))
    }

    #[track_caller]
    fn expect(&self, users: &str) {
        let shown = |(name, rules): (&[u8], &Arc<[u8]>)| {
            let rules = String::from_utf8_lossy(rules);
            let word = rules.split(' ').find_map(|it| it.strip_prefix('~'));
            format!("{}:{}", name.escape_ascii(), word.expect("a pattern"))
        };
        let stored = self.store.iter().filter(|(name, _)| *name != DEFAULT_USER);
        let stored = Vec::from_iter(stored.map(shown)).join(" ");
        assert_eq!(stored, users, "{:?}", self.source);
    }
}

fn clusters(users: &str) -> [Cluster; 2] {
    [Source::Lines, Source::AclFile].map(|source| Cluster::new(source, users))
}

#[test]
fn an_edit_applies_once_however_many_nodes_get_it() {
    for (command, left) in [("app:3", "app:3"), ("app", "")] {
        for mut cluster in clusters("app:1") {
            cluster.restart(0, "app:2");
            cluster.expect("app:2");
            cluster.restart(1, "app:1");
            cluster.expect("app:2");
            cluster.command(command);
            for node in 0..4 {
                cluster.restart(node, "app:2");
                cluster.expect(left);
            }
        }
    }
}

#[test]
fn a_command_beats_an_edit_that_was_read_before_it() {
    for edited in [&format!("{OTHER} app:2"), OTHER] {
        for (command, left) in [("app:3", "app:3"), ("app", "")] {
            for mut cluster in clusters(&format!("{OTHER} app:1")) {
                let mut waiting = cluster.start(0, edited);
                cluster.command(command);
                waiting.catch_up(&cluster.store);
                let mut overridden = RulesByUser::new();
                assert!(!waiting.apply(&cluster.store, &cluster.registry, &mut overridden));
                cluster.reach_leader(0, waiting);
                cluster.restart(0, edited);
                cluster.restart(3, edited);
                cluster.expect(left);
            }
        }
    }
}

#[test]
fn an_edit_that_a_new_node_reads_first_applies_and_can_be_taken_back() {
    for mut cluster in clusters("app:1 old:1") {
        cluster.replace_node(2, "app:2 fresh:1");
        cluster.expect("app:2 fresh:1 old:1");
        for users in ["app:2 fresh:1", "app:1 old:1"] {
            for node in 0..3 {
                cluster.restart(node, users);
                cluster.expect(users);
            }
        }
    }
}

#[test]
fn a_new_node_removes_nobody_even_if_its_whole_file_is_new() {
    for mut cluster in clusters("default:1 app:1") {
        cluster.command("worker:1");
        cluster.replace_node(2, "default:2 app:2");
        cluster.expect("app:2 worker:1");
    }
}

#[test]
fn the_outdated_file_of_a_new_node_changes_nothing() {
    for mut cluster in clusters("app:1 intern:1 web:1") {
        cluster.restart(0, "app:2 intern:1 web:1");
        cluster.command("intern");
        cluster.command("web:2");
        cluster.replace_node(2, "app:1 intern:1 web:1");
        cluster.expect("app:2 web:2");
    }
}

#[test]
fn a_new_node_opens_no_way_back_behind_a_command() {
    for mut cluster in clusters("app:1") {
        cluster.command("app:2");
        cluster.replace_node(2, "app:3");
        cluster.restart(2, "app:1");
        cluster.expect("app:3");
    }
}

#[test]
fn a_node_that_was_behind_applies_its_edits_like_any_other() {
    for mut cluster in clusters("app:1 old:1") {
        let own = Cluster::new(cluster.source, "app:1 old:1").store;
        cluster.restart(0, "app:2 old:2");
        cluster.reach_leader(2, cluster.start_with_log(2, "app:3", &own));
        cluster.expect("app:3");
    }
}

#[test]
fn an_edit_of_an_outdated_file_leaves_the_other_users_alone() {
    for mut cluster in clusters("app:1 intern:1") {
        for command in ["intern", "app:2", "worker:1"] {
            cluster.command(command);
        }
        for node in [3, 0] {
            cluster.restart(node, " app:1 intern:1 ");
            cluster.expect("app:2 worker:1");
        }
        cluster.restart(1, "app:1 intern:1 report:1");
        cluster.expect("app:2 report:1 worker:1");
    }
}

#[test]
fn edits_and_removals_can_be_taken_back_again_and_again() {
    for mut cluster in clusters("app:1") {
        for users in ["app:2", "app:1", "", "app:1", "app:2", "", "app:1", ""] {
            for node in 0..3 {
                cluster.restart(node, &format!("{OTHER} {users}"));
                cluster.expect(users);
            }
        }
        cluster.restart(3, "app:1");
        cluster.expect("");
    }
}

#[test]
fn a_line_that_returns_does_not_undo_a_revocation() {
    for command in ["app", "app:2"] {
        for mut cluster in clusters("app:1") {
            cluster.command(command);
            for users in [OTHER, "app:1"] {
                cluster.restart(0, users);
                cluster.expect("");
            }
        }
    }
}

#[test]
fn a_removal_applies_once_however_many_nodes_get_it() {
    for mut cluster in clusters("app:1") {
        cluster.restart(0, OTHER);
        cluster.command("app:2");
        cluster.restart(1, OTHER);
        cluster.expect("app:2");
    }
}

#[test]
fn a_removal_of_a_changed_user_applies_once() {
    for (change, again) in [("app:2", "app:3"), ("app:2", "app:1"), ("app", "app:1")] {
        for mut cluster in clusters("app:1") {
            cluster.command(change);
            cluster.restart(0, OTHER);
            cluster.expect("");
            cluster.command(again);
            cluster.restart(1, OTHER);
            cluster.restart(2, &format!("{OTHER} report:1"));
            cluster.expect(&format!("{again} report:1"));
        }
    }
}

#[test]
fn a_command_that_reverses_an_edit_outlasts_the_rollout() {
    for before in ["app:1", "app:2", "app:3"] {
        for mut cluster in clusters("app:1") {
            cluster.command(before);
            cluster.restart(0, "app:2");
            cluster.expect("app:2");
            cluster.command("app:1");
            for node in 0..4 {
                cluster.restart(node, "app:2");
                cluster.expect("app:1");
            }
        }
    }
}

#[test]
fn a_command_that_reverses_a_loaded_file_outlasts_the_next_starts() {
    let mut cluster = Cluster::new(Source::AclFile, "app:1 intern:1");
    cluster.command("intern");
    cluster.replace_file("app:1 intern:1", "app:2");
    cluster.command("app:1");
    cluster.command("intern:2");
    cluster.restart(1, "app:2");
    cluster.restart(2, "app:2 report:1");
    cluster.expect("app:1 intern:2 report:1");
}

#[test]
fn the_original_file_does_not_undo_a_saved_one() {
    let mut cluster = Cluster::new(Source::AclFile, "app:1 intern:1");
    cluster.command("intern");
    cluster.replace_file("app:1 intern:1", "app:2 worker:1");
    cluster.restart(0, "app:1 intern:1");
    cluster.expect("app:2 worker:1");
    cluster.restart(0, "app:1 intern:1 report:1");
    cluster.expect("app:2 report:1 worker:1");
}

#[test]
fn an_edit_of_a_saved_file_applies_and_opens_no_way_back() {
    let mut cluster = Cluster::new(Source::AclFile, "app:1");
    cluster.replace_file("app:1", "app:2 worker:1");
    for users in ["app:3", "app:1"] {
        cluster.restart(0, users);
        cluster.expect("app:3");
    }
}

#[test]
fn removing_the_last_line_removes_its_user_once() {
    let mut cluster = Cluster::new(Source::Lines, "app:1");
    cluster.restart(0, "");
    cluster.expect("");
    cluster.command("app:2");
    cluster.restart(1, "");
    cluster.expect("app:2");
}

#[test]
fn an_upgrade_removes_nobody_whose_line_has_gone_earlier() {
    let mut cluster = Cluster::new(Source::Lines, "app:1");
    for is_raised in [true, false] {
        cluster.is_raised = is_raised;
        cluster.restart(0, "");
        cluster.expect("app:1");
    }
}

#[test]
fn the_digests_of_very_many_users_fit_into_the_log() {
    let users = (0..NOTED_COUNT_MAX + 100).map(|number| format!("u{number:04}:1"));
    let users = Vec::from_iter(users).join(" ");
    let mut cluster = Cluster::new(Source::Lines, "");
    cluster.restart(0, &users);
    cluster.expect(&users);
}

#[test]
fn a_new_definition_replaces_a_lost_password() {
    for mut cluster in clusters("admin:1") {
        cluster.command("admin:lost");
        cluster.restart(2, "admin:2");
        cluster.expect("admin:2");
    }
}

#[test]
fn the_first_acl_file_replaces_all_users_and_a_start_without_it_none() {
    let mut cluster = Cluster::new(Source::Lines, "");
    cluster.command("worker:1");
    cluster.source = Source::AclFile;
    cluster.restart(0, "app:1");
    cluster.expect("app:1");
    cluster.source = Source::Lines;
    cluster.restart(0, "");
    cluster.expect("app:1");
}

#[test]
fn the_default_user_returns_to_requirepass_or_else_outlives_its_line() {
    for requirepass in [None, Some(PasswordHash::of(b"word"))] {
        for mut cluster in clusters("default:1") {
            let before = cluster.store.rules(DEFAULT_USER).map(|it| it.to_vec());
            cluster.requirepass = requirepass;
            cluster.restart(0, "");
            let after = cluster.store.rules(DEFAULT_USER).map(|it| it.to_vec());
            assert_eq!(after, requirepass.map(rules_for).or(before));
        }
    }
}

#[test]
fn a_new_node_never_opens_its_cluster() {
    // Without a line, the cluster's password is `requirepass`.
    for before in ["default:1", ""] {
        for (users, left) in [("", ""), ("app:1", "app:1"), ("default:1,nopass", "")] {
            let mut cluster = Cluster::new(Source::Lines, before);
            cluster.source = Source::AclFile;
            cluster.replace_node(2, users);
            assert!(!cluster.is_open(), "{before} to {users}");
            cluster.restart(2, users);
            assert!(!cluster.is_open(), "{before} to {users}, restarted");
            cluster.expect(left);
        }
    }
}

#[test]
fn a_member_opens_its_cluster_only_with_nopass() {
    for (users, is_open) in [("", false), ("app:1", false), ("default:1,nopass", true)] {
        let edited = Cluster::new(Source::AclFile, "default:1");
        for mut cluster in [edited, Cluster::new(Source::Lines, "")] {
            cluster.source = Source::AclFile;
            cluster.restart(0, users);
            assert_eq!(cluster.is_open(), is_open, "{users}");
        }
    }
}

#[test]
fn a_file_without_the_default_user_opens_nothing() {
    assert!(!Cluster::new(Source::AclFile, "app:1").is_open());
    let mut single = Cluster::new(Source::AclFile, "default:1");
    single.standing = Standing::Founder;
    single.restart(0, "app:1");
    assert!(!single.is_open());
}

#[test]
fn a_file_that_an_older_release_has_applied_is_no_edit() {
    let mut cluster = Cluster::new(Source::Lines, "");
    cluster.command("app:2");
    cluster
        .store
        .note_seeded(digest_of(b"app:1 x:1").as_bytes());
    cluster.source = Source::AclFile;
    for (node, users) in [(0, "app:1 x:1"), (1, " app:1 x:1")] {
        cluster.restart(node, users);
        cluster.expect("app:2");
    }
}
