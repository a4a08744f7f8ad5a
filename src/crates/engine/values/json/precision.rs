//! The `FPHA` option of `JSON.SET`, which rounds the numbers of arrays to a float type.
//!
//! RedisJSON stores the narrow type and prints its shortest decimal form. A document here stores
//! the value of that decimal form, so it prints the same.

/// A binary floating-point type.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Precision {
    pub(super) name: &'static str,
    fraction_bits: i32,
    exponent_max: i32,
}

const TYPES: [(&str, Precision); 4] = [
    ("FP16", Precision::new("F16", 10, 15)),
    ("BF16", Precision::new("BF16", 7, 127)),
    ("FP32", Precision::new("F32", 23, 127)),
    ("FP64", Precision::new("F64", 52, 1023)),
];

impl Precision {
    const fn new(name: &'static str, fraction_bits: i32, exponent_max: i32) -> Self {
        Self {
            name,
            fraction_bits,
            exponent_max,
        }
    }

    /// The type with this name, in any case.
    pub(crate) fn named(word: &[u8]) -> Option<Self> {
        let mut types = TYPES.into_iter();
        let found = types.find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes()));
        found.map(|(_, precision)| precision)
    }

    /// The number as it prints in this type; `None` if it is out of range.
    pub(super) fn narrow(self, number: f64) -> Option<f64> {
        match self.fraction_bits {
            52 => Some(number),
            23 => {
                let single = Some(number as f32).filter(|single| single.is_finite())?;
                ryu::Buffer::new().format_finite(single).parse().ok()
            }
            _ => self.narrow_to_half(number),
        }
    }

    fn narrow_to_half(self, number: f64) -> Option<f64> {
        let rounded = self.round(number)?;
        if rounded.fract() == 0.0 {
            return Some(rounded);
        }
        let mut decimals = (0..5).filter_map(|digits| format!("{rounded:.digits$e}").parse().ok());
        let shortest = decimals.find(|decimal| self.round(*decimal) == Some(rounded));
        shortest.or(Some(rounded))
    }

    /// The nearest value of this type.
    fn round(self, number: f64) -> Option<f64> {
        let exponent = ((number.to_bits() >> 52) & 0x7ff) as i32 - 1023;
        let unit = 2_f64.powi(exponent.max(1 - self.exponent_max) - self.fraction_bits);
        let rounded = (number / unit).round_ties_even() * unit;
        (rounded.abs() < 2_f64.powi(self.exponent_max + 1)).then_some(rounded)
    }
}
