//! The hook of the interpreter: every so many steps it looks at the clock, gives way where the slice of
//! time is used up, and ends a script that must end.

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use mlua::{Function, HookTriggers, Lua, VmState};

use crate::native;
use crate::vm::Mailbox;

/// Interpreter steps between two looks at the clock: some 5 µs of ordinary steps.
const STEPS_MAX: u32 = 1_000;
const STEPS_MIN: u32 = 10;
/// What may pass between two looks. Some steps take far longer than others: Lua 5.1 keeps each text
/// once, and finds long ones that differ in a few places by comparing them one by one.
const PACE: Duration = Duration::from_millis(1);

/// How many steps pass between two looks at the clock.
#[derive(Debug)]
pub(crate) struct Interval {
    steps: Cell<u32>,
    looked: Cell<Option<Instant>>,
}

impl Default for Interval {
    fn default() -> Self {
        Self {
            steps: Cell::new(STEPS_MAX),
            looked: Cell::new(None),
        }
    }
}

impl Interval {
    /// Another number of steps, where these have taken too long, or could be more.
    fn next(&self, now: Instant) -> Option<u32> {
        let steps = self.steps.get();
        let took = now.saturating_duration_since(self.looked.get()?);
        let fitting = u128::from(steps) * PACE.as_nanos() / took.as_nanos().max(1);
        let fitting = u32::try_from(fitting).unwrap_or(STEPS_MAX);
        let fitting = fitting.clamp(STEPS_MIN, STEPS_MAX.min(steps.saturating_mul(4)));
        (fitting <= steps / 2 || fitting / 2 >= steps).then_some(fitting)
    }
}

/// Installs the hook. What the prelude registers as `tick` is how it gives way.
pub(crate) fn install(lua: &Lua, mailbox: &Rc<Mailbox>) -> mlua::Result<()> {
    mailbox.interval.looked.set(None);
    every(lua, mailbox, STEPS_MAX)
}

/// After a script: the next one begins with the usual pace.
pub(crate) fn reset(lua: &Lua, mailbox: &Rc<Mailbox>) {
    mailbox.interval.looked.set(None);
    if mailbox.interval.steps.get() != STEPS_MAX {
        // It was there before: putting it back needs no memory.
        drop(every(lua, mailbox, STEPS_MAX));
    }
}

fn every(lua: &Lua, mailbox: &Rc<Mailbox>, steps: u32) -> mlua::Result<()> {
    mailbox.interval.steps.set(steps);
    let inner = Rc::clone(mailbox);
    let triggers = HookTriggers::new().every_nth_instruction(steps);
    lua.set_global_hook(triggers, move |lua, _| {
        look(lua, &inner)?;
        Ok(VmState::Continue)
    })
}

fn look(lua: &Lua, mailbox: &Rc<Mailbox>) -> mlua::Result<()> {
    mailbox.has_computed.set(true);
    let was_dying = mailbox.abort_reason.get().is_some();
    if !was_dying {
        let now = Instant::now();
        find_end(mailbox, now);
        if mailbox.abort_reason.get().is_none() && now >= mailbox.slice_ends.get() {
            let tick: Function = lua.named_registry_value("tick")?;
            // It fails when the script was killed meanwhile: that is looked at below.
            drop(tick.call::<()>(()));
        }
        if mailbox.abort_reason.get().is_none() {
            if let Some(steps) = mailbox.interval.next(now) {
                every(lua, mailbox, steps)?;
            }
            mailbox.interval.looked.set(Some(Instant::now()));
        }
    }
    let Some(why) = mailbox.abort_reason.get() else {
        return Ok(());
    };
    if !was_dying {
        // A script that catches the error meets it again at its next step.
        every(lua, mailbox, 1)?;
        mailbox.position.replace(native::position(lua));
    }
    Err(mlua::Error::runtime(why))
}

/// Whether the script's time, or its steps, are used up.
fn find_end(mailbox: &Mailbox, now: Instant) {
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
    fn slow_steps_are_looked_at_more_often_and_quick_ones_as_usual() {
        let pace = Interval::default();
        let began = Instant::now();
        assert_eq!(
            pace.next(began),
            None,
            "the first look has no other before it"
        );
        pace.looked.set(Some(began));
        assert_eq!(pace.next(began + Duration::from_micros(50)), None);
        assert_eq!(pace.next(began + Duration::from_millis(10)), Some(100));
        assert_eq!(pace.next(began + Duration::from_secs(100)), Some(STEPS_MIN));
        pace.steps.set(100);
        assert_eq!(pace.next(began + Duration::from_micros(900)), None);
        assert_eq!(pace.next(began + Duration::from_micros(1)), Some(400));
        pace.steps.set(400);
        assert_eq!(pace.next(began), Some(STEPS_MAX));
    }
}
