//! READONLY LINEARIZABLE on keys with a TTL: what a follower answers, and what only the leader may.

use crate::harness::{Client, Host, eventually, expect, hand_over, steady_cluster};

/// A cluster with a session and a hash field that outlive the test. Only reads expire keys there.
fn start() -> [Host; 3] {
    let hosts = steady_cluster(&["--enable-debug-command", "yes"]);
    for host in &hosts {
        expect(&mut host.client(), &[("DEBUG SET-ACTIVE-EXPIRE 0", "OK")]);
    }
    let writes = [
        ("SET session alice EX 9000", "OK"),
        ("HSETEX tokens EX 9000 FIELDS 1 web a", "1"),
    ];
    expect(&mut hosts[0].client(), &writes);
    hosts
}

/// A client of `follower`, once that answers session reads itself.
fn reader(leader: &Host, follower: &Host) -> Client {
    let mut client = follower.client();
    expect(&mut client, &[("READONLY LINEARIZABLE", "OK")]);
    eventually("it reads here", || {
        !is_forwarded(leader, &mut client, "GET session")
    });
    client
}

fn is_forwarded(leader: &Host, reader: &mut Client, line: &str) -> bool {
    let mut admin = leader.client();
    expect(&mut admin, &[("CONFIG RESETSTAT", "OK")]);
    reader.ask(line);
    let name = line.split(' ').next().expect("a command").to_lowercase();
    admin
        .ask("INFO commandstats")
        .contains(&format!("cmdstat_{name}"))
}

fn ttl_ms(client: &mut Client, line: &str) -> i64 {
    let reply = client.ask(line);
    reply.trim_matches(['[', ']']).parse().expect("a number")
}

/// Lets the leader's clock pass a TTL of 1 ms, without a write.
fn let_time_pass(leader: &mut Client) {
    let before_ms = ttl_ms(leader, "PTTL session");
    eventually("time passes", || {
        ttl_ms(leader, "PTTL session") < before_ms - 1
    });
}

#[test]
fn a_follower_answers_live_keys_at_the_leaders_time() {
    let [leader, follower, _other] = start();
    let (mut admin, mut reader) = (leader.client(), reader(&leader, &follower));
    for line in ["PTTL session", "HPTTL tokens FIELDS 1 web"] {
        let_time_pass(&mut admin);
        let before_ms = ttl_ms(&mut admin, line);
        let read_ms = ttl_ms(&mut reader, line);
        let range = ttl_ms(&mut admin, line)..=before_ms;
        assert!(range.contains(&read_ms), "{line}: {read_ms} in {range:?}");
    }
    for line in ["MGET session absent", "HGETALL tokens", "PTTL session"] {
        // A leader declines while it waits for its lease.
        eventually(line, || !is_forwarded(&leader, &mut reader, line));
    }
    for line in [
        "KEYS *",
        "SORT_RO absent BY *",
        "TS.GET absent LATEST",
        "TS.INFO absent",
        "FT.SEARCH absent *",
        "OBJECT IDLETIME session",
        "TOUCH session",
        "EVAL_RO return 1 session",
    ] {
        assert!(is_forwarded(&leader, &mut reader, line), "{line}");
    }
    let evict = "CONFIG SET maxmemory 1gb maxmemory-policy volatile-lru";
    expect(&mut admin, &[(evict, "OK")]);
    assert!(is_forwarded(&leader, &mut reader, "GET session"));
}

#[test]
fn an_expiry_that_a_follower_reports_is_in_the_log() {
    let [leader, follower, other] = start();
    let (mut admin, mut reader) = (leader.client(), reader(&leader, &follower));
    expect(&mut admin, &[("SET short bob PX 1", "OK")]);
    let_time_pass(&mut admin);
    expect(&mut reader, &[("MGET session short", "[alice nil]")]);
    assert_eq!(admin.info("expired_keys"), 1);
    expect(&mut admin, &[("HSETEX tokens PX 1 FIELDS 1 app b", "1")]);
    let_time_pass(&mut admin);
    expect(&mut reader, &[("HGETALL tokens", "[web a]")]);
    assert_eq!(admin.info("expired_subkeys"), 1);

    // A paused leader only hides the key, and so does its follower.
    expect(
        &mut admin,
        &[
            ("SET hidden eve PX 1", "OK"),
            ("CLIENT PAUSE 900000 WRITE", "OK"),
        ],
    );
    let_time_pass(&mut admin);
    expect(&mut reader, &[("GET hidden", "nil")]);
    expect(&mut admin, &[("DBSIZE", "3"), ("CLIENT UNPAUSE", "OK")]);
    for next in [&other, &follower, &leader] {
        hand_over(next);
        expect(
            &mut reader,
            &[
                ("MGET session short hidden", "[alice nil nil]"),
                ("HLEN tokens", "1"),
            ],
        );
    }
}

#[test]
fn a_pipeline_sees_earlier_writes_and_its_own() {
    let [leader, follower, _other] = start();
    let (mut admin, mut reader) = (leader.client(), reader(&leader, &follower));
    for number in (0..40).step_by(2) {
        expect(&mut admin, &[(&format!("SET n {number} EX 9000"), "OK")]);
        reader.tell("GET n\r\nGET n\r\nINCR n\r\nGET n\r\nGET absent\r\nGET n");
        let (old, new) = (number.to_string(), (number + 1).to_string());
        let replies: [String; 6] = std::array::from_fn(|_| reader.next());
        assert_eq!(replies, [&old, &old, &new, &new, "nil", &new]);
    }
}
