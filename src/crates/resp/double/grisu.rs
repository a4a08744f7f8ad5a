//! The Grisu2 algorithm (Loitsch, "Printing Floating-Point Numbers Quickly and Accurately with
//! Integers", 2010), which finds short decimal digits that read back as the same double.
//!
//! For about one double in a thousand, the digits are not the shortest or not the closest ones.
//! Redis 8 prints exactly these, so the standard library's digits would differ from its replies.

#![expect(
    clippy::arithmetic_side_effects,
    clippy::as_conversions,
    reason = "the algorithm bounds each value, and the tests try random bit patterns"
)]

use std::ops::RangeInclusive;

/// The decimal exponent of the first of [`POWERS`], and the distance between two of them.
const POWER_FIRST: i32 = -348;
const POWER_STEP: i32 = 8;
/// The binary exponents at which a scaled number's whole part fits in 32 bits.
const SCALED_EXPONENTS: RangeInclusive<i32> = -60..=-32;
const HIDDEN_BIT: u64 = 1 << 52;

/// The rounded 64-bit significands of the powers of ten.
#[rustfmt::skip]
const POWERS: [u64; 87] = [
    0xfa8fd5a0081c0288, 0xbaaee17fa23ebf76, 0x8b16fb203055ac76, 0xcf42894a5dce35ea,
    0x9a6bb0aa55653b2d, 0xe61acf033d1a45df, 0xab70fe17c79ac6ca, 0xff77b1fcbebcdc4f,
    0xbe5691ef416bd60c, 0x8dd01fad907ffc3c, 0xd3515c2831559a83, 0x9d71ac8fada6c9b5,
    0xea9c227723ee8bcb, 0xaecc49914078536d, 0x823c12795db6ce57, 0xc21094364dfb5637,
    0x9096ea6f3848984f, 0xd77485cb25823ac7, 0xa086cfcd97bf97f4, 0xef340a98172aace5,
    0xb23867fb2a35b28e, 0x84c8d4dfd2c63f3b, 0xc5dd44271ad3cdba, 0x936b9fcebb25c996,
    0xdbac6c247d62a584, 0xa3ab66580d5fdaf6, 0xf3e2f893dec3f126, 0xb5b5ada8aaff80b8,
    0x87625f056c7c4a8b, 0xc9bcff6034c13053, 0x964e858c91ba2655, 0xdff9772470297ebd,
    0xa6dfbd9fb8e5b88f, 0xf8a95fcf88747d94, 0xb94470938fa89bcf, 0x8a08f0f8bf0f156b,
    0xcdb02555653131b6, 0x993fe2c6d07b7fac, 0xe45c10c42a2b3b06, 0xaa242499697392d3,
    0xfd87b5f28300ca0e, 0xbce5086492111aeb, 0x8cbccc096f5088cc, 0xd1b71758e219652c,
    0x9c40000000000000, 0xe8d4a51000000000, 0xad78ebc5ac620000, 0x813f3978f8940984,
    0xc097ce7bc90715b3, 0x8f7e32ce7bea5c70, 0xd5d238a4abe98068, 0x9f4f2726179a2245,
    0xed63a231d4c4fb27, 0xb0de65388cc8ada8, 0x83c7088e1aab65db, 0xc45d1df942711d9a,
    0x924d692ca61be758, 0xda01ee641a708dea, 0xa26da3999aef774a, 0xf209787bb47d6b85,
    0xb454e4a179dd1877, 0x865b86925b9bc5c2, 0xc83553c5c8965d3d, 0x952ab45cfa97a0b3,
    0xde469fbd99a05fe3, 0xa59bc234db398c25, 0xf6c69a72a3989f5c, 0xb7dcbf5354e9bece,
    0x88fcf317f22241e2, 0xcc20ce9bd35c78a5, 0x98165af37b2153df, 0xe2a0b5dc971f303a,
    0xa8d9d1535ce3b396, 0xfb9b7cd9a4a7443c, 0xbb764c4ca7a44410, 0x8bab8eefb6409c1a,
    0xd01fef10a657842c, 0x9b10a4e5e9913129, 0xe7109bfba19c0c9d, 0xac2820d9623bf429,
    0x80444b5e7aa7cf85, 0xbf21e44003acdd2d, 0x8e679c2f5e44ff8f, 0xd433179d9c8cb841,
    0x9e19db92b4e31ba9, 0xeb96bf6ebadf77d9, 0xaf87023b9bf0ee6b,
];

