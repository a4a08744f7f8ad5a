//! COMMANDLOG, HOTKEYS and the metrics of CLUSTER SLOT-STATS.

use crate::harness::{Client, Host, Node, eventually, expect};

/// The size and the arguments of each entry, oldest first.
fn entries(client: &mut Client, kind: &str) -> Vec<String> {
    let log = client.ask(&format!("COMMANDLOG GET -1 {kind}"));
    let parts: Vec<_> = log.split('[').skip(2).collect();
    let entries = parts.chunks(2).rev().map(|entry| {
        let size = entry[0].split_whitespace().last().expect("a size");
        format!("{size} {}", entry[1].split(']').next().expect("arguments"))
    });
    entries.collect()
}

const LIMITS: [&str; 8] = [
    "--commandlog-request-larger-than",
    "128",
    "--commandlog-reply-larger-than",
    "108",
    "--slowlog-entry-max-string-len",
    "4",
    "--slowlog-entry-max-argc",
    "3",
];

fn check_large_logs(client: &mut Client) {
    let (short, long) = ("x".repeat(99), "x".repeat(100));
    let set = format!("SET k {long}");
    for kind in ["large-request", "large-reply"] {
        expect(client, &[(&format!("COMMANDLOG RESET {kind}"), "OK")]);
    }
    expect(
        client,
        &[
            (&format!("SET k {short}"), "OK"),
            ("GET k", &short),
            (&set, "OK"),
            ("GET k", &long),
            ("MULTI", "OK"),
            (&format!("{set} XX"), "QUEUED"),
            ("MGET k", "QUEUED"),
            ("EXEC", &format!("[OK [{long}]]")),
            ("EVAL \"return #redis.call('GET', 'k')\" 0", "100"),
            ("COMMANDLOG LEN large-request", "2"),
        ],
    );
    assert_eq!(entries(client, "large-reply"), ["108 GET k", "112 MGET k"]);
    assert_eq!(
        entries(client, "large-request"),
        [
            "128 SET k xxxx... (96 more bytes)",
            "136 SET k ... (2 more arguments)"
        ]
    );
}

#[test]
fn large_requests_and_replies_are_logged() {
    let node = Node::start_with(&LIMITS);
    let mut client = node.client();
    check_large_logs(&mut client);
    expect(
        &mut client,
        &[
            ("CONFIG SET commandlog-large-request-max-len 1", "OK"),
            ("COMMANDLOG LEN large-request", "1"),
            (
                "COMMANDLOG LEN other",
                "ERR type should be one of the following: slow, large-request, large-reply",
            ),
            (
                "COMMANDLOG GET -2 slow",
                "ERR count should be greater than or equal to -1",
            ),
        ],
    );
}

#[test]
fn the_slow_log_is_one_of_the_command_logs() {
    let node = Node::start_with(&["--commandlog-execution-slower-than", "-1"]);
    let mut client = node.client();
    expect(
        &mut client,
        &[
            ("CONFIG SET slowlog-log-slower-than 0", "OK"),
            ("CONFIG SET slowlog-log-slower-than -1", "OK"),
            ("COMMANDLOG LEN slow", "1"),
        ],
    );
    assert_eq!(
        client.ask("COMMANDLOG GET 5 slow"),
        client.ask("SLOWLOG GET")
    );
    expect(
        &mut client,
        &[("COMMANDLOG RESET slow", "OK"), ("SLOWLOG LEN", "0")],
    );
    assert_eq!(client.info("slowlog_commands_count"), 1);
    expect(&mut client, &[("CONFIG RESETSTAT", "OK")]);
    assert_eq!(client.info("slowlog_commands_count"), 0);
}

#[test]
fn a_follower_logs_its_clients_and_asks_the_leader_for_hot_keys() {
    let hosts = Host::cluster(
        "true",
        &[&LIMITS[..], &["--holdfast-leader-wait-ms", "50000"]].concat(),
    );
    eventually("it serves", || hosts[1].client().ask("DEL k") == "0");
    let mut client = hosts[1].client();
    check_large_logs(&mut client);
    // An election may separate the collection from the command.
    eventually("the key is found", || {
        for line in ["HOTKEYS STOP", "HOTKEYS START METRICS 1 NET", "SET a 1"] {
            client.ask(line);
        }
        client.ask("HOTKEYS GET").ends_with("by-net-bytes [a 32]]]")
    });
}

