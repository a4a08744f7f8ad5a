//! Functions, libraries and scripts in large numbers and under limits.

use super::eval;
use crate::harness::{Client, Host, Node};

fn start() -> Node {
    Node::start_with(&["--holdfast-function-load-timeout", "60000"])
}

fn load(client: &mut Client, name: &str, body: &str) -> String {
    let code = format!("#!lua name={name}\n{body}");
    client.ask(&format!("FUNCTION LOAD REPLACE {code:?}"))
}

#[test]
fn a_hundred_thousand_functions_load_and_survive_a_restart() {
    let mut node = start();
    let mut client = node.client();
    let many =
        "for i = 1, 100000 do redis.register_function('f' .. i, function() return i end) end";
    for _ in 0..2 {
        assert_eq!(load(&mut client, "many", many), "many");
    }
    assert_eq!(client.ask("FCALL f100000 0"), "100000");
    node.terminate();
    node.start_again();
    let mut client = node.client();
    assert_eq!(client.info("number_of_functions"), 100_000);
    assert_eq!(client.info("number_of_libraries"), 1);
    assert!(client.info("used_memory_vm_functions") > 1_000_000);
    assert_eq!(client.ask("FCALL F77 0"), "77");
    assert_eq!(client.ask("FUNCTION DELETE many"), "OK");
    assert_eq!(client.info("number_of_functions"), 0);
    assert_eq!(client.ask("FCALL f77 0"), "ERR Function not found");
}

#[test]
fn ten_thousand_scripts_and_libraries_stay_callable() {
    const COUNT: usize = 10_000;
    let node = start();
    let mut client = node.client();
    let mut shas = Vec::new();
    for first in (0..COUNT).step_by(100) {
        for i in first..first + 100 {
            let code = format!(
                "#!lua name=l{i}\nredis.register_function('f{i}', function() return {i} end)"
            );
            client.tell(&format!(
                "SCRIPT LOAD \"return {i}\"\r\nFUNCTION LOAD {code:?}"
            ));
        }
        for i in first..first + 100 {
            shas.push(client.next());
            assert_eq!(client.next(), format!("l{i}"));
        }
    }
    for i in [0, 8_000, COUNT - 1] {
        assert_eq!(client.ask(&format!("EVALSHA {} 0", shas[i])), i.to_string());
        assert_eq!(client.ask(&format!("FCALL f{i} 0")), i.to_string());
    }
    assert_eq!(client.info("number_of_cached_scripts"), COUNT);
    assert_eq!(client.info("number_of_functions"), COUNT);
}

#[test]
fn function_metadata_is_limited_and_a_failed_load_changes_nothing() {
    let node = start();
    let mut client = node.client();
    assert_eq!(
        client.ask("CONFIG SET holdfast-script-memory-max 16mb"),
        "OK"
    );
    let flags = "local flags = {} for i = 1, 20000 do flags[i] = 'no-writes' end \
        redis.register_function{function_name = 'f', callback = function() return 1 end, flags = flags}";
    assert_eq!(load(&mut client, "l", flags), "l");
    let described = "local text = ('x'):rep(2^20) for i = 1, 8000 do \
        redis.register_function{function_name = 'g' .. i, callback = function() end, description = text} end";
    let reply = load(&mut client, "l", described);
    assert!(reply.contains("holdfast-script-memory-max"), "{reply}");
    let twice =
        "for i = 1, 2 do redis.register_function(i == 1 and 'g' or 'G', function() end) end";
    let reply = load(&mut client, "l", twice);
    assert!(reply.contains("already exists in the library"), "{reply}");
    assert_eq!(client.ask("FCALL_RO f 0"), "1");
    assert_eq!(client.info("number_of_functions"), 1);
}

#[test]
fn a_library_that_never_ends_times_out() {
    let node = Node::start_with(&["--holdfast-function-load-timeout", "1"]);
    let mut client = node.client();
    let reply = load(&mut client, "l", "while true do end");
    assert!(reply.contains("FUNCTION LOAD timeout"), "{reply}");
    assert_eq!(eval(&mut client, "return 1"), "1");
}

#[test]
fn a_library_that_exceeds_a_lowered_limit_returns_when_it_is_raised() {
    let mut host = Host::new("true");
    let mut client = host.start(&["--holdfast-function-load-timeout", "60000"]);
    let large = "local t = {} for i = 1, 50000 do t[i] = 'v' .. i end \
        redis.register_function('count', function() return #t end)";
    assert_eq!(load(&mut client, "rates", large), "rates");
    host.kill();
    let mut client = host.start(&["--holdfast-script-memory-max", "1mb"]);
    let same_name = "redis.register_function('count', function() end)";
    for reply in [
        client.ask("FCALL count 0"),
        load(&mut client, "other", same_name),
    ] {
        assert!(reply.contains("'rates' failed to load"), "{reply}");
    }
    assert_eq!(
        client.ask("FUNCTION LIST"),
        "[[library_name rates engine LUA functions []]]"
    );
    assert_eq!(
        client.ask("CONFIG SET holdfast-script-memory-max 64mb"),
        "OK"
    );
    assert_eq!(client.ask("FCALL count 0"), "50000");
    assert_eq!(client.ask("FCALL absent 0"), "ERR Function not found");
}

#[test]
fn flags_are_listed_once_and_in_a_fixed_order() {
    let node = start();
    let mut client = node.client();
    let body = "redis.register_function{function_name = 'f', callback = function() end, \
        flags = {'allow-stale', 'no-writes', 'allow-stale'}}";
    assert_eq!(load(&mut client, "l", body), "l");
    assert!(
        client
            .ask("FUNCTION LIST")
            .contains("flags [no-writes allow-stale]")
    );
}
