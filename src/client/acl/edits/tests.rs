//! Takes a cluster through starts and commands, and checks what its log has after each.

use holdfast_config::Config;
use holdfast_config::kind::Origin::First;
use holdfast_engine::Keyspace;
use holdfast_engine::effects::Effects;
use holdfast_engine::settings::{Change, Values};
use holdfast_engine::users::log_history;
use holdfast_engine::values::encodings::Encodings;

use super::*;
use crate::client::acl::configured::{ConfiguredUsers, UserDefinition};
use crate::client::acl::rule::PasswordHash;
use crate::client::acl::shared_password::{passwords_in, rules_for};

const OPTION: &str = "maxmemory";
const WORDS: [&str; 4] = ["1", "2", "3", "4"];

struct Cluster {
    keyspace: Keyspace,
    registry: Registry,
    keeps_histories: bool,
    has_batches: bool,
    /// How often each node has lost its disk.
    disks: [u8; 5],
}

fn hash(word: &str) -> PasswordHash {
    PasswordHash::of(word.as_bytes())
}

fn rules(name: &str, word: &str) -> Vec<u8> {
    match (name, word.split_once('+')) {
        _ if word == "nopass" => b"on nopass ~* +@all".to_vec(),
        ("requirepass", _) => rules_for(hash(word)),
        (_, Some((word, command))) => format!("on #{} +{command}", hash(word).to_hex()).into(),
        (_, None) => format!("on #{}", hash(word).to_hex()).into(),
    }
}

/// A configuration of words such as `app:1`, `requirepass:2`, `maxmemory:3` and `aclfile`.
fn reading(text: &str) -> Reading {
    let (mut config, mut password, mut users) = (Config::default(), None, Vec::new());
    for (name, word) in text.split(' ').filter_map(|it| it.split_once(':')) {
        match name {
            "requirepass" => password = Some(hash(word)),
            OPTION => config
                .set(name.as_bytes(), &[word.as_bytes()], First)
                .expect("valid"),
            _ => users.push(UserDefinition {
                name: name.as_bytes().into(),
                rules: rules(name, word).into(),
            }),
        }
    }
    let users = match text.contains("aclfile") {
        true => ConfiguredUsers::of_file(b"", users),
        false => {
            ConfiguredUsers::of_lines(users.into_iter().map(|it| (String::new(), it)).collect())
        }
    };
    Reading::new(&config, users, password, |_| false)
}

impl Cluster {
    /// Nodes 1 to 3 have started with this configuration. Node 4 has yet to join.
    fn new(text: &str, keeps_histories: bool) -> Self {
        let mut cluster = Self {
            keyspace: Keyspace::new(1, Encodings::default(), 1),
            registry: Registry::new(),
            keeps_histories,
            has_batches: false,
            disks: [0; 5],
        };
        (1..=3).for_each(|id| cluster.start(id, text));
        cluster
    }

    /// One submission must be enough.
    fn start(&mut self, id: u8, text: &str) {
        let member = Member {
            id: id.into(),
            salt: format!("{id}-{}", self.disks[usize::from(id)]),
            is_single: false,
        };
        let mut edits = Edits::new(member, reading(text));
        edits.has_batches = std::mem::replace(&mut self.has_batches, true);
        edits.catch_up(&self.keyspace.users, &self.keyspace.settings);
        let changes = edits.changes(&self.log());
        self.record(changes, &edits.member.salt);
        assert_eq!(edits.changes(&self.log()), Changes::default(), "{text}");
    }

