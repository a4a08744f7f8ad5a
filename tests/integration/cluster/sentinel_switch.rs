//! What the clients that act on Sentinel's events see of a leader change.

use std::time::Duration;

use rustix::process::Signal;

use super::sentinel::{Member, start_cluster};
use crate::harness::{Client, eventually};

/// Long enough for any step of a test. The quiet period is then 0.5 s.
const LONG_HOLD: [&str; 2] = ["--sentinel-switch-hold-ms", "10000"];
/// Without a timeout, it gives up if no follower answers its first probe in time.
const FAILOVER: &str = "FAILOVER TIMEOUT 50000";

fn subscribed(mut client: Client, command: &str) -> Client {
    assert!(client.ask(command).ends_with(" 1]"));
    client
}

fn client_of(member: &Member, library: &str) -> Client {
    let mut client = Client::connect_tcp(member.port);
    let name = format!("CLIENT SETINFO LIB-NAME {library}");
    assert_eq!(client.ask(&name), "OK");
    client
}

fn transfer_command(to: &Member) -> String {
    let id = to.node.client().ask("SENTINEL MYID");
    format!("RAFT TRANSFER {}", id.trim_start_matches('0'))
}

fn transfer_to(member: &Member) {
    let mut client = member.node.client();
    let transfer = transfer_command(member);
    eventually("it leads", || {
        client.ask(&transfer);
        member.leads()
    });
}

/// Returns what the client still receives.
fn leave(client: Client) -> String {
    client.hang_up();
    String::from_utf8(client.rest()).expect("text")
}

/// Starts a transfer with `command`, while `listen` has subscribed at the leader or a follower.
fn check_handover(options: &[&str], command: &str, listen: fn(&Member, &Member) -> Client) {
    let [follower, _other, leader] = start_cluster(&[&LONG_HOLD, options].concat());
    let mut listener = listen(&leader, &follower);
    let [
        mut admin,
        mut plain,
        mut multi,
        mut long,
        mut stays,
        mut early,
        mut late,
        mut silent,
    ] = [(); 8].map(|()| Client::connect_tcp(leader.port));
    assert_eq!(multi.ask("MULTI"), "OK");
    assert_eq!(multi.ask("INCR resent"), "QUEUED");

    admin.tell(command);
    eventually("the transfer starts", || {
        let info = stays.ask("INFO replication");
        !info.contains("no-failover") || info.contains("role:slave")
    });
    plain.tell("INCR resent");
    multi.tell("EXEC");
    for _ in 0..10 {
        long.tell(&format!("APPEND resent {}", "x".repeat(10_000)));
    }
    stays.tell("INCR stays");
    early.tell("INCR resent");
    early.hang_up();

    assert!(listener.next().contains(&format!(" {} ", leader.port)));
    late.tell("INCR resent");
    silent.tell("CLIENT REPLY OFF\r\nINCR silent");
    assert_eq!([plain, multi, long, late, silent].map(leave), [""; 5]);
    assert_eq!(early.rest(), b"");
    assert_eq!(stays.next(), "1");
    let counts = follower.node.client().ask("MGET resent silent");
    assert_eq!(counts, "[nil 1]");
}

#[test]
fn a_transfer_drops_only_the_writes_of_clients_that_leave_for_the_new_leader() {
    check_handover(&[], FAILOVER, |leader, _| {
        subscribed(leader.sentinel(), "SUBSCRIBE +switch-master")
    });
}

#[test]
fn a_shutdown_waits_for_the_listeners_of_another_node() {
    check_handover(&[], "SHUTDOWN NOSAVE", |_, follower| {
        subscribed(follower.sentinel(), "SUBSCRIBE +switch-master")
    });
}

#[test]
fn a_pattern_on_a_data_port_hears_of_a_transfer_with_io_threads() {
    check_handover(&["--io-threads", "2"], FAILOVER, |_, follower| {
        subscribed(follower.node.client(), "PSUBSCRIBE [+]switch-master")
    });
}

#[test]
fn a_client_that_connects_after_the_election_may_send_and_close() {
    let [follower, _other, leader] = start_cluster(&LONG_HOLD);
    let _listener = subscribed(follower.sentinel(), "SUBSCRIBE +switch-master");
    let mut admin = leader.node.client();
    let transfer = transfer_command(&follower);
    eventually("it hands over", || admin.ask(&transfer) == "OK");
    // That is the quiet period.
    std::thread::sleep(Duration::from_millis(500));
    let mut newcomer = Client::connect_tcp(leader.port);
    // It forwards this, so it knows of the new leader.
    assert_eq!(newcomer.ask("GET n"), "nil");
    newcomer.tell("INCR n");
    assert_eq!(leave(newcomer), ":1\r\n");
}

#[test]
fn a_resumed_leader_holds_the_writes_of_clients_that_hear_the_news_from_it() {
    let [one, two, leader] = start_cluster(&LONG_HOLD);
    let mut listener = subscribed(leader.sentinel(), "SUBSCRIBE +switch-master");
    let mut writer = client_of(&leader, "any");
    leader.node.signal(Signal::STOP);
    eventually("another node leads", || one.leads() || two.leads());
    writer.tell("INCR resent");
    leader.node.signal(Signal::CONT);
    assert!(listener.next().contains(&format!(" {} ", leader.port)));
    // It forwards again, so it would have forwarded the write.
    assert_eq!(leader.node.client().ask("GET resent"), "nil");
    assert_eq!(leave(writer), "");
    assert_eq!(one.node.client().ask("GET resent"), "nil");
}

#[test]
fn without_a_listener_no_write_is_dropped() {
    let [follower, _other, leader] = start_cluster(&LONG_HOLD);
    let _only_connected = follower.sentinel();
    let mut application = subscribed(follower.node.client(), "PSUBSCRIBE *");
    let mut writer = client_of(&leader, "go-redis");
    transfer_to(&follower);
    // The old leader forwards this, so it knows of the new one.
    assert_eq!(writer.ask("GET n"), "nil");
    writer.tell("INCR n");
    assert_eq!(leave(writer), ":1\r\n");
    assert_eq!(application.ask("PING x"), "[pong x]");
}

#[test]
fn a_promoted_node_makes_stackexchange_redis_ask_for_its_role() {
    let [follower, _other, _leader] = start_cluster(&[]);
    let mut listener = subscribed(
        follower.node.client(),
        "SUBSCRIBE __Booksleeve_MasterChanged",
    );
    let mut prefixed = subscribed(
        follower.node.client(),
        "SUBSCRIBE app:__Booksleeve_MasterChanged",
    );
    let [misinformed, mut other] = ["SE.Redis", "ioredis"].map(|library| {
        let mut client = client_of(&follower, library);
        assert!(client.ask("INFO replication").contains("role:slave"));
        client
    });
    transfer_to(&follower);
    assert_eq!(listener.next(), "[message __Booksleeve_MasterChanged *]");
    assert_eq!(
        prefixed.next(),
        "[message app:__Booksleeve_MasterChanged *]"
    );
    assert_eq!(misinformed.rest(), b"");
    assert_eq!(other.ask("PING"), "PONG");
}

#[test]
fn the_sentinel_port_accepts_client_tracking() {
    let [member, _other, _leader] = start_cluster(&[]);
    let mut client = member.sentinel();
    assert_eq!(client.ask("CLIENT TRACKING ON OPTIN"), "OK");
    assert_eq!(client.ask("CLIENT TRACKING OFF"), "OK");
    assert_eq!(client.ask("CLIENT TRACKING MAYBE"), "ERR syntax error");
}
