//! How a cluster node drains its clients after SIGTERM.

use std::time::{Duration, Instant};

use crate::harness::{Client, Host, eventually, expect, steady_cluster};

/// So long that no test reaches its end, however slow the machine is.
const LONG_GRACE: [&str; 4] = [
    "--holdfast-shutdown-grace-ms",
    "600000",
    "--logfile",
    "server.log",
];

impl Host {
    fn await_grace(&self) {
        eventually("the node stops accepting", || {
            Client::connect(&self.path("socket")).is_none()
        });
    }
}

#[test]
fn a_client_that_checks_for_eof_before_it_sends_gets_every_reply() {
    for exiting in [0, 1] {
        let mut hosts = steady_cluster(&LONG_GRACE);
        let port = hosts[exiting].open_port("port");
        let writers = [(); 4].map(|()| {
            let mut connection = Client::connect_tcp(port);
            assert_eq!(connection.ask("PING"), "PONG");
            std::thread::spawn(move || {
                let mut count = 0;
                while connection.is_open() {
                    let reply = connection.ask("INCR count");
                    assert!(reply.parse::<u64>().is_ok(), "{reply}");
                    count += 1;
                }
                count
            })
        });
        let mut survivor = hosts[2].client();
        eventually("writes flow", || survivor.ask("EXISTS count") == "1");
        hosts[exiting].terminate();
        let counts = writers.map(|writer| writer.join().expect("no command fails"));
        hosts[exiting].await_exit();
        let acknowledged: usize = counts.iter().sum();
        assert_eq!(survivor.ask("GET count"), acknowledged.to_string());
    }
}

#[test]
fn a_client_that_pauses_is_closed_between_its_requests() {
    const PAUSE: Duration = Duration::from_millis(150);
    for exiting in [0, 1] {
        let mut hosts = steady_cluster(&LONG_GRACE);
        let mut client = Client::connect_tcp(hosts[exiting].open_port("port"));
        assert_eq!(client.ask("SET session cart"), "OK");
        hosts[exiting].terminate();
        std::thread::sleep(PAUSE);
        while client.is_open() {
            let began = Instant::now();
            assert_eq!(client.ask("GET session"), "cart");
            if !client.is_open() {
                // If this thread was held up for so long, that was a pause.
                assert!(began.elapsed() >= PAUSE / 3, "closed with the reply");
                break;
            }
            assert_eq!(client.ask("SET session cart"), "OK");
            std::thread::sleep(PAUSE);
        }
        hosts[exiting].await_exit();
    }
}

#[test]
fn an_open_transaction_may_finish() {
    for exiting in [0, 1] {
        let mut hosts = steady_cluster(&LONG_GRACE);
        let [mut client, idle] = [hosts[exiting].client(), hosts[exiting].client()];
        assert_eq!(client.ask("MULTI"), "OK");
        hosts[exiting].terminate();
        hosts[exiting].await_grace();
        assert_eq!(idle.rest(), b"");
        assert_eq!(client.ask("INCR count"), "QUEUED");
        assert_eq!(client.ask("EXEC"), "[1]");
        assert_eq!(client.rest(), b"");
        hosts[exiting].await_exit();
    }
}

/// A client of a follower that watches a key, and will be closed with the reply that ends its work.
fn watcher_in_grace(host: &Host) -> Client {
    let mut client = Client::connect_tcp(host.open_port("port"));
    assert_eq!(client.ask("WATCH count"), "OK");
    host.terminate();
    host.await_log("each with a reply");
    client
}

#[test]
fn the_unwatch_after_a_transaction_is_answered() {
    for (end, reply) in [("EXEC", "[]"), ("DISCARD", "OK")] {
        let hosts = steady_cluster(&LONG_GRACE);
        let mut client = watcher_in_grace(&hosts[1]);
        expect(
            &mut client,
            &[("MULTI", "OK"), (end, reply), ("UNWATCH", "OK")],
        );
        assert!(!client.is_open());
    }
}

#[test]
fn a_client_that_sends_no_unwatch_leaves_with_its_next_transaction() {
    let hosts = steady_cluster(&LONG_GRACE);
    let mut client = watcher_in_grace(&hosts[1]);
    expect(
        &mut client,
        &[("MULTI", "OK"), ("EXEC", "[]"), ("WATCH count", "OK")],
    );
    expect(&mut client, &[("MULTI", "OK"), ("EXEC", "[]")]);
    assert!(!client.is_open());
}

