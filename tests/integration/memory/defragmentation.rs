//! Active defragmentation returns the memory between surviving keys to the operating system.

use crate::harness::{Client, Host, cluster, eventually, expect, number_in};

const COUNT: usize = 12_000;
/// Less than what deleting four in five values frees.
const FREED_BYTES: usize = 12 << 20;
const OFF: &[&str] = &["--activedefrag", "no", "--save", ""];

/// Runs `call`, in which `i` is the number of a value and `v` is a text of 2,000 bytes.
fn for_each(client: &mut Client, condition: &str, call: &str) {
    for from in (0..COUNT).step_by(200) {
        let to = from + 199;
        let script = format!(
            "local v=('x'):rep(2000) for i={from},{to} do if {condition} then redis.call({call}) end end return 1"
        );
        assert_eq!(client.ask(&format!("EVAL \"{script}\" 0")), "1");
    }
}

fn fill(client: &mut Client, call: &str) {
    for_each(client, "true", call);
}

fn thin_out(client: &mut Client, call: &str) {
    for_each(client, "i%5>0", call);
}

fn expect_recovery(client: &mut Client) {
    let resident = client.info("used_memory_rss");
    assert_eq!(client.info("active_defrag_hits"), 0);
    expect(client, &[("CONFIG SET activedefrag yes", "OK")]);
    eventually("the memory is returned", || {
        client.info("used_memory_rss") < resident - FREED_BYTES
            && client.info("active_defrag_hits") > COUNT / 10
            && client.info("active_defrag_running") == 0
    });
}

#[test]
fn the_memory_of_each_type_is_returned() {
    for (write, delete) in [
        ("'SET','{tag}'..i,v,'EX',9999", "'DEL','{tag}'..i"),
        ("'HSET',i,'user',i,'cart',v", "'DEL',i"),
        ("'HSET','all',i,v", "'HDEL','all',i"),
        ("'JSON.SET',i,'$',cjson.encode({cart=v})", "'DEL',i"),
        ("'RPUSH',i,v", "'DEL',i"),
        ("'SADD',i,v", "'DEL',i"),
        ("'ZADD',i,1,v", "'DEL',i"),
        ("'XADD',i,'*','cart',v", "'DEL',i"),
    ] {
        println!("{write}");
        let mut host = Host::new("true");
        let mut client = host.start(OFF);
        fill(&mut client, write);
        thin_out(&mut client, delete);
        expect_recovery(&mut client);
    }
}

#[test]
fn keys_from_a_snapshot_move_and_no_client_can_tell() {
    let mut host = Host::new("true");
    let mut client = host.start(OFF);
    fill(&mut client, "'SET',i,v");
    expect(&mut client, &[("SAVE", "OK")]);
    host.kill();
    let mut client = host.start(OFF);
    thin_out(&mut client, "'DEL',i");
    let keys: Vec<_> = (0..COUNT).step_by(100).map(|i| i.to_string()).collect();
    assert_eq!(client.ask(&format!("WATCH {}", keys.join(" "))), "OK");
    let changes_count = client.info("rdb_changes_since_last_save");
    expect_recovery(&mut client);
    assert_eq!(client.info("rdb_changes_since_last_save"), changes_count);
    expect(
        &mut client,
        &[("MULTI", "OK"), ("STRLEN 0", "QUEUED"), ("EXEC", "[2000]")],
    );
}

#[test]
fn what_the_lazy_free_thread_has_released_is_returned() {
    let mut host = Host::new("true");
    let mut client = host.start(OFF);
    fill(&mut client, "'HSET',i%5,i,v");
    expect(&mut client, &[("UNLINK 1 2 3 4", "4")]);
    expect_recovery(&mut client);
}

#[test]
fn each_node_defragments_its_own_memory() {
    let hosts = cluster(&[OFF, &["--holdfast-election-timeout-ms", "2000"]].concat());
    fill(&mut hosts[0].client(), "'SET',i,v");
    thin_out(&mut hosts[0].client(), "'DEL',i");
    let applied = hosts[0].client().info("raft_applied_index");
    for host in &hosts {
        eventually("it applies the deletions", || {
            host.client().info("raft_applied_index") >= applied
        });
        expect_recovery(&mut host.client());
    }
}

#[test]
fn rounding_to_size_classes_counts_as_allocated() {
    let mut host = Host::new("true");
    let mut client = host.start(OFF);
    // About 2,120 bytes, in blocks of 2,560.
    fill(&mut client, "'SET',i,v..v:sub(1,100)");
    let rounding = |client: &mut Client| {
        let info = client.ask("INFO memory");
        number_in(&info, "allocator_allocated").saturating_sub(number_in(&info, "used_memory"))
    };
    assert!(rounding(&mut client) > COUNT * 400);
    expect(&mut client, &[("FLUSHALL", "OK")]);
    eventually("it is freed", || rounding(&mut client) < COUNT * 200);
}
