//! Two drivers on a socket pair.

use std::assert_matches;
use std::future::poll_fn;
use std::io;

use bytes::BytesMut;
use tokio::net::UnixStream;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::{Channel, Driver, Event, Multiplexer, WINDOW_BYTES};
use crate::Stream;

struct Side {
    multiplexer: Multiplexer,
    events: UnboundedReceiver<Event>,
}

fn connected() -> (Side, Side) {
    let side = |socket| {
        let mut driver = Driver::new(Stream::Unix(socket), BytesMut::new());
        let (sender, events) = unbounded_channel();
        let multiplexer = driver.multiplexer().clone();
        tokio::spawn(async move {
            while let Ok(event) = driver.next().await {
                sender.send(event).expect("the test is running");
            }
        });
        Side {
            multiplexer,
            events,
        }
    };
    let (one, other) = UnixStream::pair().expect("a socket pair");
    (side(one), side(other))
}

async fn open(opener: &Side, acceptor: &mut Side) -> (Channel, Channel) {
    let opened = opener.multiplexer.open(b"hello");
    match acceptor.events.recv().await {
        Some(Event::Opened(accepted, introduction)) if introduction == b"hello" => {
            (opened, accepted)
        }
        other => panic!("expected a channel, got {other:?}"),
    }
}

async fn write_all(channel: &Channel, mut bytes: &[u8]) {
    while !bytes.is_empty() {
        let ready = poll_fn(|context| channel.stream().poll_writable(context)).await;
        ready.expect("a channel is always pollable");
        bytes = &bytes[channel.stream().try_write(bytes).expect("room")..];
    }
}

async fn read(channel: &Channel, buffer: &mut BytesMut) -> io::Result<usize> {
    poll_fn(|context| channel.stream().poll_readable(context)).await?;
    channel.stream().try_read(buffer)
}

async fn read_to_end(channel: &Channel) -> BytesMut {
    let mut bytes = BytesMut::new();
    while read(channel, &mut bytes).await.expect("a clean end") > 0 {}
    bytes
}

#[tokio::test]
async fn many_channels_carry_more_than_their_windows_in_order() {
    let (one, mut other) = connected();
    let mut readers = Vec::new();
    for seed in 0..8u8 {
        let (writer, reader) = open(&one, &mut other).await;
        let bytes: Vec<u8> = (0..251).map(|n: u8| n ^ seed).collect();
        let bytes = bytes.repeat(8000);
        let expected = bytes.clone();
        tokio::spawn(async move { write_all(&writer, &bytes).await });
        readers.push(tokio::spawn(async move {
            read_to_end(&reader).await == expected
        }));
    }
    for reader in readers {
        assert!(reader.await.expect("no panic"));
    }
}

#[tokio::test]
async fn an_unread_channel_stops_its_writer_and_no_other() {
    let (one, mut other) = connected();
    let (stalled, _unread) = open(&one, &mut other).await;
    write_all(&stalled, &vec![0; WINDOW_BYTES as usize]).await;
    let (writer, reader) = open(&one, &mut other).await;
    write_all(&writer, b"passes").await;
    drop(writer);
    assert_eq!(read_to_end(&reader).await, b"passes"[..]);
    let refused = stalled.stream().try_write(b"x").expect_err("a full window");
    assert_eq!(refused.kind(), io::ErrorKind::WouldBlock);
}

#[tokio::test]
async fn data_confirms_what_its_sender_has_read() {
    let (one, mut other) = connected();
    let (client, server) = open(&one, &mut other).await;
    let mut buffer = BytesMut::new();
    write_all(&server, b"reply").await;
    read(&client, &mut buffer).await.expect("the reply");
    assert_eq!((client.consumed(), server.confirmed()), (5, 0));
    write_all(&client, b"next").await;
    read(&server, &mut buffer).await.expect("the request");
    assert_eq!(server.confirmed(), 5);
}

#[tokio::test]
async fn a_reset_and_a_broken_connection_are_errors_after_the_data() {
    let (one, mut other) = connected();
    let (reset, resetting) = open(&one, &mut other).await;
    let (broken, _kept) = open(&one, &mut other).await;
    let mut buffer = BytesMut::new();
    write_all(&resetting, b"last").await;
    resetting.reset();
    assert_eq!(read(&reset, &mut buffer).await.ok(), Some(4));
    assert!(read(&reset, &mut buffer).await.is_err());
    assert!(!broken.stream().is_closed());
    other.multiplexer.abort();
    assert!(read(&broken, &mut buffer).await.is_err());
    assert!(one.multiplexer.is_broken() && broken.stream().is_closed());
}

#[tokio::test]
async fn a_half_closed_channel_still_carries_the_answer() {
    let (one, mut other) = connected();
    let (client, server) = open(&one, &mut other).await;
    write_all(&client, b"request").await;
    client.half_close();
    assert_eq!(read_to_end(&server).await, b"request"[..]);
    write_all(&server, b"reply").await;
    drop(server);
    assert_eq!(read_to_end(&client).await, b"reply"[..]);
}

#[tokio::test]
async fn a_keep_alive_produces_no_event() {
    let (one, mut other) = connected();
    one.multiplexer.send(b"");
    one.multiplexer.send(b"message");
    let event = other.events.recv().await;
    assert_matches!(event, Some(Event::Message(text)) if text == b"message");
}
