//! The instruction hook. It checks the clock, yields when the time slice is used up, and aborts a
//! script that was killed or reached a limit.

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use mlua::{Function, HookTriggers, Lua, VmState};

use crate::native;
use crate::vm::Mailbox;

/// Instructions between two checks: about 5 µs of ordinary code.
const STEPS_MAX: u32 = 1_000;
const STEPS_MIN: u32 = 10;
/// The target time between two checks. Some instructions, such as concatenating long strings, take
/// far longer than others.
const TARGET: Duration = Duration::from_millis(1);

/// The number of instructions between two checks, adapted to their speed.
#[derive(Debug)]
pub(crate) struct Interval {
    steps: Cell<u32>,
    checked: Cell<Option<Instant>>,
}

impl Default for Interval {
    fn default() -> Self {
        Self {
            steps: Cell::new(STEPS_MAX),
            checked: Cell::new(None),
        }
    }
}

impl Interval {
    /// A new interval, if the last one was at least twice too long or too short.
    fn next(&self, now: Instant) -> Option<u32> {
        let steps = self.steps.get();
        let took = now.saturating_duration_since(self.checked.get()?);
        let fitting = u128::from(steps) * TARGET.as_nanos() / took.as_nanos().max(1);
        let fitting = u32::try_from(fitting).unwrap_or(STEPS_MAX);
        let fitting = fitting.clamp(STEPS_MIN, STEPS_MAX.min(steps.saturating_mul(4)));
        (fitting <= steps / 2 || fitting / 2 >= steps).then_some(fitting)
    }
}

/// Installs the hook. It yields through the registry function `tick`.
pub(crate) fn install(lua: &Lua, mailbox: &Rc<Mailbox>) -> mlua::Result<()> {
    mailbox.interval.checked.set(None);
    every(lua, mailbox, STEPS_MAX)
}

/// Restores the default interval after a job.
pub(crate) fn reset(lua: &Lua, mailbox: &Rc<Mailbox>) {
    mailbox.interval.checked.set(None);
    if mailbox.interval.steps.get() != STEPS_MAX {
        // Replacing the hook allocates no Lua memory, so it cannot fail.
        drop(every(lua, mailbox, STEPS_MAX));
    }
}

fn every(lua: &Lua, mailbox: &Rc<Mailbox>, steps: u32) -> mlua::Result<()> {
    mailbox.interval.steps.set(steps);
    let inner = Rc::clone(mailbox);
    let triggers = HookTriggers::new().every_nth_instruction(steps);
    lua.set_global_hook(triggers, move |lua, _| {
        check(lua, &inner)?;
        Ok(VmState::Continue)
    })
}

fn check(lua: &Lua, mailbox: &Rc<Mailbox>) -> mlua::Result<()> {
    mailbox.has_computed.set(true);
    let was_aborted = mailbox.abort_reason.get().is_some();
    if !was_aborted {
        let now = Instant::now();
        check_limits(mailbox, now);
        if mailbox.abort_reason.get().is_none() && now >= mailbox.slice_ends.get() {
            let tick: Function = lua.named_registry_value("tick")?;
            // It fails if the script was killed meanwhile, which is handled below.
            drop(tick.call::<()>(()));
        }
        if mailbox.abort_reason.get().is_none() {
            if let Some(steps) = mailbox.interval.next(now) {
                every(lua, mailbox, steps)?;
            }
            mailbox.interval.checked.set(Some(Instant::now()));
        }
    }
    let Some(reason) = mailbox.abort_reason.get() else {
        return Ok(());
    };
    // Check at every instruction, so that `pcall` cannot swallow the abort. The server may have aborted
    // the script during a call, and each coroutine has an interval of its own.
    every(lua, mailbox, 1)?;
    if !was_aborted {
        mailbox.position.replace(native::position(lua));
    }
    Err(mlua::Error::runtime(reason))
}

/// Sets the abort reason if the load timeout or the instruction limit is reached.
fn check_limits(mailbox: &Mailbox, now: Instant) {
    let deadline = mailbox.deadline.get();
    if deadline.is_some_and(|deadline| now >= deadline) {
        mailbox.abort_reason.set(Some("ERR FUNCTION LOAD timeout"));
    }
    let Some(left) = mailbox.steps_left.get() else {
        return;
    };
    let left = left.checked_sub(u64::from(mailbox.interval.steps.get()));
    if left.is_none() {
        mailbox.abort_reason.set(Some(
            "ERR the script took more steps than holdfast-script-steps-max allows",
        ));
    }
    mailbox.steps_left.set(Some(left.unwrap_or_default()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_shrinks_for_slow_instructions_and_grows_back() {
        let interval = Interval::default();
        let began = Instant::now();
        assert_eq!(
            interval.next(began),
            None,
            "the first check has nothing to compare with"
        );
        interval.checked.set(Some(began));
        assert_eq!(interval.next(began + Duration::from_micros(50)), None);
        assert_eq!(interval.next(began + Duration::from_millis(10)), Some(100));
        assert_eq!(
            interval.next(began + Duration::from_secs(100)),
            Some(STEPS_MIN)
        );
        interval.steps.set(100);
        assert_eq!(interval.next(began + Duration::from_micros(900)), None);
        assert_eq!(interval.next(began + Duration::from_micros(1)), Some(400));
        interval.steps.set(400);
        assert_eq!(interval.next(began), Some(STEPS_MAX));
    }
}
