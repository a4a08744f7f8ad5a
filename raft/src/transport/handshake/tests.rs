//! Handshakes over an in-memory connection.

use super::*;

fn info(dir: u8) -> NodeInfo {
    NodeInfo {
        dir_id: [dir; 16],
        ..NodeInfo::default()
    }
}

async fn handshake(
    caller: Secrets<'static>,
    answerer: Secrets<'static>,
) -> (io::Result<NodeInfo>, io::Result<Caller>) {
    let (one, other) = tokio::io::duplex(1 << 16);
    let calling = tokio::spawn(async move {
        let mut link = Link::new(Box::new(one));
        call(
            &mut link,
            caller,
            (1, 2),
            Purpose::Append,
            (Announced::of_this_version(), info(1)),
        )
        .await
    });
    let mut link = Link::new(Box::new(other));
    let answered = match answer(&mut link, answerer, Announced::of_this_version()).await {
        Ok((caller, answer)) => answer.welcome(&mut link, info(2)).await.map(|()| caller),
        Err(error) => Err(error),
    };
    drop(link);
    (calling.await.expect("no panic"), answered)
}

#[test]
fn an_introduction_keeps_its_wire_format() {
    let (zeros, proof) = (format!("{:?}", [0; 16]), format!("{:?}", [7; 32]));
    let released = format!(
        r#"{{"about":{{"dir_id":{zeros},"expected_dir_id":null,"confirmed":null,
            "cluster":null,"former_cluster":null,"rejoins":false,"named_at":null,"list":0,
            "client_address":"","peer_address":"","members_at":[],"wall_ms":0}},"proof":{proof},
            "presence":{{"dir_id":{zeros},"cluster":null,"is_copy":false,"was_forced":false,
            "process":"","list":[]}}}}"#
    );
    let introduction = Introduction::new(info(0), [7; 32]);
    let released = released.replace(char::is_whitespace, "");
    assert_eq!(to_json(&introduction), released.as_bytes());
}

#[tokio::test]
async fn nodes_with_the_same_secret_exchange_their_info() {
    let (called, answered) = handshake(Secrets::only(b"secret"), Secrets::only(b"secret")).await;
    assert_eq!(called.expect("welcome"), info(2));
    let caller = answered.expect("a caller");
    assert_eq!((caller.id, caller.to, caller.info), (1, 2, info(1)));
}

#[tokio::test]
async fn a_wrong_secret_fails_the_handshake() {
    let (called, answered) = handshake(Secrets::only(b"secret"), Secrets::only(b"other")).await;
    let refused = called.expect_err("another secret");
    assert!(
        refused.to_string().contains("another cluster secret"),
        "{refused}"
    );
    assert!(answered.is_err());
}

#[tokio::test]
async fn nodes_connect_exactly_if_they_share_a_secret() {
    let rotating = |current: &'static [u8], previous: &'static [u8]| Secrets {
        current,
        previous: Some(previous),
    };
    let [none, old, new] = ["", "old", "new"].map(|it| Secrets::only(it.as_bytes()));
    let all = [
        none,
        old,
        new,
        rotating(b"new", b"old"),
        rotating(b"old", b""),
    ];
    for (caller, answerer) in all.into_iter().flat_map(|one| all.map(|two| (one, two))) {
        let is_shared = caller
            .accepted()
            .any(|it| answerer.accepted().any(|other| it == other));
        let (called, answered) = handshake(caller, answerer).await;
        assert_eq!((called.is_ok(), answered.is_ok()), (is_shared, is_shared));
    }
}

#[tokio::test]
async fn a_version_mismatch_is_named_in_the_refusal() {
    let (one, other) = tokio::io::duplex(1 << 16);
    let mut calling = Link::new(Box::new(one));
    let hello = Hello {
        version: 999,
        purpose: Purpose::Append,
        from: 1,
        to: 2,
        nonce: nonce().expect("randomness"),
        announced: Announced::of_this_version(),
    };
    send(&mut calling, kind::HELLO, &to_json(&hello))
        .await
        .expect("room");
    assert!(
        answer(
            &mut Link::new(Box::new(other)),
            Secrets::only(b""),
            Announced::of_this_version()
        )
        .await
        .is_err()
    );
    let refused = receive::<Challenge>(&mut calling, kind::CHALLENGE).await;
    let message = refused.map(drop).expect_err("another version").to_string();
    assert!(
        message.contains("node 1 version 999, which is newer"),
        "{message}"
    );
}

#[tokio::test]
async fn other_protocols_are_refused() {
    for bytes in [
        &b"*1\r\n$4\r\nPING\r\n"[..],
        b"GET / HTTP/1.1\r\n\r\n",
        &[0; 64],
        &[0xff; 64],
    ] {
        let (mut raw, other) = tokio::io::duplex(1 << 16);
        tokio::io::AsyncWriteExt::write_all(&mut raw, bytes)
            .await
            .expect("room");
        drop(raw);
        assert!(
            answer(
                &mut Link::new(Box::new(other)),
                Secrets::only(b""),
                Announced::of_this_version()
            )
            .await
            .is_err()
        );
    }
}
