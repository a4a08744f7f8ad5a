//! `math.random` and `math.randomseed`. They use the drand48 generator, as Redis does, so a seed
//! gives the same numbers on both.

use std::cell::Cell;
use std::rc::Rc;

use mlua::{Lua, MultiValue, Table};

use crate::native::{self, ArgType, NativeError, bad_argument, number_at, text};

const MASK: u64 = (1 << 48) - 1;
const FACTOR: u64 = 0x5_deec_e66d;
const STEP: u64 = 0xb;
/// The state before the first `randomseed`.
pub(crate) const UNSEEDED: u64 = 0x1234_abcd_330e;
/// The state after `randomseed(0)`.
pub(crate) const SEED_ZERO: u64 = 0x330e;
const LARGEST: f64 = 2_147_483_647.0;

/// Adds the functions to the table of natives.
pub(crate) fn register(lua: &Lua, into: &Table, state: Rc<Cell<u64>>) -> mlua::Result<()> {
    let seeded = Rc::clone(&state);
    let random = move |lua: &Lua, arguments: MultiValue| {
        let share = next(&state);
        between(lua, share, &arguments)
    };
    into.raw_set("random", native::function(lua, &[], random)?)?;
    let seed = move |_: &Lua, seed: f64| {
        let low = u64::from(native::int(seed).cast_unsigned());
        seeded.set((low << 16) + SEED_ZERO);
        Ok(())
    };
    into.raw_set(
        "randomseed",
        native::function(lua, &[ArgType::Number], seed)?,
    )
}

fn next(state: &Cell<u64>) -> f64 {
    let stepped = state.get().wrapping_mul(FACTOR).wrapping_add(STEP) & MASK;
    state.set(stepped);
    let number = (stepped >> 17) as f64;
    number % LARGEST / LARGEST
}

/// Scales a number in [0, 1) to the range that the arguments give.
fn between(lua: &Lua, share: f64, arguments: &MultiValue) -> Result<f64, NativeError> {
    let bound =
        |number| number_at(lua, arguments, number).map(|bound| f64::from(native::int(bound)));
    match arguments.len() {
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