#[test]
fn a_draining_node_gives_up_leadership_and_serves_new_clients_until_a_second_signal() {
    let mut hosts = steady_cluster(&[
        "--holdfast-shutdown-drain-ms",
        "600000",
        "--holdfast-shutdown-grace-ms",
        "0",
        "--logfile",
        "server.log",
    ]);
    hosts[0].terminate();
    hosts[0].await_log("load balancers");
    let mut observer = hosts[0].client();
    let transfer = format!("RAFT TRANSFER {}", observer.info("raft_node_id"));
    eventually("it is elected", || hosts[1].client().ask(&transfer) == "OK");
    eventually("it drains again", || {
        hosts[0].log().matches("load balancers").count() == 2
    });
    for count in 1..=20 {
        let mut client = hosts[0].client();
        assert!(client.ask("ROLE").starts_with("[slave"));
        assert_eq!(client.ask("INCR count"), count.to_string());
    }
    hosts[0].terminate();
    hosts[0].await_exit();
}

#[test]
fn a_single_node_does_not_drain() {
    let mut host = Host::new("true");
    let client = host.start(&["--holdfast-shutdown-drain-ms", "600000"]);
    host.terminate();
    assert_eq!(client.rest(), b"");
    host.await_exit();
}

#[test]
fn a_subscriber_stays_until_the_other_clients_have_their_replies() {
    for exiting in [0, 1] {
        let mut hosts = steady_cluster(&LONG_GRACE);
        let [mut subscriber, mut waiter, mut idle] = [(); 3].map(|()| hosts[exiting].client());
        assert_eq!(subscriber.ask("PSUBSCRIBE news.*"), "[psubscribe news.* 1]");
        waiter.tell("BLPOP jobs 0");
        let mut observer = hosts[0].client();
        eventually("it waits", || observer.info("blocked_clients") == 1);
        assert_eq!(idle.ask("PING"), "PONG");
        hosts[exiting].terminate();
        assert_eq!(idle.rest(), b"");
        assert_eq!(subscriber.ask("PING here"), "[pong here]");
        assert_eq!(hosts[2].client().ask("RPUSH jobs one"), "1");
        assert_eq!(waiter.next(), "[jobs one]");
        assert_eq!(subscriber.rest(), b"");
        hosts[exiting].await_exit();
    }
}

#[test]
fn a_subscriber_that_sends_commands_does_not_wait_for_other_clients() {
    let hosts = steady_cluster(&LONG_GRACE);
    let [mut subscriber, mut waiter] = [(); 2].map(|()| hosts[1].client());
    waiter.tell("BLPOP jobs 0");
    let mut observer = hosts[0].client();
    eventually("it waits", || observer.info("blocked_clients") == 1);
    assert!(subscriber.ask("HELLO 3").contains("proto"));
    assert!(
        subscriber
            .ask("SUBSCRIBE news")
            .contains("subscribe news 1")
    );
    assert_eq!(subscriber.ask("INCR visits"), "1");
    hosts[1].terminate();
    assert_eq!(subscriber.rest(), b"");
    assert_eq!(observer.ask("RPUSH jobs one"), "1");
    assert_eq!(waiter.next(), "[jobs one]");
}

#[test]
fn a_blocked_client_is_served_during_the_grace_period() {
    let mut hosts = steady_cluster(&LONG_GRACE);
    let mut waiter = hosts[0].client();
    waiter.tell("BLPOP jobs 0");
    let mut observer = hosts[0].client();
    eventually("it waits", || observer.info("blocked_clients") == 1);
    hosts[0].terminate();
    hosts[0].await_grace();
    assert_eq!(hosts[2].client().ask("RPUSH jobs one"), "1");
    assert_eq!(waiter.next(), "[jobs one]");
    hosts[0].await_exit();
}

#[test]
fn no_element_is_lost_to_the_blocked_clients_of_an_exiting_node() {
    for exiting in [0, 1] {
        let mut hosts = steady_cluster(&["--holdfast-shutdown-grace-ms", "0"]);
        let mut waiters: Vec<_> = (0..200).map(|_| hosts[exiting].client()).collect();
        for waiter in &mut waiters {
            waiter.tell("BLPOP jobs 0");
        }
        let mut observer = hosts[0].client();
        eventually("they wait", || observer.info("blocked_clients") == 200);
        let mut survivor = hosts[2].client();
        hosts[exiting].terminate();
        for _ in 0..200 {
            let reply = survivor.ask("RPUSH jobs job");
            assert!(reply.parse::<usize>().is_ok(), "{reply}");
        }
        hosts[exiting].await_exit();
        let replies = waiters.into_iter().map(Client::rest);
        let served = replies.filter(|reply| reply.ends_with(b"job\r\n")).count();
        assert_eq!(survivor.ask("LLEN jobs"), (200 - served).to_string());
    }
}

#[test]
fn a_second_signal_ends_the_grace_period() {
    let mut hosts = steady_cluster(&LONG_GRACE);
    let mut client = hosts[1].client();
    assert_eq!(client.ask("MULTI"), "OK");
    hosts[1].terminate();
    hosts[1].await_grace();
    hosts[1].terminate();
    // The read would time out before the grace period ends.
    assert_eq!(client.rest(), b"");
    hosts[1].await_exit();
}
