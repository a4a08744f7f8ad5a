//! Compares the replies of the current server with those that a fixture has recorded.

use serde_json::{Value as Json, json};

use crate::client::Client;
use crate::fixtures::{json_lines, words};
use crate::nodes::{Nodes, OLDEST_RUNNING_LEVEL};

/// Checks the recorded reads of `fixture` against each running node's own copy of the data.
pub(crate) fn check_reads(nodes: &mut Nodes, fixture: &str) {
    for mut client in nodes.clients() {
        // Without READONLY a follower would forward the reads to the leader.
        assert_eq!(client.ask(&["READONLY"]), "OK");
        check_replies(&mut client, &format!("{fixture}/reads.jsonl.zst"));
    }
}

/// Sends the commands of `file`, whose lines are pairs of command and reply.
pub(crate) fn check_replies(client: &mut Client, file: &str) {
    let pairs = json_lines(file);
    let has_old_ledgers = pairs.iter().any(|pair| is_head(&pair[1], '1'));
    let has_archives = file.starts_with("release-0.7.0/");
    for pair in pairs {
        let (command, mut recorded) = (words(&pair[0]), pair[1].clone());
        if command == ["RAFT", "STATUS"] {
            // The fixture of an old format level does not stay at it.
            let level = recorded["level"].as_u64().expect("a level");
            recorded["level"] = json!(level.max(u64::from(OLDEST_RUNNING_LEVEL)));
        }
        let reply = client.ask(&command);
        let has_doubles = ["Z", "GEO", "TS."]
            .iter()
            .any(|it| command[0].starts_with(it));
        assert!(
            agrees(&reply, &recorded, has_doubles)
                || is_error(&recorded, "TOOOLD") && is_error(&reply, "TOOOLD")
                || has_archives && answers_for_old_entries(&reply, &recorded)
                || has_old_ledgers && is_converted(&command, &reply, &recorded),
            "{file}: {command:?}\n   found: {reply}\nrecorded: {recorded}"
        );
    }
}

/// Equality, except that maps may have more fields: replies such as XINFO's grow with versions.
/// For hashes, the recorded HLEN rules that out. Doubles may be shorter if `has_doubles`.
fn agrees(reply: &Json, recorded: &Json, has_doubles: bool) -> bool {
    match (reply, recorded) {
        (Json::Object(reply), Json::Object(recorded)) => recorded.iter().all(|(name, value)| {
            reply
                .get(name)
                .is_some_and(|found| agrees(found, value, has_doubles))
        }),
        (Json::Array(reply), Json::Array(recorded)) => {
            reply.len() == recorded.len()
                && reply
                    .iter()
                    .zip(recorded)
                    .all(|(a, b)| agrees(a, b, has_doubles))
        }
        (Json::String(reply), Json::String(recorded)) => {
            reply == recorded || has_doubles && is_short_form(reply, recorded)
        }
        _ => reply == recorded,
    }
}

/// Where release 0.7.0 had forgotten an id, the entries now tell its first reply, unless they are archived. The recorded
/// balances show that it has not paid again.
fn answers_for_old_entries(reply: &Json, recorded: &Json) -> bool {
    match is_error(recorded, "TOOOLD") {
        true => is_error(reply, "ARCHIVED") || reply.is_string(),
        false => is_error(recorded, "ARCHIVED") && is_error(reply, "ARCHIVED"),
    }
}

fn is_error(reply: &Json, code: &str) -> bool {
    let text = reply["error"].as_str();
    text.is_some_and(|it| it.starts_with(code))
}

/// Whether a key of a ledger differs only by its conversion, which rewrites the head and takes the mark out of each
/// table. `ledgers.rs` checks what the head says.
fn is_converted(command: &[&str], reply: &Json, recorded: &Json) -> bool {
    let is_table = command
        .get(1)
        .is_some_and(|it| it.starts_with("hf-ledger:"));
    let unmarked = match (command[0], recorded.clone()) {
        ("GET", _) => return is_head(recorded, '1') && is_head(reply, '2'),
        // A head has the time of its conversion. The other reads compare each key, and count them.
        ("DEBUG", _) => return command == ["DEBUG", "DIGEST"] && reply.is_string(),
        ("HLEN", Json::Number(count)) => count.as_u64().map(|it| json!(it - 1)),
        ("HGETALL", Json::Object(mut fields)) => fields.remove("").map(|_| Json::Object(fields)),
        ("ZRANGE", Json::Array(members)) => members.get(1..).map(|it| json!(it)),
        _ => None,
    };
    is_table && unmarked.as_ref() == Some(reply)
}

fn is_head(value: &Json, version: char) -> bool {
    let rest = value
        .as_str()
        .and_then(|it| it.strip_prefix("\u{ff}LEDGER"));
    rest.is_some_and(|it| it.starts_with(version))
}

/// Whether `recorded` has the 17 or more digits that older versions printed for the double `reply`.
fn is_short_form(reply: &str, recorded: &str) -> bool {
    let bits = |text: &str| text.parse().map(f64::to_bits).ok();
    recorded.contains('.')
        && recorded.len() > reply.len().max(17)
        && bits(reply).is_some_and(|found| Some(found) == bits(recorded))
}

#[test]
fn a_reply_may_gain_map_fields_but_not_differ_otherwise() {
    let recorded = json!([{"a": [1, 2]}]);
    for (reply, is_accepted) in [
        (json!([{"a": [1, 2]}]), true),
        (json!([{"a": [1, 2], "b": 3}]), true),
        (json!([{"a": [1, 3]}]), false),
        (json!([{"a": [1, 2, 3]}]), false),
        (json!([{"b": [1, 2]}]), false),
        (json!({"error": "ERR"}), false),
    ] {
        assert_eq!(agrees(&reply, &recorded, false), is_accepted, "{reply}");
    }
}

#[test]
fn a_double_may_lose_digits_but_not_its_value() {
    let recorded = json!("3.6000000000000001");
    assert!(agrees(&json!("3.6"), &recorded, true));
    assert!(!agrees(&json!("3.6"), &recorded, false));
    assert!(!agrees(&json!("3.600000000000001"), &recorded, true));
    assert!(!agrees(&json!("3.6"), &json!("3.60"), true));
}
