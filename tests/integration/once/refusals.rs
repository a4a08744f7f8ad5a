//! What ONCE refuses. A refusal runs nothing and records nothing.

use super::{block, transact};
use crate::harness::{Node, eventually, expect};

const MISPLACED: &str = "ERR ONCE must be followed by a command, or be the first command of a transaction and have none";
const KEY_IN_USE: &str =
    "ERR the key of ONCE must differ from the keys of the commands that it covers";
const ABORTED: &str = "EXECABORT Transaction discarded because of previous errors.";
const NO_KEY: &str =
    "NOPERM this user has no permissions to access one of the keys used as arguments";

fn unsupported(name: &str) -> String {
    format!(
        "ERR '{name}' is not allowed with ONCE, which covers only data commands, scripts and PUBLISH"
    )
}

#[test]
fn malformed_lines_are_refused() {
    let node = Node::start();
    let mut client = node.client();
    let bad_ttl = "ERR invalid expire time in 'once' command";
    expect(
        &mut client,
        &[
            ("ONCE a", "ERR wrong number of arguments for 'once' command"),
            ("ONCE a 9", MISPLACED),
            (
                "ONCE a x INCR n",
                "ERR value is not an integer or out of range",
            ),
            ("ONCE a 0 INCR n", bad_ttl),
            ("ONCE a -1 INCR n", bad_ttl),
            ("ONCE a 9223372036854775807 INCR n", bad_ttl),
            (
                "ONCE a 9 INCR",
                "ERR wrong number of arguments for 'incr' command",
            ),
            (
                "ONCE a 9 NO x",
                "ERR unknown command 'NO', with args beginning with: 'x'",
            ),
            ("ONCE a 9 MSET n 1 a 2", KEY_IN_USE),
            ("ONCE a 9 EVAL return 1 a", KEY_IN_USE),
        ],
    );
    let in_script = client.ask("EVAL \"return redis.call('ONCE', 'a', 9, 'INCR', 'n')\" 0");
    assert!(in_script.contains("not allowed from script"), "{in_script}");
    expect(&mut client, &[("DBSIZE", "0")]);
}

#[test]
fn commands_that_a_record_cannot_stand_for_are_refused() {
    let node = Node::start();
    let mut client = node.client();
    for (line, name) in [
        ("ONCE b 9 INCR n", "once"),
        ("MULTI", "multi"),
        ("EXEC", "exec"),
        ("WATCH n", "watch"),
        ("SELECT 1", "select"),
        ("AUTH secret", "auth"),
        ("HELLO 3", "hello"),
        ("CLIENT REPLY OFF", "client|reply"),
        ("SUBSCRIBE c", "subscribe"),
        ("MONITOR", "monitor"),
        ("WAIT 1 0", "wait"),
        ("CONFIG SET maxmemory 1", "config|set"),
        ("ACL SETUSER u", "acl|setuser"),
        ("SCRIPT KILL", "script|kill"),
        ("MIGRATE 127.0.0.1 0 n 0 1", "migrate"),
        ("SHUTDOWN", "shutdown"),
    ] {
        assert_eq!(client.ask(&format!("ONCE a 9 {line}")), unsupported(name));
    }
    for (first, second, error) in [
        ("INCR n", "ONCE a 9", MISPLACED),
        ("ONCE a 9", "ONCE b 9", MISPLACED),
        ("INCR n", "ONCE a 9 INCR n", MISPLACED),
        ("ONCE a 9", "INCR a", KEY_IN_USE),
        ("ONCE a 9", "SELECT 1", &unsupported("select")),
    ] {
        let start = [("MULTI", "OK"), (first, "QUEUED")];
        expect(&mut client, &start);
        expect(&mut client, &[(second, error), ("EXEC", ABORTED)]);
    }
    expect(&mut client, &[("DBSIZE", "0")]);
}

