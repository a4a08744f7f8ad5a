//! Slot moves of keys that go in pieces.

use super::{ask_owner, await_move, begin_move, move_to, start, two_shards};
use crate::harness::{Host, eventually, expect};
use crate::migration::large_keys::{DIGESTS, fill};

const OPTIONS: &[&str] = &["--enable-debug-command", "yes"];

#[test]
fn large_keys_move_whichever_side_crashes() {
    let mut hosts = two_shards(OPTIONS);
    fill(&mut hosts[0].client());
    let digests = hosts[0].client().ask(DIGESTS);
    for to in [1, 0] {
        let mut target = hosts[to].client();
        begin_move(&hosts, to);
        eventually("pieces arrive", || {
            target.info("unfinished_uploads") > 0 || target.ask("DBSIZE") == "5"
        });
        start(&mut hosts[0]);
        await_move(&hosts, to);
        let mut target = hosts[to].client();
        expect(
            &mut target,
            &[(DIGESTS, &digests), ("PEXPIRETIME {a}set", "4000000000000")],
        );
        assert_eq!(target.info("unfinished_uploads"), 0);
    }
}

#[test]
fn writes_to_moving_large_keys_count_exactly_once() {
    let hosts = two_shards(OPTIONS);
    let mut clients = hosts.each_ref().map(Host::client);
    fill(&mut clients[0]);
    std::thread::scope(|scope| {
        let mover = scope.spawn(|| [1, 0].map(|to| move_to(&hosts, to)));
        for count in 1.. {
            let is_last = mover.is_finished();
            for line in ["HINCRBY {a}hash n 1", "ZINCRBY {a}zset 1 n"] {
                assert_eq!(ask_owner(&mut clients, line), count.to_string());
            }
            assert_eq!(
                ask_owner(&mut clients, "RPUSH {a}list x"),
                (3000 + count).to_string()
            );
            if is_last {
                break;
            }
        }
    });
}
