//! Finds the ACL users that differ between both sides, and creates those that Holdfast lacks. It changes no
//! existing user, since either side may be the one that has revoked something.

use std::collections::{BTreeMap, BTreeSet};

use super::peer::Peer;
use super::{Options, say};
use crate::base::report::printable;

/// The words of ACL LIST that some servers leave out.
const OPTIONAL_WORDS: [&[u8]; 3] = [b"sanitize-payload", b"skip-sanitize-payload", b"alldbs"];

/// The rules of each user, by name.
type Users = BTreeMap<Vec<u8>, Vec<Vec<u8>>>;

#[derive(Default)]
pub(super) struct Comparison {
    pub(super) findings: Vec<String>,
    /// The users that [`copy`] is going to create.
    pub(super) copied: BTreeSet<Vec<u8>>,
}

pub(super) fn compare(
    source: &mut Peer,
    leader: &mut Peer,
    options: &Options,
) -> Result<Comparison, String> {
    let mut found = Comparison::default();
    let (theirs, present) = match (list(source)?, list(leader)?) {
        (Ok(theirs), Ok(present)) => (theirs, present),
        (Err(refusal), _) | (_, Err(refusal)) => {
            let text = format!("{refusal}, so the users cannot be compared; allow it");
            found.findings.extend(options.finding("users", &text));
            return Ok(found);
        }
    };
    let login = leader.endpoint.address().user.clone();
    let names = BTreeSet::from_iter(theirs.keys().chain(present.keys()));
    for name in names.into_iter().filter(|it| !is_ignored(it, options)) {
        let (shown, both) = (printable(name), [theirs.get(name), present.get(name)]);
        let text = match both {
            [Some(rules), None] if rules.iter().any(|it| it.starts_with(b"role=")) => format!(
                "the user {shown} has an ACL role, which Holdfast lacks; give it the role's rules instead"
            ),
            [_, None] if options.copies_users => {
                found.copied.insert(name.clone());
                continue;
            }
            // Holdfast has that user from its configuration, and the clients get the password with its address.
            [Some(rules), Some(own)] if name == b"default" => {
                if has(rules, b"on") && !accepts_logins(own, rules) {
                    say("note: the user default has other passwords at Holdfast");
                }
                continue;
            }
            _ if !both.iter().flatten().any(|it| has(it, b"on")) => continue,
            [_, None] => format!("Holdfast lacks the user {shown}; give --copy-users"),
            [None, _] if login.as_ref() == Some(name) => continue,
            [None, _] => format!(
                "the source lacks the user {shown}, who can log in at Holdfast; delete it there"
            ),
            [Some(rules), Some(own)] if is_same((source, rules), (leader, own))? => continue,
            _ => format!(
                "the user {shown} has other rules or passwords at Holdfast than at the source; make them the same, \
                 or delete it at Holdfast and give --copy-users"
            ),
        };
        found.findings.extend(options.finding(&item(name), &text));
    }
    Ok(found)
}

pub(super) fn copy(source: &mut Peer, leader: &mut Peer, options: &Options) -> Result<(), String> {
    let present = list(leader)??;
    for (name, rules) in list(source)?? {
        if present.contains_key(&name) || is_ignored(&name, options) {
            continue;
        }
        let shown = printable(&name);
        let set = |leader: &mut Peer, rules: &[Vec<u8>]| {
            let mut command: Vec<&[u8]> = vec![b"ACL", b"SETUSER", &name];
            command.extend(rules.iter().map(Vec::as_slice));
            leader.exchange(&command)
        };
        if set(leader, &rules)?.is_err() {
            let rules = Vocabulary::of(leader)?.translate(&rules, source)?;
            set(leader, &rules)?
                .map_err(|error| leader.refusal(&format!("the user {shown}"), &error))?;
            say(&format!(
                "note: the user {shown} has rules for commands that Holdfast lacks, which are left out"
            ));
        }
        say(&format!("Copied the user {shown}"));
    }
    Ok(())
}

/// Whether a user's rules at both sides are the same, apart from commands that only one side has.
fn is_same(
    (source, theirs): (&mut Peer, &[Vec<u8>]),
    (leader, own): (&mut Peer, &[Vec<u8>]),
) -> Result<bool, String> {
    if normalized(theirs) == normalized(own) {
        return Ok(true);
    }
    let theirs = Vocabulary::of(leader)?.translate(theirs, source)?;
    let own = Vocabulary::of(source)?.translate(own, leader)?;
    Ok(normalized(&theirs) == normalized(&own))
}