#[test]
fn memory_settings_are_respected() {
    let node = Node::start();
    let evictable = "ERR ONCE is not allowed while its records can be evicted: \
                     set maxmemory-policy to noeviction";
    let line = "ONCE a 600000 INCR n";
    expect(
        &mut node.client(),
        &[
            ("CONFIG SET maxmemory 1", "OK"),
            (
                line,
                "OOM command not allowed when used memory > 'maxmemory'.",
            ),
            (
                "CONFIG SET maxmemory 1gb maxmemory-policy volatile-ttl",
                "OK",
            ),
            (line, evictable),
            ("CONFIG SET maxmemory 0", "OK"),
            (line, "1"),
        ],
    );
}

#[test]
fn renamed_commands_are_known_only_by_their_new_names() {
    let node = Node::start_with(&[
        "--rename-command",
        "flushall",
        "",
        "--rename-command",
        "incr",
        "up",
        "--rename-command",
        "once",
        "single",
    ]);
    let mut client = node.client();
    for (line, name) in [
        ("single a 9 FLUSHALL", "FLUSHALL"),
        ("single a 9 INCR n", "INCR"),
        ("ONCE a 9 up n", "ONCE"),
    ] {
        let reply = client.ask(line);
        assert!(
            reply.starts_with(&format!("ERR unknown command '{name}'")),
            "{reply}"
        );
    }
    expect(&mut client, &[("single a 600000 up n", "1"); 2]);
}

#[test]
fn the_user_needs_permissions_for_both_the_record_and_the_command() {
    let node = Node::start();
    let [mut user, mut admin] = [node.client(), node.client()];
    let allow = (
        "ACL SETUSER u reset on nopass ~op:* ~n ~q %W~w %R~r +@all -decr",
        "OK",
    );
    expect(&mut admin, &[allow]);
    let no_command =
        |name| format!("NOPERM this user has no permissions to run the '{name}' command");
    expect(
        &mut user,
        &[
            ("AUTH u x", "OK"),
            ("ONCE op:1 9 DECR n", &no_command("decr")),
            ("ONCE op:1 9 INCR other", NO_KEY),
            ("ONCE w 9 INCR n", NO_KEY),
            ("ONCE r 9 INCR n", NO_KEY),
            (
                "ACL DRYRUN u ONCE op:1 9 DECR n",
                "This user has no permissions to run the 'decr' command",
            ),
        ],
    );

    // Rights that are lost while the command is blocked or queued.
    for name in ["blpop", "once"] {
        block(&mut user, &mut admin, "ONCE op:1 600000 BLPOP q 0");
        let revoke = format!("ACL SETUSER u -{name}");
        expect(&mut admin, &[(&revoke, "OK"), ("RPUSH q x", "1")]);
        assert_eq!(user.next(), no_command(name));
        expect(&mut admin, &[("DEL q", "1"), allow]);
    }
    let queue = [
        ("MULTI", "OK"),
        ("ONCE op:1 600000", "QUEUED"),
        ("INCR n", "QUEUED"),
    ];
    expect(&mut user, &queue);
    expect(&mut admin, &[("ACL SETUSER u resetkeys ~n", "OK")]);
    assert!(user.ask("EXEC").starts_with("EXECABORT"));
    expect(&mut admin, &[("DBSIZE", "0")]);
}

/// The script `return 1`.
const BY_SHA: &str = "EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0";

