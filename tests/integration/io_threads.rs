//! Connections that I/O threads serve. `HOLDFAST_IO_THREADS=4` runs all other tests that way too.

mod disconnects;
mod tls;

use std::fs;

use crate::harness::{Client, Host, Node, eventually, expect, free_ports};

const THREADS: [&str; 2] = ["--io-threads", "4"];

fn start(options: &[&str]) -> Node {
    Node::start_with(&[&THREADS, options].concat())
}

/// A command as an array, without the last line end, which [`Client::tell`] adds.
fn array(arguments: &[&str]) -> String {
    let bulk = |argument: &&str| format!("\r\n${}\r\n{argument}", argument.len());
    let bulks: String = arguments.iter().map(bulk).collect();
    format!("*{}{bulks}", arguments.len())
}

/// Text in which every position is different, and which looks like commands.
fn text(bytes: usize) -> String {
    let mut text = String::new();
    while text.len() < bytes {
        text += &format!("{}\r\n*1\r\n$8\r\nFLUSHALL\r\n", text.len());
    }
    text.truncate(bytes);
    text
}

/// A number in a line of CLIENT LIST.
fn field(line: &str, name: &str) -> usize {
    let mut fields = line.split_whitespace().filter_map(|it| it.split_once('='));
    let (_, value) = fields.find(|field| field.0 == name).expect(line);
    value.parse().expect("a number")
}

fn thread_names(client: &mut Client) -> Vec<String> {
    let tasks = fs::read_dir(format!("/proc/{}/task", client.info("process_id")));
    let tasks = tasks.expect("the process runs").flatten();
    let names = tasks.filter_map(|task| fs::read_to_string(task.path().join("comm")).ok());
    names.map(|name| name.trim_end().to_owned()).collect()
}

#[test]
fn threads_are_named_and_the_process_keeps_its_name() {
    let node = start(&["--io-threads-do-reads", "yes"]);
    let mut client = node.client();
    eventually("all threads have their names", || {
        let names = thread_names(&mut client);
        let exists = |name: &&str| names.iter().any(|it| it == name);
        ["core", "io-1", "io-2", "io-3"].iter().all(exists) && !exists(&"io-4")
    });
    let name = fs::read_to_string(format!("/proc/{}/comm", client.info("process_id")));
    assert_eq!(name.expect("the process runs"), "holdfast\n");
}

#[test]
fn clients_are_spread_over_the_threads_and_counted() {
    let node = start(&[]);
    let mut first = node.client();
    eventually("it is alone", || first.info("connected_clients") == 1);
    let mut clients = [first, node.client(), node.client()];
    let thread_of = |client: &mut Client| field(&client.ask("CLIENT INFO"), "io-thread");
    let mut numbers = clients.each_mut().map(thread_of);
    numbers.sort_unstable();
    assert_eq!(numbers, [1, 2, 3]);
    let [client, ..] = &mut clients;
    assert_eq!(client.info("io_threads_active"), 1);
    let threads = client.ask("INFO threads");
    assert!(threads.contains("io_thread_0:clients=0,reads=0,writes=0\r\nio_thread_1:clients=1,"));
    assert!(threads.contains("io_thread_3:clients=1,"), "{threads}");
    for _ in 0..100 {
        client.ask("PING");
    }
    let counters = ["io_threaded_reads", "io_threaded_writes", "total_reads"];
    let counters = counters.map(|name| format!("{name}_processed"));
    assert!(counters.iter().all(|name| client.info(name) >= 100));
    client.ask("CONFIG RESETSTAT");
    assert!(counters.iter().all(|name| client.info(name) < 100));
}

#[test]
fn one_thread_means_no_io_threads() {
    let node = Node::start_with(&["--io-threads", "1"]);
    let mut client = node.client();
    assert_eq!(field(&client.ask("CLIENT INFO"), "io-thread"), 0);
    assert_eq!(client.info("io_threads_active"), 0);
    assert_eq!(client.info("io_threaded_reads_processed"), 0);
    assert!(!client.ask("INFO threads").contains("io_thread_1"));
    assert!(!thread_names(&mut client).iter().any(|it| it == "io-1"));
}

#[test]
fn each_thread_has_descriptors_of_its_own() {
    let mut host = Host::new("ulimit -n 100");
    let mut client = host.start(&THREADS);
    expect(&mut client, &[("CONFIG GET maxclients", "[maxclients 24]")]);
}

