//! Tests of parsing, formatting and checking ACL rules.

use super::*;
use crate::client::registry::Found;

/// Applies the rules in order to a new user.
fn user(rules: &str) -> Result<Permissions, RuleError> {
    let registry = Registry::new();
    let mut permissions = Permissions::none(&registry, ChannelDefault::None);
    for rule in split_rules(rules.as_bytes()) {
        permissions.apply(&registry, ChannelDefault::None, &rule)?;
    }
    Ok(permissions)
}

fn text(rules: &str) -> String {
    let text = user(rules).expect("valid rules").text();
    String::from_utf8(text).expect("ASCII")
}

fn check(rules: &str, line: &str) -> Result<(), Denied> {
    let registry = Registry::new();
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    let Found::Command(command) = registry.find(&words) else {
        panic!("{line} is no command");
    };
    user(rules).expect("valid rules").check(
        command,
        &words,
        DatabaseScope {
            count: 16,
            ..DatabaseScope::default()
        },
        &[],
    )
}

#[test]
fn rules_are_formatted_as_given_without_overridden_ones() {
    for (given, want) in [
        ("", "off resetchannels -@all"),
        (
            "on nopass allkeys allchannels allcommands",
            "on nopass ~* &* +@all",
        ),
        ("reset", "off sanitize-payload resetchannels -@all"),
        (
            "+@all -@hash -@slow +hget -@hash",
            "off resetchannels +@all -@slow +hget -@hash",
        ),
        (
            "+config|get +config -config|set",
            "off resetchannels -@all +config -config|set",
        ),
        ("-get +@all +get", "off resetchannels +@all +get"),
        ("+GET -Get +get|X", "off resetchannels -@all -get +get|X"),
        (
            "%RW~x %R~y %w~z ~q %W~y",
            "off ~x ~y %W~z ~q resetchannels -@all",
        ),
        (
            "&a &b &a (+get ~x) (&c)",
            "off resetchannels &a &b -@all (~x resetchannels -@all +get) (resetchannels &c -@all)",
        ),
        ("(+get ~x) clearselectors", "off resetchannels -@all"),
    ] {
        let formatted = text(given);
        assert_eq!(formatted, want, "{given}");
        assert_eq!(text(&formatted), formatted, "read once more");
    }
}

#[test]
fn invalid_rules_give_the_matching_error() {
    for (rules, want) in [
        ("foo", RuleError::Syntax),
        ("%~a", RuleError::Syntax),
        ("%RR~a", RuleError::Syntax),
        ("%X~a", RuleError::Syntax),
        (")", RuleError::Syntax),
        ("(on)", RuleError::Syntax),
        ("(~x", RuleError::Syntax),
        ("+nosuch", RuleError::Unknown),
        ("+@nosuch", RuleError::Unknown),
        ("-get|x", RuleError::Unknown),
        ("+config|nosuch", RuleError::Unknown),
        ("+config|get|x", RuleError::FirstArgumentOfSubcommand),
        ("~* ~a", RuleError::KeysAfterAll),
        ("allchannels &a", RuleError::ChannelsAfterAll),
        ("<a", RuleError::NoSuchPassword),
        ("#12", RuleError::Hash),
    ] {
        assert_eq!(user(rules), Err(want), "{rules}");
    }
}

#[test]
fn commands_are_allowed_by_name_category_and_first_argument() {
    for (rules, line, want) in [
        ("", "ping", Err(Denied::Command)),
        ("", "auth x", Ok(())),
        ("+@all", "ping", Ok(())),
        ("+@all -ping", "ping", Err(Denied::Command)),
        ("+@all -ping", "echo x", Ok(())),
        ("+@all -@dangerous", "flushall", Err(Denied::Command)),
        ("+client", "client id", Ok(())),
        ("+client|id", "client id", Ok(())),
        ("+client|id", "client list", Err(Denied::Command)),
        (
            "+client -client|kill",
            "client kill x",
            Err(Denied::Command),
        ),
        ("+select|0", "select 0", Ok(())),
        ("+select|0", "select 1", Err(Denied::Command)),
        ("+select|0 -select", "select 0", Err(Denied::Command)),
        ("+@string ~*", "get a", Ok(())),
        ("+@string ~*", "hget a b", Err(Denied::Command)),
    ] {
        assert_eq!(check(rules, line), want, "{rules}: {line}");
    }
}

#[test]
fn keys_are_checked_for_read_and_write_access() {
    for (keys, line, want) in [
        ("~a*", "get a1", Ok(())),
        ("~a*", "get b", Err(Denied::Key(1))),
        ("%R~a", "get a", Ok(())),
        ("%W~a", "get a", Err(Denied::Key(1))),
        ("%R~a", "set a 1", Err(Denied::Key(1))),
        ("%W~a", "set a 1", Ok(())),
        ("%W~a", "set a 1 get", Err(Denied::Key(1))),
        ("%R~a %W~a", "set a 1 get", Ok(())),
        ("%W~a", "exists a", Ok(())),
        ("%R~a %W~b", "copy a b", Ok(())),
        ("%R~a %W~b", "copy b a", Err(Denied::Key(1))),
        ("~a", "mset a 1 b 2", Err(Denied::Key(3))),
        ("%R~a %W~b", "sort a store b", Ok(())),
        ("%R~a", "sort a store b", Err(Denied::Key(3))),
        ("~s", "xread count 1 streams s t 0 0", Err(Denied::Key(5))),
        ("~k", "eval x 1 k", Ok(())),
        ("~k", "eval x 2 k l", Err(Denied::Key(4))),
        ("%R~a", "bitfield a get u8 0", Ok(())),
        ("%R~a", "bitfield a set u8 0 1", Err(Denied::Key(1))),
    ] {
        let rules = format!("+@all {keys}");
        assert_eq!(check(&rules, line), want, "{keys}: {line}");
    }
}