#[test]
fn a_refusal_in_a_transaction_is_recorded_only_after_a_change() {
    let node = Node::start_with(&["--busy-reply-threshold", "1"]);
    let mut client = node.client();
    let slow = "EVAL \"for i = 1, 3e6 do end return redis.error_reply('OOM x')\" 0";
    for (lines, reason, records_count) in [
        (&["ATOMIC", "INCR n", BY_SHA][..], "NOSCRIPT", "0"),
        (&["ATOMIC", super::SLOW_INCR, BY_SHA], "NOSCRIPT", "0"),
        (&["ATOMIC", "FCALL none 0"], "not found", "0"),
        (&["GET n", "DEL n", BY_SHA], "NOSCRIPT", "0"),
        (&["ASSERT n EXISTS EQ 1", BY_SHA], "ASSERT failed", "1"),
        (&[BY_SHA, "INCR n"], "NOSCRIPT", "1"),
        (&["PUBLISH c m", BY_SHA], "NOSCRIPT", "1"),
        (&["ATOMIC", "INCR n", slow], "OOM", "0"),
        (&["INCR n", slow], "OOM", "1"),
        (&[slow, "INCR n"], "OOM", "1"),
    ] {
        let reply = transact(&mut client, "op", lines);
        assert!(reply.contains(reason), "{lines:?}: {reply}");
        assert_eq!(client.ask("DEL op"), records_count, "{lines:?}");
    }
    client.ask("MULTI");
    for line in ["ONCE op 600000", "ATOMIC", "INCR n"] {
        expect(&mut client, &[(line, "QUEUED")]);
    }
    expect(&mut node.client(), &[("ACL SETUSER default -incr", "OK")]);
    assert!(client.ask("EXEC").starts_with("ROLLEDBACK 3 NOPERM"));
    expect(&mut client, &[("EXISTS op", "0")]);
}

/// A disk can fill, or a follower leave, between a script's admission and its first write.
#[test]
fn a_refusal_in_a_script_is_recorded_only_after_a_change() {
    let node = Node::start_with(&["--busy-reply-threshold", "1"]);
    let mut client = node.client();
    expect(&mut client, &[("DEBUG SET-ACTIVE-EXPIRE 0", "OK")]);
    let rolled_back =
        "redis.call('ATOMIC') redis.call('INCR', 'n') redis.call('PUBLISH', 'c', 'm')";
    for (start, code, records_count) in [
        ("", "OVERDRAFT", "1"),
        (rolled_back, "OVERDRAFT", "1"),
        ("redis.call('INCR', 'n')", "OOM", "1"),
        ("redis.call('PUBLISH', 'c', 'm')", "OOM", "1"),
        ("", "MISCONF", "0"),
        ("", "NOREPLICAS", "0"),
        ("redis.call('DEL', 'absent')", "OOM", "0"),
        (rolled_back, "LOADING", "0"),
        ("redis.call('GET', 'expired')", "MISCONF", "0"),
    ] {
        // The longer script is suspended.
        for (steps, is_queued) in [("1", false), ("1", true), ("3e6", false), ("3e6", true)] {
            expect(&mut client, &[("SET expired v PX 1", "OK")]);
            std::thread::sleep(std::time::Duration::from_millis(2));
            let line = format!(
                "EVAL \"{start} for i = 1, {steps} do end return redis.error_reply('{code} x')\" 0"
            );
            let reply = match is_queued {
                true => transact(&mut client, "op", &[&line]),
                false => client.ask(&format!("ONCE op 600000 {line}")),
            };
            assert!(reply.contains(code), "{line}: {reply}");
            assert_eq!(client.ask("DEL op"), records_count, "{line}, {is_queued}");
        }
    }
}

#[test]
fn a_script_whose_command_was_refused_runs_at_its_retry() {
    let node = Node::start();
    let mut client = node.client();
    let line = "ONCE op 600000 EVAL \"redis.call('FT.SEARCH', 'i', '*') return redis.call('INCR', 'n')\" 0";
    expect(
        &mut client,
        &[
            ("FT.CREATE i PREFIX 1 user: SCHEMA name TAG", "OK"),
            ("ACL SETUSER default resetkeys ~op ~n", "OK"),
        ],
    );
    let reply = client.ask(line);
    assert!(reply.starts_with("NOPERM"), "{reply}");
    expect(&mut client, &[("ACL SETUSER default allkeys", "OK")]);
    eventually("the retry runs", || client.ask(line) == "1");
    expect(&mut client, &[(line, "1")]);
}
