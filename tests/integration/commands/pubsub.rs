//! Shard channels, PUBSUB and keyspace notifications.

use crate::harness::{Node, eventually, expect, expect_silence};

#[test]
fn spublish_reaches_the_subscribers_of_its_shard_channel() {
    let node = Node::start();
    let [mut one, mut two, mut other] = [node.client(), node.client(), node.client()];
    assert_eq!(one.ask("SSUBSCRIBE a b a"), "[ssubscribe a 1]");
    assert_eq!(one.next(), "[ssubscribe b 2]");
    assert_eq!(one.next(), "[ssubscribe a 2]");
    expect(&mut two, &[("SSUBSCRIBE b", "[ssubscribe b 1]")]);
    expect(
        &mut other,
        &[
            ("PUBSUB SHARDNUMSUB a b c", "[a 1 b 2 c 0]"),
            ("PUBSUB SHARDNUMSUB", "[]"),
            ("PUBSUB SHARDCHANNELS [a]", "[a]"),
            ("PUBSUB SHARDCHANNELS c*", "[]"),
            ("SPUBLISH a first", "1"),
            ("SPUBLISH b second", "2"),
            ("SPUBLISH c third", "0"),
        ],
    );
    let mut channels = other.ask("PUBSUB SHARDCHANNELS");
    if channels == "[b a]" {
        // The order is unspecified.
        channels = "[a b]".into();
    }
    assert_eq!(channels, "[a b]");
    assert_eq!(one.next(), "[smessage a first]");
    assert_eq!(one.next(), "[smessage b second]");
    assert_eq!(two.next(), "[smessage b second]");
    expect_silence(&mut one);
    expect_silence(&mut two);
}

#[test]
fn sunsubscribe_leaves_the_named_shard_channels_or_all() {
    let node = Node::start();
    let [mut one, mut other] = [node.client(), node.client()];
    expect(
        &mut one,
        &[
            ("SUNSUBSCRIBE", "[sunsubscribe nil 0]"),
            ("SUNSUBSCRIBE a", "[sunsubscribe a 0]"),
            ("SSUBSCRIBE a", "[ssubscribe a 1]"),
            ("SSUBSCRIBE b", "[ssubscribe b 2]"),
            ("SSUBSCRIBE c", "[ssubscribe c 3]"),
            ("SUNSUBSCRIBE b", "[sunsubscribe b 2]"),
            ("SUNSUBSCRIBE b", "[sunsubscribe b 2]"),
        ],
    );
    expect(&mut other, &[("SPUBLISH b x", "0"), ("SPUBLISH c x", "1")]);
    assert_eq!(one.next(), "[smessage c x]");
    let mut left = [one.ask("SUNSUBSCRIBE"), one.next()];
    left.sort_unstable();
    assert!(left[0].starts_with("[sunsubscribe a "), "{left:?}");
    assert!(left[1].starts_with("[sunsubscribe c "), "{left:?}");
    // Without subscriptions, the client leaves subscriber mode.
    expect(&mut one, &[("GET a", "nil")]);
    expect(&mut other, &[("PUBSUB SHARDCHANNELS", "[]")]);
}

#[test]
fn a_shard_channel_is_not_the_channel_of_the_same_name() {
    let node = Node::start();
    let [mut one, mut other] = [node.client(), node.client()];
    expect(
        &mut one,
        &[
            ("SUBSCRIBE a", "[subscribe a 1]"),
            ("PSUBSCRIBE *", "[psubscribe * 2]"),
            ("SSUBSCRIBE a", "[ssubscribe a 1]"),
        ],
    );
    expect(
        &mut other,
        &[
            ("PUBSUB NUMSUB a", "[a 1]"),
            ("PUBSUB SHARDNUMSUB a", "[a 1]"),
            ("SPUBLISH a shard", "1"),
            ("PUBLISH a plain", "2"),
        ],
    );
    assert_eq!(one.next(), "[smessage a shard]");
    assert_eq!(one.next(), "[message a plain]");
    assert_eq!(one.next(), "[pmessage * a plain]");
    expect(&mut one, &[("UNSUBSCRIBE a", "[unsubscribe a 1]")]);
    expect(
        &mut other,
        &[("PUBLISH a plain", "1"), ("SPUBLISH a shard", "1")],
    );
    assert_eq!(one.next(), "[pmessage * a plain]");
    assert_eq!(one.next(), "[smessage a shard]");
}

#[test]
fn subscriptions_end_with_a_reset_and_with_the_connection() {
    let node = Node::start();
    let [mut one, mut two, mut other] = [node.client(), node.client(), node.client()];
    for client in [&mut one, &mut two] {
        expect(client, &[("SSUBSCRIBE a", "[ssubscribe a 1]")]);
    }
    expect(&mut other, &[("SPUBLISH a x", "2")]);
    assert_eq!(one.next(), "[smessage a x]");
    expect(&mut one, &[("RESET", "RESET"), ("GET a", "nil")]);
    expect(&mut other, &[("SPUBLISH a y", "1")]);
    drop(two);
    eventually("the server sees the end of the connection", || {
        other.ask("PUBSUB SHARDNUMSUB a") == "[a 0]"
    });
    expect(&mut other, &[("PUBSUB SHARDCHANNELS", "[]")]);
}

#[test]
fn transactions_do_not_subscribe_to_shard_channels() {
    let node = Node::start();
    let mut client = node.client();
    expect(
        &mut client,
        &[
            ("MULTI", "OK"),
            ("SSUBSCRIBE a", "QUEUED"),
            ("SUNSUBSCRIBE a", "QUEUED"),
            ("SUBSCRIBE a", "QUEUED"),
            (
                "EXEC",
                "[ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client [sunsubscribe a 0] [subscribe a 1]]",
            ),
        ],
    );
}

#[test]
fn pubsub_channels_takes_at_most_one_pattern() {
    let wrong = |name| {
        format!(
            "ERR unknown subcommand or wrong number of arguments for '{name}'. Try PUBSUB HELP."
        )
    };
    let node = Node::start();
    let mut client = node.client();
    expect(
        &mut client,
        &[
            ("PUBSUB SHARDCHANNELS a b", &wrong("SHARDCHANNELS")),
            ("PUBSUB channels a b", &wrong("channels")),
        ],
    );
}

#[test]
fn a_key_miss_is_published_on_the_keyspace_and_keyevent_channels() {
    let node = Node::start();
    let [mut one, mut other] = [node.client(), node.client()];
    expect(
        &mut one,
        &[("PSUBSCRIBE __key*__:*", "[psubscribe __key*__:* 1]")],
    );
    expect(
        &mut other,
        &[
            ("GET a", "nil"),
            ("CONFIG SET notify-keyspace-events KEm", "OK"),
            ("GET b", "nil"),
        ],
    );
    assert_eq!(one.next(), "[pmessage __key*__:* __keyspace@0__:b keymiss]");
    assert_eq!(one.next(), "[pmessage __key*__:* __keyevent@0__:keymiss b]");
}
