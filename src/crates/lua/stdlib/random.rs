//! `math.random` and `math.randomseed`. They use the drand48 generator, as Redis does, so a seed
//! gives the same numbers on both.

use std::cell::Cell;

use mlua::{Lua, Table};

use crate::ffi::Frame;
use crate::native::{self, NativeError, Returned, Value, bad_argument, text};

const MASK: u64 = (1 << 48) - 1;
const FACTOR: u64 = 0x5_deec_e66d;
const STEP: u64 = 0xb;
/// The state before the first `randomseed`.
pub(crate) const UNSEEDED: u64 = 0x1234_abcd_330e;
/// The state after `randomseed(0)`.
pub(crate) const SEED_ZERO: u64 = 0x330e;
const LARGEST: u64 = 2_147_483_647;

/// Adds the functions to the table of natives.
pub(crate) fn register(lua: &Lua, into: &Table) -> mlua::Result<()> {
    native::register(lua, into, &[("random", random), ("randomseed", seed)])
}

fn random(frame: &Frame<'_>) -> Returned {
    let share = next(&frame.mailbox.random);
    frame.push(Value::Number(between(frame, share)?))
}

fn seed(frame: &Frame<'_>) -> Returned {
    let low = u64::from(native::int(frame.number(1)?).cast_unsigned());
    frame.mailbox.random.set((low << 16) + SEED_ZERO);
    Ok(())
}

fn next(state: &Cell<u64>) -> f64 {
    let stepped = state.get().wrapping_mul(FACTOR).wrapping_add(STEP) & MASK;
    state.set(stepped);
    ((stepped >> 17) % LARGEST) as f64 / LARGEST as f64
}

/// Scales a number in [0, 1) to the range that the arguments give.
fn between(frame: &Frame<'_>, share: f64) -> Result<f64, NativeError> {
    let bound = |number| {
        frame
            .number(number)
            .map(|bound| f64::from(native::int(bound)))
    };
    match frame.len() {
        0 => Ok(share),
        1 => match bound(1)? {
            upper if upper >= 1.0 => Ok((share * upper).floor() + 1.0),
            _ => bad_argument(1, "interval is empty"),
        },
        2 => match (bound(1)?, bound(2)?) {
            (lower, upper) if lower <= upper => Ok((share * (upper - lower + 1.0)).floor() + lower),
            _ => bad_argument(2, "interval is empty"),
        },
        _ => text("wrong number of arguments"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_random_sequence_matches_redis() {
        let state = Cell::new(UNSEEDED);
        let drawn: Vec<_> = (0..3)
            .map(|_| (next(&state) * 100.0).floor() + 1.0)
            .collect();
        assert_eq!(drawn, [40.0, 85.0, 36.0]);
    }
}
