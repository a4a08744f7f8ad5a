//! ONCE: a retried command or transaction takes effect once, and every attempt gets the same reply.

mod recovery;
mod refusals;

use crate::harness::{Client, Node, eventually, expect, expect_silence};

const OTHER_REQUEST: &str = "ONCEUSED the key was already used for a different request";
const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

/// A script that runs long enough to be suspended, and then increments `n`.
const SLOW_INCR: &str = "EVAL \"for i = 1, 3e6 do end return redis.call('INCR', 'n')\" 0";

/// Sends a command and returns once it is blocked on the node of `observer`.
fn block(client: &mut Client, observer: &mut Client, line: &str) {
    let before = observer.info("blocked_clients");
    client.tell(line);
    eventually(line, || observer.info("blocked_clients") > before);
}

/// Runs a transaction under a ONCE key, and returns the reply of EXEC.
fn transact(client: &mut Client, key: &str, lines: &[&str]) -> String {
    let once = format!("ONCE {key} 600000");
    expect(client, &[("MULTI", "OK"), (&once, "QUEUED")]);
    for line in lines {
        assert_eq!(client.ask(line), "QUEUED", "{line}");
    }
    client.ask("EXEC")
}

#[test]
fn a_retry_gets_the_first_reply_and_changes_nothing() {
    let node = Node::start();
    expect(
        &mut node.client(),
        &[
            ("ONCE a 600000 INCR n", "1"),
            ("once a 5 incr n", "1"),
            ("GET n", "1"),
            ("TYPE a", "string"),
            ("ONCE a 600000 INCR m", OTHER_REQUEST),
            ("ONCE n 600000 INCR m", WRONG_TYPE),
            ("RPUSH list x", "1"),
            ("ONCE list 600000 INCR m", WRONG_TYPE),
            ("EXISTS m", "0"),
            // Errors and no-ops are recorded too.
            ("ONCE b 600000 INCR list", WRONG_TYPE),
            ("ONCE c 600000 LPOP empty", "nil"),
            ("RENAME list empty", "OK"),
            ("ONCE b 600000 INCR list", WRONG_TYPE),
            ("ONCE c 600000 LPOP empty", "nil"),
            // The record is written after the command.
            ("ONCE d 600000 FLUSHALL", "OK"),
            ("SET n 5", "OK"),
            ("ONCE d 600000 FLUSHALL", "OK"),
            ("ONCE a 600000 INCR n", "6"),
            ("DEL a", "1"),
            ("ONCE a 600000 INCR n", "7"),
            ("SETRANGE a 23 *", "27"),
            ("ONCE a 600000 INCR n", WRONG_TYPE),
        ],
    );
}

#[test]
fn a_record_expires() {
    let node = Node::start();
    let mut client = node.client();
    expect(&mut client, &[("ONCE a 20 INCR n", "1")]);
    eventually("a retry runs again", || {
        client.ask("ONCE a 20 INCR n") == "2"
    });
}

#[test]
fn a_reply_is_kept_if_silenced_but_not_if_too_large_or_for_another_protocol() {
    let node = Node::start_with(&["--holdfast-once-reply-bytes-max", "11"]);
    let mut client = node.client();
    expect(&mut client, &[("RPUSH q first second third", "3")]);
    client.tell("CLIENT REPLY SKIP\r\nONCE a 600000 LPOP q");
    let too_large = "ONCEUSED the key was already used for this request, \
                     but its reply was too large to keep (holdfast-once-reply-bytes-max)";
    expect(
        &mut client,
        &[
            ("ONCE a 600000 LPOP q", "first"),
            ("ONCE b 600000 LPOP q", "second"),
            ("ONCE b 600000 LPOP q", too_large),
            ("LLEN q", "1"),
        ],
    );
    client.tell("CLIENT REPLY SKIP\r\nHELLO 3");
    let other_protocol = "ONCEUSED the key was already used with a different RESP version";
    expect(&mut client, &[("ONCE a 600000 LPOP q", other_protocol)]);
}

#[test]
fn scripts_and_functions_run_once_and_a_missing_one_is_not_recorded() {
    let node = Node::start();
    let body = "return redis.call('INCR', KEYS[1])";
    let mut client = node.client();
    let sha = client.ask(&format!("SCRIPT LOAD \"{body}\""));
    let evalsha = format!("ONCE a 600000 EVALSHA {sha} 1 n");
    let library = "FUNCTION LOAD \"#!lua name=l\\n\
                   redis.register_function('f', function() return redis.call('INCR', 'n') end)\"";
    let failing = "ONCE c 600000 EVAL \"redis.call('INCR', 'n') return {err='OOPS x'}\" 0";
    let undeclared = "ONCE d 600000 EVAL \"return redis.call('INCR', 'd')\" 0";
    expect(
        &mut client,
        &[
            ("SCRIPT FLUSH", "OK"),
            (&evalsha, "NOSCRIPT No matching script. Please use EVAL."),
            (&format!("ONCE a 600000 EVAL \"{body}\" 1 n"), "1"),
            ("SCRIPT FLUSH", "OK"),
            (&evalsha, "1"),
            ("ONCE b 600000 FCALL f 0", "ERR Function not found"),
            (library, "l"),
            ("ONCE b 600000 FCALL f 0", "2"),
            ("ONCE b 600000 FCALL f 0", "2"),
            (failing, "OOPS x"),
            (failing, "OOPS x"),
            ("GET n", "3"),
            // A script's own data is never overwritten.
            (undeclared, "1"),
            (undeclared, WRONG_TYPE),
            ("GET d", "1"),
        ],
    );
}