    fn log(&self) -> Log<'_> {
        Log {
            users: &self.keyspace.users,
            settings: &self.keyspace.settings,
            registry: &self.registry,
            keeps_histories: self.keeps_histories,
            evicts: false,
        }
    }

    fn record(&mut self, changes: Changes, salt: &str) {
        let keyspace = &mut self.keyspace;
        for (name, rules) in &changes.users {
            match rules {
                Some(rules) => _ = keyspace.users.set(name, rules),
                None => keyspace.users.apply_effect(&[b"ACL", b"DELUSER", name]),
            }
        }
        for note in changes.digests {
            let salted = self.keeps_histories.then(|| notes::salted(&note, salt));
            keyspace
                .users
                .note_seeded(salted.unwrap_or(note).as_bytes());
        }
        for (subject, history) in &changes.histories {
            log_history(
                keyspace,
                &mut Effects::default(),
                subject,
                history.as_bytes(),
            );
        }
        let options = changes.options.into_iter();
        let values = options.map(|(name, it)| (name.as_bytes().into(), it.into()));
        keyspace
            .settings
            .apply(Change::Set(Values::from_iter(values)));
    }

    /// `name:word` sets something, and a bare name deletes a user.
    fn command(&mut self, text: &str) {
        let mut changes = Changes::default();
        let (name, word) = text
            .split_once(':')
            .map_or((text, None), |it| (it.0, Some(it.1)));
        if name == OPTION {
            changes
                .options
                .extend(word.map(|it| (name.to_owned(), it.into())));
        } else {
            let new = word.map(|it| rules(name, it));
            let user = name.replace("requirepass", "default").into_bytes();
            let old = self.keyspace.users.rules(&user).map(AsRef::as_ref);
            changes.digests = notes::revocations(&user, old, new.as_deref());
            changes.users.push((user, new));
        }
        self.record(changes, "command");
    }

    /// The passwords of all users and the replicated option, in the words of [`reading`].
    fn state(&self) -> String {
        let user = |(name, rules): (&[u8], &std::sync::Arc<[u8]>)| {
            let works = |word: &&str| passwords_in(rules).any(|it| it == hash(word));
            let word = WORDS.into_iter().find(works).unwrap_or("nopass");
            format!("{}:{word}", name.escape_ascii())
        };
        let option = self.keyspace.settings.get(OPTION.as_bytes());
        let option =
            option.and_then(|it| Some(format!("{OPTION}:{}", it.value.as_ref()?.escape_ascii())));
        Vec::from_iter(self.keyspace.users.iter().map(user).chain(option)).join(" ")
    }

    /// Each line has an event, and after ` => ` the state that it leaves. The events are `nID configuration`
    /// for a start, `rID configuration` for one on an empty disk, `do command`, and `upgrade`.
    fn play(mut self, script: &str) {
        for line in script.trim().lines() {
            let (event, expected) = line.trim().split_once(" =>").expect("a state");
            let (verb, text) = event.split_once(' ').unwrap_or((event, ""));
            match verb.as_bytes() {
                b"do" => self.command(text),
                b"upgrade" => self.keeps_histories = true,
                &[kind, digit] => {
                    self.disks[usize::from(digit - b'0')] += u8::from(kind == b'r');
                    self.start(digit - b'0', text);
                }
                _ => panic!("{line}"),
            }
            assert_eq!(self.state(), expected.trim(), "{line} in {script}");
        }
    }
}

fn play(first: &str, script: &str) {
    Cluster::new(first, true).play(script);
}

/// Plays a script in which `X` stands for a user, for the password and for an option.
fn play_for_each_subject(script: &str) {
    for (said, logged) in [("app", "app"), ("requirepass", "default"), (OPTION, OPTION)] {
        let script = script
            .replace("=> X", &format!("=> {logged}"))
            .replace('X', said);
        play(&format!("{said}:1"), &script);
    }
}

#[test]
fn an_edit_runs_once_however_many_nodes_get_it() {
    play_for_each_subject(
        "n1 X:2 => X:2
         n2 X:1 => X:2
         do X:3 => X:3
         n2 X:2 => X:3
         r3 X:2 => X:3
         n1 X:2 => X:3
         n3 X:4 => X:4",
    );
}

#[test]
fn an_edit_runs_on_an_empty_disk_and_a_new_member_only_records() {
    play_for_each_subject(
        "r1 X:2 => X:2
         r2 X:1 => X:2
         n4 X:3 => X:2
         n4 X:3 => X:2
         n4 X:4 => X:4",
    );
}

#[test]
fn an_edit_can_be_taken_back_and_a_late_node_repeats_neither() {
    play_for_each_subject(
        "n1 X:2 => X:2
         n1 X:1 => X:1
         n2 X:2 => X:1
         n2 X:1 => X:1
         n2 X:2 => X:2
         n1 X:2 => X:2
         n1 X:3 => X:3
         n3 X:2 => X:3",
    );
}

#[test]
fn an_empty_disk_takes_no_edit_back() {
    play_for_each_subject(
        "n1 X:2 => X:2
         r1 X:1 => X:2",
    );
}