/// The number `digits * 10^exponent`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Decimal {
    pub(super) digits: u64,
    pub(super) exponent: i32,
}

/// The decimal form of a finite number above zero.
pub(super) fn decimal(value: f64) -> Decimal {
    let bits = value.to_bits();
    let (significand, exponent) = match (bits % HIDDEN_BIT, (bits / HIDDEN_BIT) as i32) {
        (fraction, 0) => (fraction, -1074),
        (fraction, biased) => (fraction + HIDDEN_BIT, biased - 1075),
    };
    // The value, and the points halfway to its neighbours, in quarters of the last place. The
    // lower neighbour of a power of two is half as far away.
    let middle = 4 * significand;
    let (low, high) = (
        middle - 2 + u64::from(significand == HIDDEN_BIT),
        middle + 2,
    );
    let shift = high.leading_zeros();
    let power = Power::scaling(exponent - 2 - shift.cast_signed());
    let scaled = |number: u64| {
        let product = u128::from(number << shift) * u128::from(power.significand);
        ((product + (1 << 63)) >> 64) as u64
    };
    // Each product may be off by one, so the interval shrinks by one at both ends.
    let (low, high) = (scaled(low) + 1, scaled(high) - 1);
    let mut found = cut(high, high - low, high - scaled(middle), power.fraction_bits);
    found.exponent -= power.decimal_exponent;
    found
}

/// A power of ten that scales a number into [`SCALED_EXPONENTS`].
struct Power {
    significand: u64,
    decimal_exponent: i32,
    /// The number of fractional bits in the scaled number.
    fraction_bits: u32,
}

impl Power {
    fn scaling(binary_exponent: i32) -> Self {
        // Two powers may fit. This first guess leads to the one that Redis takes.
        let guess = f64::from(-binary_exponent - 87) * std::f64::consts::LOG10_2;
        let mut index = (guess as i32 - POWER_FIRST) / POWER_STEP;
        loop {
            let decimal_exponent = POWER_FIRST + index * POWER_STEP;
            // The factor is log2(10) in fixed point, with 19 fractional bits.
            let scaled = binary_exponent + ((decimal_exponent * 1_741_647) >> 19) + 1;
            if SCALED_EXPONENTS.contains(&scaled) {
                let significand = POWERS.get(index as usize);
                return Self {
                    significand: *significand.expect("the powers cover all doubles"),
                    decimal_exponent,
                    fraction_bits: scaled.unsigned_abs(),
                };
            }
            index += (SCALED_EXPONENTS.start() - scaled).signum();
        }
    }
}

/// Drops trailing digits of `high` while the result stays within `width` of it. Then adjusts the
/// last digit towards the true value, which is `distance` below `high`.
fn cut(high: u64, mut width: u64, mut distance: u64, fraction_bits: u32) -> Decimal {
    let one = 1 << fraction_bits;
    let (whole, mut fraction) = (high / one, high % one);
    for exponent in (0..10).rev() {
        let unit = 10_u64.pow(exponent);
        let dropped = whole % unit * one + fraction;
        if dropped <= width {
            return Decimal {
                digits: whole / unit - steps(dropped, unit * one, width, distance),
                exponent: exponent.cast_signed(),
            };
        }
    }
    let (mut digits, mut exponent) = (whole, 0);
    loop {
        (fraction, width, distance) = (fraction * 10, width * 10, distance * 10);
        (digits, exponent) = (digits * 10 + fraction / one, exponent - 1);
        fraction %= one;
        if fraction < width {
            digits -= steps(fraction, one, width, distance);
            return Decimal { digits, exponent };
        }
    }
}

/// How many units to subtract from digits that are `dropped` below the top of the interval, so that
/// they come closest to the value without leaving it.
fn steps(mut dropped: u64, unit: u64, width: u64, distance: u64) -> u64 {
    let mut count = 0;
    while dropped < distance
        && width - dropped >= unit
        && distance.abs_diff(dropped + unit) < distance - dropped
    {
        dropped += unit;
        count += 1;
    }
    count
}