#[test]
fn replies_keep_their_order_in_pipelines_of_all_sizes() {
    let node = start(&[]);
    std::thread::scope(|scope| {
        for key in ["a", "b", "c", "d"] {
            let mut client = node.client();
            scope.spawn(move || {
                let sizes = [0, 1, 999, 1000, 16_384, 40_000, 70_000, 3, 1_500_000, 5];
                let values = sizes.map(text);
                let round = |value: &String| {
                    let (set, get) = (array(&["SET", key, value]), array(&["GET", key]));
                    format!("{set}\r\nINCR count:{key}\r\n*0\r\n{get}")
                };
                client.tell(&values.each_ref().map(round).join("\r\n"));
                for (count, value) in (1..).zip(&values) {
                    assert_eq!([client.next(), client.next()], ["OK", &count.to_string()]);
                    assert!(client.next() == *value, "{} bytes", value.len());
                }
            });
        }
    });
}

#[test]
fn reading_resumes_once_held_replies_have_left() {
    let node = start(&[]);
    let mut client = node.client();
    let value = text(50_000);
    assert_eq!(client.ask(&array(&["SET", "key", &value])), "OK");
    // Twenty of these writes fill the 1 MiB of held replies.
    client.flood("GETEX key EX 9000", 200, &value);
    client.flood(&array(&["GETSET", "key", &value]), 200, &value);
}

#[test]
fn a_large_value_is_not_buffered_twice() {
    const VALUE_BYTES: usize = 30_000_000;
    let node = start(&[]);
    let [mut client, mut sender] = [node.client(), node.client()];
    let list = format!("CLIENT LIST ID {}", sender.ask("CLIENT ID"));
    let before = client.info("used_memory");
    let sent = "x".repeat(VALUE_BYTES - 3);
    let sent = format!("*2\r\n$6\r\nEXISTS\r\n${VALUE_BYTES}\r\n{sent}");
    sender.tell(&sent);
    eventually("it has arrived", || {
        field(&client.ask(&list), "qbuf") == sent.len() + 2
    });
    let counted = field(&client.ask(&list), "tot-mem");
    let used = client.info("used_memory").saturating_sub(before);
    assert!(used < counted + VALUE_BYTES / 2, "{used} {counted}");
    assert_eq!(sender.ask("x"), "0");
    eventually("the buffer is freed", || {
        client.info("used_memory") < before + VALUE_BYTES / 2
    });
}

#[test]
fn subscribers_get_every_message_in_order() {
    let node = start(&[]);
    let mut subscribers = [node.client(), node.client(), node.client()];
    for subscriber in &mut subscribers {
        expect(subscriber, &[("SUBSCRIBE news", "[subscribe news 1]")]);
    }
    let messages: Vec<_> = (0..300).map(|number| text(number * 50)).collect();
    let mut publisher = node.client();
    for message in &messages {
        assert_eq!(publisher.ask(&array(&["PUBLISH", "news", message])), "3");
    }
    for subscriber in &mut subscribers {
        for message in &messages {
            assert!(subscriber.next() == format!("[message news {message}]"));
        }
    }
}

#[test]
fn a_replica_gets_the_snapshot_and_the_writes_after_it() {
    let [port] = free_ports().map(|port| port.to_string());
    let primary = start(&["--bind", "127.0.0.1", "--port", &port]);
    let mut writer = primary.client();
    let value = text(2_000_000);
    assert_eq!(writer.ask(&array(&["SET", "large", &value])), "OK");
    let replica = start(&["--replicaof", "127.0.0.1", &port]);
    let mut reader = replica.client();
    eventually("the snapshot arrives", || reader.ask("GET large") == value);
    expect(&mut writer, &[("SET later 1", "OK")]);
    eventually("the write arrives", || reader.ask("GET later") == "1");
}

#[test]
fn a_follower_forwards_for_its_threads() {
    let hosts = Host::cluster("true", &THREADS);
    let [mut client, mut waiter] = [hosts[1].client(), hosts[2].client()];
    let value = text(1_000_000);
    eventually("it is stored", || {
        client.ask(&array(&["SET", "large", &value])) == "OK"
    });
    eventually("it is read", || waiter.ask("GET large") == value);
    assert_ne!(field(&client.ask("CLIENT INFO"), "io-thread"), 0);
}
