//! The clock is wrong, and is then corrected.

use super::{Harness, START_MS, uuid, wallet};
use crate::clock::ClockRecord;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;

impl Harness {
    fn wall_ms(&self) -> i64 {
        self.keyspace.now().wall_ms()
    }

    fn step_clock(&mut self, step_ms: i64) {
        self.wait_ms(1);
        let record = ClockRecord {
            log_ms: self.keyspace.now_ms(),
            wall_ms: self.wall_ms() + step_ms,
            step_ms,
        };
        self.keyspace.clock_records.push(record);
        self.keyspace.wall_clock = record;
    }

    /// Pays `bob` 1, and returns a moment just after that.
    fn pay(&mut self) -> i64 {
        self.wait_ms(2000);
        self.book(&format!(
            "LEDGER.TRANSFER w {} cash bob 1",
            self.keyspace.now_ms()
        ));
        self.wait_ms(100);
        let ms = self.wall_ms();
        self.wait_ms(2000);
        ms
    }

    fn balances_at(&mut self, moments: &[i64]) -> String {
        let replies = moments.iter().map(|ms| {
            let reply = self.texts(&format!("LEDGER.BALANCE w bob AT {ms}"));
            reply
                .replace(".00", "")
                .split(' ')
                .take(4)
                .collect::<Vec<_>>()
                .join(" ")
        });
        replies.collect::<Vec<_>>().join(", ")
    }
}

const WRONG: &str = "-ERR the server's clock";

#[test]
fn only_the_moments_of_a_fault_have_no_answer() {
    for error_ms in [5000, DAY_MS, 400 * DAY_MS, -5000, -DAY_MS] {
        let mut harness = wallet();
        let before = harness.pay();
        harness.step_clock(error_ms);
        let during = [(); 3].map(|()| harness.pay() - error_ms);
        harness.step_clock(-error_ms);
        harness.wait_ms(10);
        let corrected = harness.wall_ms() - 1;
        let wanted = format!("1, {WRONG}, {WRONG}, 4");
        assert_eq!(
            harness.balances_at(&[before, during[0], during[2], corrected]),
            wanted
        );
        let after = [(); 3].map(|()| harness.pay());
        // The ledger keeps what it needs of the clock records.
        harness.keyspace.clock_records = Default::default();
        assert_eq!(
            harness.balances_at(&[before, during[0], during[2], corrected]),
            wanted
        );
        assert_eq!(harness.balances_at(&after), "5, 6, 7", "{error_ms}");
        let period = format!("LEDGER.STATEMENT w bob FROM {} TO {}", after[0], after[1]);
        let lines = harness.texts(&period);
        assert!(
            lines.matches("balance").count() == 1 && lines.contains("balance 6.00"),
            "{lines}"
        );
        harness.wait_ms(500 * DAY_MS);
        let last = harness.pay();
        assert_eq!(
            harness.balances_at(&[after[1], last - HOUR_MS, last]),
            "6, 7, 8"
        );
    }
}

#[test]
fn a_payment_notes_a_step_that_the_log_does_not_have_yet() {
    let mut harness = wallet();
    let before = harness.pay();
    let step = ClockRecord {
        log_ms: harness.keyspace.now_ms(),
        wall_ms: harness.wall_ms() + DAY_MS,
        step_ms: DAY_MS,
    };
    // The size of a step is only filled in when it is logged.
    harness.keyspace.wall_clock = ClockRecord { step_ms: 0, ..step };
    harness.book("LEDGER.TRANSFER w early cash bob 1");
    harness.keyspace.clock_records.push(step);
    harness.wait_ms(100);
    let during = harness.wall_ms() - DAY_MS;
    harness.step_clock(-DAY_MS);
    let after = harness.pay();
    assert_eq!(
        harness.balances_at(&[before, during, after]),
        format!("1, {WRONG}, 3")
    );
}

#[test]
fn a_fault_without_an_entry_leaves_no_trace() {
    let mut harness = wallet();
    harness.pay();
    harness.step_clock(DAY_MS);
    harness.wait_ms(5000);
    let during = harness.wall_ms() - DAY_MS;
    harness.step_clock(-DAY_MS);
    let after = harness.pay();
    assert_eq!(harness.balances_at(&[during, after]), "1, 2");
}

#[test]
fn a_clock_that_was_ahead_since_a_start_spoils_only_the_time_since_its_first_entry() {
    let mut harness = wallet();
    let before = harness.pay();
    harness.wait_ms(20 * DAY_MS);
    let during = harness.pay() - 20 * DAY_MS;
    harness.step_clock(-20 * DAY_MS);
    let after = harness.pay();
    assert_eq!(
        harness.balances_at(&[before, during, after]),
        format!("1, {WRONG}, 3")
    );
}

#[test]
fn small_steps_that_are_far_apart_are_no_fault() {
    let mut harness = wallet();
    let mut moments = Vec::new();
    for step_ms in [1500, -1500].repeat(40) {
        harness.step_clock(step_ms);
        harness.wait_ms(HOUR_MS);
        moments.push(harness.pay());
    }
    let wanted: Vec<_> = (1..=80).map(|it: u32| it.to_string()).collect();
    assert_eq!(harness.balances_at(&moments), wanted.join(", "));
}

#[test]
fn a_corrected_clock_makes_no_new_id_too_old() {
    let mut harness = wallet();
    let transfer =
        |at_ms: i64| format!("LEDGER.TRANSFER w {} cash bob 1", uuid(at_ms - START_MS, 0));
    harness.wait_ms(100 * DAY_MS);
    // Only some clients share the wrong clock.
    let paid = [harness.wall_ms(), START_MS].map(transfer);
    let entries = paid.each_ref().map(|line| harness.book(line));
    assert_eq!(harness.pass_ms(8 * DAY_MS), 2);
    harness.step_clock(-100 * DAY_MS);
    harness.book(&transfer(harness.wall_ms()));
    harness.expect_starts(&[
        (&paid[0], &entries[0], false),
        (&paid[1], &entries[1], false),
    ]);
}

#[test]
fn ids_are_forgotten_in_time_after_a_clock_that_was_behind() {
    let mut harness = wallet();
    harness.keyspace.options.ledger.id_ms = 1000;
    harness.step_clock(20 * DAY_MS);
    let id = uuid(harness.wall_ms() - START_MS, 0);
    harness.book(&format!("LEDGER.VOID w {id}"));
    assert_eq!(harness.pass_ms(1200), 1);
    harness.expect_starts(&[(&format!("LEDGER.GET w {id}"), "-TOOOLD", false)]);
}

#[test]
fn a_payment_sees_a_step_that_is_not_logged_yet() {
    let mut harness = wallet();
    let before = harness.pay();
    let record = ClockRecord {
        log_ms: harness.keyspace.now_ms(),
        wall_ms: harness.wall_ms() + HOUR_MS,
        step_ms: 0,
    };
    harness.keyspace.wall_clock = record;
    let during = harness.pay() - HOUR_MS;
    let step_ms = HOUR_MS;
    (harness.keyspace.clock_records).push(ClockRecord { step_ms, ..record });
    harness.step_clock(-HOUR_MS);
    let after = harness.pay();
    assert_eq!(
        harness.balances_at(&[before, during, after]),
        format!("1, {WRONG}, 3")
    );
}