/// The passwords, whose order means nothing, and the other rules.
fn normalized(rules: &[Vec<u8>]) -> (BTreeSet<&[u8]>, Vec<&[u8]>) {
    let words = rules.iter().map(Vec::as_slice);
    let words = words.filter(|it| !OPTIONAL_WORDS.contains(it));
    let (passwords, others): (Vec<_>, _) = words.partition(|it| it.starts_with(b"#"));
    (BTreeSet::from_iter(passwords), others)
}

/// The commands and the `@categories` that a server's rules may name.
struct Vocabulary(BTreeSet<String>);

impl Vocabulary {
    fn of(server: &mut Peer) -> Result<Self, String> {
        let commands = server.ask(&["COMMAND", "LIST"])?;
        let mut names = BTreeSet::from_iter(commands.iter().map(|it| it.to_lowercase()));
        let categories = server.ask(&["ACL", "CAT"])?;
        names.extend(categories.iter().map(|it| format!("@{it}")));
        names.insert("@all".to_owned());
        Ok(Self(names))
    }

    /// A rule may also name the first argument of a command without subcommands, as in `+select|0`.
    fn has(&self, name: &str) -> bool {
        let is_plain = |(command, _): (&str, &str)| {
            let prefix = format!("{command}|");
            self.0.contains(command) && !self.0.iter().any(|it| it.starts_with(&prefix))
        };
        self.0.contains(name) || name.split_once('|').is_some_and(is_plain)
    }

    /// Rules that allow the same of this server's commands. An unknown category may have some of those.
    fn translate(&self, words: &[Vec<u8>], source: &mut Peer) -> Result<Vec<Vec<u8>>, String> {
        let mut translated = Vec::new();
        for word in words {
            // ACL LIST begins a selector with its keys or channels, and ends it with its commands.
            let text = String::from_utf8_lossy(word);
            let rule = text.trim_suffix(')');
            let (sign, name) = match rule.split_at_checked(1) {
                Some((sign @ ("+" | "-"), name)) if !self.has(name) => (sign, name),
                _ => {
                    translated.push(word.clone());
                    continue;
                }
            };
            if let Some(category) = name.strip_prefix('@') {
                let commands = source.ask(&["ACL", "CAT", category])?;
                let known = commands
                    .iter()
                    .map(|it| it.to_lowercase())
                    .filter(|it| self.0.contains(it));
                translated.extend(known.map(|it| format!("{sign}{it}").into_bytes()));
            }
            if let Some(last) = translated.last_mut().filter(|_| text.ends_with(')')) {
                last.push(b')');
            }
        }
        Ok(translated)
    }
}

/// The inner error is the server's refusal. A line is `user NAME RULE...`, or else a role.
fn list(server: &mut Peer) -> Result<Result<Users, String>, String> {
    let user = |line: &Vec<u8>| {
        let mut words = line
            .strip_prefix(b"user ")?
            .split(|byte| *byte == b' ')
            .map(<[u8]>::to_vec);
        Some((words.next()?, words.collect()))
    };
    Ok(match server.exchange(&[b"ACL", b"LIST"])? {
        Ok(lines) => Ok(lines.iter().filter_map(user).collect()),
        Err(error) => Err(server.refusal("ACL LIST", &error)),
    })
}

/// A user's name for `--ignore`.
fn item(name: &[u8]) -> String {
    format!("user:{}", printable(name))
}

fn is_ignored(name: &[u8], options: &Options) -> bool {
    options.ignores(&item(name))
}

fn has(rules: &[Vec<u8>], rule: &[u8]) -> bool {
    rules.iter().any(|it| it == rule)
}

/// Whether a user with the rules `own` accepts each password of one with `theirs`.
fn accepts_logins(own: &[Vec<u8>], theirs: &[Vec<u8>]) -> bool {
    let mut passwords = theirs
        .iter()
        .filter(|it| it.starts_with(b"#") || *it == b"nopass");
    has(own, b"on") && (has(own, b"nopass") || passwords.all(|it| has(own, it)))
}
