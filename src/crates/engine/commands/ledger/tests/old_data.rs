//! Ledgers of release 0.7.0, from the effects that format level 8 has logged. Nothing can record them again.
//!
//! In `old_data.txt`, `=` names a section, `>` shows a call and its reply, `+` lets milliseconds pass, and every
//! other line is an effect. Each section continues `wallet`, or the section before it.

use super::Harness;

const RECORDING: &str = include_str!("old_data.txt");

/// The ledger of [`super::wallet`], not converted yet.
pub(super) fn old_wallet() -> Harness {
    Harness::new().with_old("wallet")
}

impl Harness {
    pub(super) fn with_old(mut self, section: &str) -> Self {
        self.replay_old(section);
        self
    }

    /// Applies the effects of a section. Returns its calls, and their replies as [`Self::texts`] gives them.
    pub(super) fn replay_old(&mut self, section: &str) -> Vec<(&'static str, &'static str)> {
        let title = format!("= {section}\n");
        let (_, lines) = RECORDING.split_once(&title).expect("it was recorded");
        let mut calls = Vec::new();
        for line in lines.lines().take_while(|it| !it.is_empty()) {
            match line.split_once(' ').unwrap() {
                (">", call) => calls.push(call.split_once(" -> ").unwrap()),
                ("+", ms) => self.wait_ms(ms.parse().unwrap()),
                _ => assert!(!self.run(line).starts_with('-'), "{line}"),
            }
        }
        calls
    }
}

#[test]
fn an_old_hold_can_be_drawn_on_and_an_old_payment_reversed() {
    let mut harness = old_wallet().with_old("hold and transfer");
    harness.book("LEDGER.TRANSFER w a ann bob 1 AGAINST h");
    harness.book("LEDGER.REVERSE w r in AMOUNTS 1 5");
    assert_eq!(harness.funds("ann"), "93.00 held 4.00 available 89.00");
}