#[test]
fn a_message_is_published_once() {
    let node = Node::start();
    let mut subscriber = node.client();
    expect(&mut subscriber, &[("SUBSCRIBE c", "[subscribe c 1]")]);
    let publish = ("ONCE a 600000 PUBLISH c x", "1");
    expect(&mut node.client(), &[publish, publish]);
    assert_eq!(subscriber.next(), "[message c x]");
    expect_silence(&mut subscriber);
}

#[test]
fn a_transaction_is_replayed_before_watch_is_checked() {
    let node = Node::start();
    let [mut client, mut other] = [node.client(), node.client()];
    let lines = ["INCR n", "PING", "LPOP n"];
    let reply = format!("[OK 1 PONG {WRONG_TYPE}]");
    // A nil EXEC is not recorded.
    for want in ["nil", &reply] {
        expect(&mut client, &[("WATCH w", "OK")]);
        expect(&mut other, &[("SET w x", "OK")]);
        assert_eq!(transact(&mut client, "a", &lines), want);
        assert_eq!(transact(&mut client, "a", &lines), reply);
    }
    assert_eq!(transact(&mut client, "a", &["INCR n"]), OTHER_REQUEST);
    assert_eq!(transact(&mut client, "b", &["INCR n"]), "[OK 2]");
    expect(
        &mut client,
        &[("ONCE b 600000 INCR n", OTHER_REQUEST), ("GET n", "2")],
    );
}

#[test]
fn a_suspended_script_is_recorded_even_if_its_caller_has_gone() {
    let node = Node::start_with(&["--busy-reply-threshold", "1"]);
    let mut client = node.client();
    let line = format!("ONCE a 600000 {SLOW_INCR}");
    expect(
        &mut client,
        &[("SELECT 1", "OK"), (&line, "1"), (&line, "1")],
    );
    let lines = [SLOW_INCR, "INCR n", SLOW_INCR];
    for _ in 0..2 {
        assert_eq!(transact(&mut client, "b", &lines), "[OK 2 3 4]");
    }

    // Unread replies make the close a reset, which ends the session at once.
    let mut leaving = node.client();
    let queued = lines.join("\r\n");
    leaving.tell(&format!(
        "SELECT 1\r\nMULTI\r\nONCE c 600000\r\n{queued}\r\nEXEC"
    ));
    eventually("the script starts", || client.ask("GET n") != "4");
    drop(leaving);
    eventually("the transaction ends", || client.ask("GET n") == "7");
    assert_eq!(transact(&mut client, "c", &lines), "[OK 5 6 7]");
}

#[test]
fn blocked_attempts_share_one_element_and_a_timeout_is_not_recorded() {
    let node = Node::start();
    let [mut first, mut second, mut third, mut admin] = [(); 4].map(|()| node.client());
    let line = "ONCE a 600000 BLPOP p q 0";
    expect(&mut first, &[("ONCE a 600000 BLPOP p q 0.01", "nil")]);
    block(&mut first, &mut admin, line);
    block(&mut second, &mut admin, line);
    block(&mut third, &mut admin, "ONCE a 600000 BLPOP other 0");
    expect(&mut admin, &[("RPUSH q x y", "2"), ("LLEN q", "1")]);
    assert_eq!(first.next(), "[q x]");
    assert_eq!(second.next(), "[q x]");
    assert_eq!(third.next(), OTHER_REQUEST);

    // The list is empty afterwards, so only the record can wake the second attempt.
    expect(&mut admin, &[("XGROUP CREATE s g $ MKSTREAM", "OK")]);
    for (line, write, reply) in [
        ("ONCE b 600000 BLMOVE r t LEFT LEFT 0", "RPUSH r z", "z"),
        (
            "ONCE c 600000 XREADGROUP GROUP g c BLOCK 0 STREAMS s >",
            "XADD s 1-1 f v",
            "[[s [[1-1 [f v]]]]]",
        ),
        (
            "ONCE d 600000 XREAD BLOCK 0 STREAMS s $",
            "XADD s 2-1 f v",
            "[[s [[2-1 [f v]]]]]",
        ),
    ] {
        block(&mut first, &mut admin, line);
        block(&mut second, &mut admin, line);
        admin.ask(write);
        assert_eq!([first.next(), second.next(), third.ask(line)], [reply; 3]);
    }
    assert_eq!(admin.info("blocked_clients"), 0);
}

#[test]
fn once_is_one_line_for_monitor_and_the_slow_log_and_its_command_counts_when_it_runs() {
    let node = Node::start_with(&["--slowlog-log-slower-than", "0"]);
    let [mut client, mut monitor] = [node.client(), node.client()];
    expect(&mut monitor, &[("MONITOR", "OK")]);
    let line = ("ONCE a 600000 INCR n", "1");
    // The slow log also has the entry of SLOWLOG RESET.
    let cases = [("SLOWLOG RESET", "OK"), line, line, ("SLOWLOG LEN", "3")];
    expect(&mut client, &cases);
    for _ in 0..2 {
        assert!(
            monitor
                .next()
                .ends_with(r#""ONCE" "a" "600000" "INCR" "n""#)
        );
    }
    let stats = client.ask("INFO commandstats");
    assert!(stats.contains("cmdstat_once:calls=2,"), "{stats}");
    assert!(stats.contains("cmdstat_incr:calls=1,"), "{stats}");
    expect(&mut client, &[("COMMAND GETKEYS ONCE a 1 INCR n", "[a]")]);
}