#[test]
fn an_edit_of_a_stale_line_brings_back_no_login() {
    play(
        "app:1 gone:1",
        "n1 app:2 => app:2
         n3 app:1+get gone:1+get => app:2
         n3 app:3+get gone:2 => app:3 gone:2",
    );
}

#[test]
fn what_is_absent_changes_nothing() {
    play(
        "aclfile app:1 requirepass:1 maxmemory:1",
        "do maxmemory:2 => app:1 default:1 maxmemory:2
         n1 => app:1 default:1 maxmemory:2
         do app:2 => app:2 default:1 maxmemory:2
         n1 aclfile app:1 requirepass:1 maxmemory:1 => app:2 default:1 maxmemory:2
         n1 aclfile => default:1 maxmemory:2",
    );
    play(
        "aclfile default:1 requirepass:2",
        "n1 requirepass:2 => default:1",
    );
}

#[test]
fn a_removal_runs_once_even_on_an_empty_disk() {
    play(
        "app:1 old:1",
        "r1 app:1 => app:1
         r2 app:1 old:1 => app:1
         r1 app:1 old:1 => app:1
         do old:2 => app:1 old:2
         n2 app:1 => app:1 old:2
         n2 => old:2",
    );
}

#[test]
fn no_edit_brings_back_a_login_that_a_command_has_revoked() {
    play(
        "app:1 gone:1",
        "do app:2 => app:2 gone:1
         do gone => app:2
         n1 app:1+get gone:1+get => app:2
         n2 app:3 gone:2 => app:3 gone:2
         n2 app:1 gone:1 => app:3 gone:2",
    );
    play(
        "requirepass:1",
        "do requirepass:2 => default:2
         do requirepass:3 => default:3
         n1 requirepass:2 => default:3
         n1 requirepass:1 => default:3",
    );
}

#[test]
fn only_an_edit_to_nopass_on_the_same_disk_opens_a_cluster() {
    play(
        "default:1",
        "n1 => default:1
         r2 default:nopass => default:1
         n2 default:nopass => default:1
         n4 default:nopass => default:1
         n1 requirepass:2 => default:2
         n3 default:nopass => default:nopass
         n1 requirepass:2 => default:2",
    );
}

#[test]
fn a_member_without_a_record_closes_an_open_cluster() {
    for keeps_histories in [false, true] {
        Cluster::new("", keeps_histories).play("n4 requirepass:1 app:1 => default:1");
        Cluster::new("", keeps_histories).play("n4 default:1 app:1 => app:1 default:1");
    }
}

#[test]
fn below_level_10_no_edit_runs_and_the_upgrade_revives_nothing() {
    Cluster::new("app:1 requirepass:1", false).play(
        "n1 app:2 requirepass:2 maxmemory:2 => app:1 default:1
         do app:3 => app:3 default:1
         upgrade => app:3 default:1
         n1 app:2 requirepass:2 maxmemory:2 => app:3 default:1
         n2 app:1 requirepass:1 => app:3 default:1
         n2 app:1+get requirepass:3 => app:3 default:3
         n1 app:4 requirepass:2 => app:4 default:3",
    );
}

#[test]
fn a_command_beats_an_edit_that_was_waiting_for_a_leader() {
    for (name, logged) in [("app", "app"), ("requirepass", "default"), (OPTION, OPTION)] {
        let mut cluster = Cluster::new(&format!("{name}:1"), true);
        let (id, salt, is_single) = (1, "1-0".to_owned(), false);
        let mut edits = Edits::new(
            Member {
                id,
                salt,
                is_single,
            },
            reading(&format!("{name}:2")),
        );
        edits.catch_up(&cluster.keyspace.users, &cluster.keyspace.settings);
        cluster.command(&format!("{name}:3"));
        let changes = edits.changes(&cluster.log());
        cluster.record(changes, "1-0");
        cluster.play(&format!("n2 {name}:2 => {logged}:3"));
    }
}

#[test]
fn the_log_has_only_salted_digests_of_a_configuration() {
    let cluster = Cluster::new("app:1 requirepass:2", true);
    let store = &cluster.keyspace.users;
    let note = notes::password(hash("2"));
    assert!(notes::has(store, &note) && !store.has_seeded(note.as_bytes()));
    assert_eq!(store.histories().count(), 3);
    for (_, history) in store.histories() {
        let text = String::from_utf8_lossy(history);
        assert!(
            WORDS.iter().all(|it| !text.contains(&hash(it).to_hex())),
            "{text}"
        );
    }
}
