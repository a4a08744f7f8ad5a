//! What MONITOR, ACL LOG and CLIENT LIST report about commands that fail, are refused or block.

use crate::harness::{Client, Node, eventually, expect};

/// The names of the commands that a monitor has been shown since the last call.
fn monitored(monitor: &mut Client, client: &mut Client) -> Vec<String> {
    client.ask("ECHO end");
    let name = |line: String| line.split('"').nth(1).expect("a command").to_owned();
    let names = std::iter::repeat_with(|| name(monitor.next()));
    names.take_while(|name| name != "ECHO").collect()
}

/// The `cmd=` field of the first client description in a reply.
fn last_command(reply: &str) -> &str {
    let field = reply.split(' ').find_map(|word| word.strip_prefix("cmd="));
    field.expect("a client description")
}

#[test]
fn monitor_shows_each_script_call_once_whether_or_not_it_starts() {
    let node = Node::start();
    let [mut client, mut monitor] = [node.client(), node.client()];
    let function = "redis.register_function('f', function() return redis.call('ping') end)";
    let load = format!("FUNCTION LOAD \"#!lua name=l\\n{function}\"");
    expect(&mut client, &[(&load, "l")]);
    expect(&mut monitor, &[("MONITOR", "OK")]);
    let unknown = format!("EVALSHA {} 0", "a".repeat(40));
    for (line, shown) in [
        (unknown.as_str(), &["EVALSHA"][..]),
        ("EVALSHA_RO short 0", &["EVALSHA_RO"]),
        ("EVAL syntax( 0", &["EVAL"]),
        ("EVAL return x", &["EVAL"]),
        ("EVAL return 5", &["EVAL"]),
        ("EVAL \"#!other\\nreturn\" 0", &["EVAL"]),
        ("EVAL_RO \"#!lua\\nreturn\" 0", &["EVAL_RO"]),
        ("FCALL unknown 0", &["FCALL"]),
        ("FCALL f x", &["FCALL"]),
        ("FCALL_RO f 0", &["FCALL_RO"]),
        ("FCALL f 0", &["FCALL", "ping"]),
        ("EVAL \"redis.call('ping')\" 0", &["EVAL", "ping"]),
        // A command with the wrong number of arguments is refused before it runs.
        ("EVAL return", &[]),
    ] {
        client.ask(line);
        assert_eq!(monitored(&mut monitor, &mut client), shown, "{line}");
    }
    for line in ["MULTI", "FCALL unknown 0", "FCALL f 0", "EXEC"] {
        client.ask(line);
    }
    let shown = ["MULTI", "FCALL", "FCALL", "ping", "EXEC"];
    assert_eq!(monitored(&mut monitor, &mut client), shown);
}

#[test]
fn monitor_shows_a_blocked_command_once() {
    let node = Node::start();
    let [mut blocked, mut other, mut monitor] = [node.client(), node.client(), node.client()];
    expect(&mut monitor, &[("MONITOR", "OK")]);
    blocked.tell("BLPOP list 0");
    assert!(monitor.next().contains("\"BLPOP\""));
    other.ask("RPUSH list a");
    assert_eq!(blocked.next(), "[list a]");
    assert_eq!(monitored(&mut monitor, &mut other), ["RPUSH"]);
}

#[test]
fn acl_log_names_the_command_that_was_denied() {
    let node = Node::start();
    let [mut client, mut admin] = [node.client(), node.client()];
    admin.ask("ACL SETUSER u on nopass ~ok +@all -incr -config|get");
    expect(&mut client, &[("AUTH u x", "OK")]);
    for (lines, name) in [
        (&["GET secret"][..], "get"),
        (&["INCR ok"], "incr"),
        (&["CONFIG GET port"], "config|get"),
        (&["PUBLISH channel text"], "publish"),
        (&["AUTH nobody x"], "auth"),
        (&["HELLO 2 AUTH nobody x"], "hello"),
        (&["MULTI", "GET secret", "DISCARD"], "get"),
        (&["EVAL \"redis.call('get', 'secret')\" 0"], "eval"),
    ] {
        expect(&mut admin, &[("ACL LOG RESET", "OK")]);
        expect(&mut client, &[("PING", "PONG")]);
        for line in lines {
            client.ask(line);
        }
        assert_eq!(last_command(&admin.ask("ACL LOG")), name, "{lines:?}");
    }
    expect(&mut client, &[("MULTI", "OK"), ("GET ok", "QUEUED")]);
    admin.ask("ACL SETUSER u resetkeys");
    assert!(client.ask("EXEC").starts_with("[NOPERM"));
    assert_eq!(last_command(&admin.ask("ACL LOG")), "exec");
}

#[test]
fn client_list_names_the_last_command_even_if_it_was_refused() {
    let node = Node::start_with(&["--rename-command", "KEYS", "LISTKEYS"]);
    let [mut client, mut admin] = [node.client(), node.client()];
    let list = format!("CLIENT LIST ID {}", client.ask("CLIENT ID"));
    admin.ask("ACL SETUSER u on nopass +@all");
    expect(&mut client, &[("AUTH u x", "OK")]);
    for (line, name) in [
        ("GET secret", "get"),
        ("UNKNOWN", "NULL"),
        ("SET", "set"),
        ("CONFIG UNKNOWN", "NULL"),
        ("CONFIG", "config"),
        ("CONFIG GET", "config|get"),
        ("KEYS *", "NULL"),
    ] {
        client.ask(line);
        assert_eq!(last_command(&admin.ask(&list)), name, "{line}");
    }
    client.tell("WAIT 1 0");
    eventually("it blocks", || last_command(&admin.ask(&list)) == "wait");
}

#[test]
fn acl_log_shows_the_command_of_a_failed_login_as_it_was_typed() {
    let node = Node::start();
    let mut client = node.client();
    for (login, object) in [
        ("AUTH nobody x", "AUTH"),
        ("Auth nobody x", "Auth"),
        ("hello 2 AUTH nobody x", "hello"),
    ] {
        let refused = "WRONGPASS invalid username-password pair or user is disabled.";
        assert_eq!(client.ask(login), refused, "{login}");
        let entry = client.ask("ACL LOG 1");
        assert!(
            entry.contains(&format!(
                " context toplevel object {object} username nobody "
            )),
            "{entry}"
        );
    }
}