#[test]
fn hot_keys_are_ranked_until_tracking_stops() {
    let node = Node::start();
    let mut client = node.client();
    expect(
        &mut client,
        &[
            ("HOTKEYS GET", "nil"),
            ("HOTKEYS STOP", "nil"),
            ("HOTKEYS START METRICS 2 CPU NET COUNT 3", "OK"),
            (
                "HOTKEYS START METRICS 1 CPU",
                "ERR hotkey tracking session already in progress",
            ),
            (
                "HOTKEYS RESET",
                "ERR hotkey tracking session in progress, stop tracking first",
            ),
            ("SET a 1", "OK"),
            ("MSET b 1 c 2", "OK"),
            ("ONCE record 1000 GET d", "nil"),
            ("PING", "PONG"),
            ("HOTKEYS STOP", "OK"),
            ("GET b", "1"),
        ],
    );
    let reply = client.ask("HOTKEYS GET");
    assert!(
        reply.starts_with("[[tracking-active 0 sample-ratio 1 selected-slots [[0 16383]] "),
        "{reply}"
    );
    assert!(
        reply.contains(" net-bytes-all-commands-all-slots 136 "),
        "{reply}"
    );
    assert!(
        reply.contains(" total-net-bytes 135 by-cpu-time-us ["),
        "{reply}"
    );
    assert!(
        reply.ends_with(" by-net-bytes [d 57 a 32 b 23]]]"),
        "{reply}"
    );
    expect(
        &mut client,
        &[
            ("HOTKEYS RESET", "OK"),
            ("HOTKEYS GET", "nil"),
            ("HOTKEYS START METRICS 1 CPU DURATION 1", "OK"),
        ],
    );
    eventually("it stops", || client.info("hotkeys-tracking-active") == 0);
    let reply = client.ask("HOTKEYS GET");
    assert!(reply.contains(" collection-duration-ms 1000 "), "{reply}");
}

#[test]
fn bad_options_start_no_tracking() {
    let node = Node::start();
    let mut client = node.client();
    for (options, error) in [
        ("COUNT 1", "METRICS parameter is required"),
        (
            "METRICS 3 CPU NET CPU",
            "METRICS count must be > 0 and <= 2",
        ),
        (
            "METRICS 2 CPU",
            "METRICS count does not match number of metric types provided",
        ),
        ("METRICS 2 NET net", "METRICS NET defined more than once!"),
        (
            "METRICS 1 DISK",
            "METRICS no valid metrics passed. Supported: CPU|NET",
        ),
        ("METRICS 1 CPU COUNT 65", "COUNT must be between 1 and 64"),
        ("METRICS 1 CPU COUNT", "syntax error"),
        (
            "METRICS 1 CPU DURATION 0",
            "DURATION must be between 1 and 1000000",
        ),
        ("METRICS 1 CPU SAMPLE 0", "SAMPLE ratio must be positive"),
        (
            "METRICS 1 CPU SLOTS 1 1",
            "SLOTS parameter cannot be used in non-cluster mode",
        ),
    ] {
        assert_eq!(
            client.ask(&format!("HOTKEYS START {options}")),
            format!("ERR {error}")
        );
    }
    expect(&mut client, &[("HOTKEYS GET", "nil")]);
}

#[test]
fn slots_have_their_own_load_in_cluster_mode() {
    let node = Node::start_with(&[
        "--cluster-enabled",
        "yes",
        "--cluster-slot-stats-enabled",
        "net",
    ]);
    let mut client = node.client();
    let busiest = "CLUSTER SLOT-STATS ORDERBY network-bytes-in LIMIT 1";
    expect(
        &mut client,
        &[
            (
                "HOTKEYS START METRICS 1 NET SLOTS 2 1 1",
                "ERR duplicate slot number",
            ),
            ("HOTKEYS START METRICS 1 NET SLOTS 3 3300 2 1", "OK"),
            ("SET a 1", "OK"),
            ("GET a", "1"),
            ("GET b", "nil"),
            (
                busiest,
                "[[15495 [key-count 1 network-bytes-in 47 network-bytes-out 12]]]",
            ),
            ("CONFIG RESETSTAT", "OK"),
            (
                busiest,
                "[[0 [key-count 0 network-bytes-in 0 network-bytes-out 0]]]",
            ),
            ("CONFIG SET cluster-slot-stats-enabled yes", "OK"),
            ("GET a", "1"),
        ],
    );
    let reply = client.ask("CLUSTER SLOT-STATS ORDERBY cpu-usec LIMIT 1");
    assert!(
        reply.starts_with("[[15495 [key-count 1 cpu-usec "),
        "{reply}"
    );
    let reply = client.ask("HOTKEYS GET");
    for part in [
        " selected-slots [[1 2] [3300]] ",
        " net-bytes-all-commands-selected-slots 25 net-bytes-all-commands-all-slots 111 ",
        " by-net-bytes [b 25]]]",
    ] {
        assert!(reply.contains(part), "{part}: {reply}");
    }
}
