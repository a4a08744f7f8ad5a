//! A blessing stays with its key, and only there. Replies were compared with Redis 8.12.

use crate::commands::testing::Harness;

const BLESSED: &str = "*1|$8|NO-EVICT";

#[test]
fn a_blessing_outlasts_the_value_and_follows_the_key() {
    Harness::new().expect(&[
        ("BLESS SET a NO-EVICT", "-ERR no such key"),
        ("MSET a 1 plain 2", "+OK"),
        ("BLESS SET a NO-EVICT", ":1"),
        ("BLESS SET a NO-EVICT", ":0"),
        ("SET a other EX 100", "+OK"),
        ("RENAME a b", "+OK"),
        ("COPY b c", ":1"),
        ("BLESS GET c", BLESSED),
        ("BLESS CLEAR c NO-EVICT", ":1"),
        ("BLESS SCAN 0 NO-EVICT", "*2|$1|0|*1|$1|b"),
        ("RENAME plain b", "+OK"),
        ("BLESS GET b", "*0"),
    ]);
}

#[test]
fn level_nine_gets_no_blessing() {
    let mut harness = Harness::at_level_nine();
    harness.run("SET a 1");
    assert!(
        harness
            .run("BLESS SET a NO-EVICT")
            .contains("format level 10")
    );
    assert_eq!(harness.logged, "");
}