#[test]
fn channels_are_allowed_by_pattern_and_patterns_by_name() {
    for (line, want) in [
        ("publish c:1 x", Ok(())),
        ("publish d x", Err(Denied::Channel(1))),
        ("spublish d x", Err(Denied::Channel(1))),
        ("subscribe c:1 d", Err(Denied::Channel(2))),
        ("psubscribe c:*", Ok(())),
        ("psubscribe c:1*", Err(Denied::Channel(1))),
        ("unsubscribe d", Ok(())),
    ] {
        assert_eq!(check("+@all &c:*", line), want, "{line}");
    }
}

#[test]
fn one_selector_must_allow_all_of_a_command() {
    let rules = "+@all ~a (+get ~b) (+set ~c)";
    for (line, want) in [
        ("get a", Ok(())),
        ("get b", Ok(())),
        ("set b 1", Err(Denied::Key(1))),
        ("set c 1", Ok(())),
        ("mget a b", Err(Denied::Key(2))),
    ] {
        assert_eq!(check(rules, line), want, "{line}");
    }
}

#[test]
fn an_enabled_user_accepts_any_of_its_passwords() {
    let accepts = |rules: &str, password: &[u8]| user(rules).expect("valid").accepts(password);
    assert!(accepts("on >a >b", b"a") && accepts("on >a >b", b"b"));
    assert!(!accepts("on >a >b <a", b"a") && !accepts(">a", b"a") && !accepts("on", b""));
    assert!(accepts("on >a nopass", b"x") && !accepts("on nopass >a", b"x"));
    assert!(!accepts("on nopass resetpass", b"x"));
}

#[test]
fn the_categories_of_filters_and_series_name_their_commands() {
    let rules = "on ~* +@bloom +@TimeSeries -bf.reserve";
    for rules in [rules.to_owned(), text(rules)] {
        assert_eq!(check(&rules, "bf.add k a"), Ok(()));
        assert_eq!(check(&rules, "ts.get k"), Ok(()));
        assert_eq!(check(&rules, "bf.reserve k 0.1 9"), Err(Denied::Command));
        assert_eq!(check(&rules, "get k"), Err(Denied::Command));
    }
    assert!(text(rules).ends_with("-@all +@bloom +@timeseries -bf.reserve"));
    assert_eq!(
        check("~* +@all -@bloom", "bf.add k a"),
        Err(Denied::Command)
    );
}

#[test]
fn database_rules_are_shown_only_if_they_restrict() {
    assert_eq!(text("on db=1 alldbs (alldbs +get)"), text("on (+get)"));
    assert_eq!(
        text("db=2 DB=3,01,1 (resetdbs)"),
        "off resetchannels db=1,3 -@all (resetchannels resetdbs -@all)"
    );
}

#[test]
fn a_word_that_would_close_its_selector_early_is_refused() {
    let (registry, mut user) = (Registry::new(), user("").expect("no rules"));
    let mut apply = |rule: &str| user.apply(&registry, ChannelDefault::None, rule.as_bytes());
    for rule in ["(~report(2024) +get)", "(+get &a))", "(+echo|a) +echo|b)"] {
        assert_eq!(apply(rule), Err(RuleError::ParenthesisInSelector));
    }
    assert_eq!(apply("(~report(2024[)] +get)"), Ok(()));
    assert_eq!(apply("~report(2024)"), Ok(()));
}

/// Words that are hard to write down again, alone or together.
const ODD_WORDS: &[u8] =
    b"~a ~a) ~( ~* %R~* %W~* %R &) &* db=1 +@all -get +get -echo +echo|a) +echo|\xff reset >)";

#[test]
fn the_stored_text_of_any_user_gives_that_user_again() {
    let registry = Registry::new();
    let words = Vec::from_iter(ODD_WORDS.split(|byte| *byte == b' '));
    for number in 0..words.len().pow(3) {
        let chosen = [0, 1, 2].map(|at| words[number / words.len().pow(at) % words.len()]);
        let selector = [b"(", &chosen.join(&b' ')[..], b")"].concat();
        assert_round_trip(&registry, &chosen);
        assert_round_trip(&registry, &[&selector, b"(~b +del)"]);
    }
}

fn assert_round_trip(registry: &Registry, rules: &[&[u8]]) {
    let mut user = Permissions::none(registry, ChannelDefault::None);
    for rule in rules {
        // A refused rule changes nothing.
        _ = user.apply(registry, ChannelDefault::None, rule);
    }
    let meaning = |user: &Permissions| {
        let lines: [[&[u8]; 2]; 4] = [
            [b"get", b"a"],
            [b"del", b"a)"],
            [b"echo", b"a)"],
            [b"echo", b"\xff"],
        ];
        let verdicts = lines.map(|words| {
            let command = registry.named(words[0]).expect("a command");
            user.check(command, &words, DatabaseScope::default(), &[])
                .is_ok()
        });
        (user.text().escape_ascii().to_string(), verdicts)
    };
    let parsed = Permissions::parse(registry, &split_rules(&user.text()).join(&b' '));
    assert_eq!(parsed.as_ref().map(meaning), Ok(meaning(&user)));
}
