//! `MemoryBound`: the `--memory` limit for keys while commands are replayed or files are compared.
//!
//! Keys that do not fit spill to anonymous temporary files, which vanish however the process ends.

use std::fmt;
use std::str::FromStr;

use clap::Args;

use super::error::DoctorError;

/// The default of `--memory`.
pub const BYTES_DEFAULT: &str = "1G";
/// The smallest accepted limit: a key and the keyspace's tables must fit.
const BYTES_MIN: u64 = 16 << 20;

/// A size in bytes, parsed and printed with a unit, such as 512M.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bytes(pub u64);

impl FromStr for Bytes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim_suffix(['b', 'B']);
        let unit = text.chars().last().map(|last| last.to_ascii_uppercase());
        let shift = match unit {
            Some('K') => 10,
            Some('M') => 20,
            Some('G') => 30,
            Some('T') => 40,
            _ => 0,
        };
        let digits = text.trim_suffix(|_: char| shift > 0);
        let number: u64 = digits
            .parse()
            .map_err(|_| "expected a number followed by K, M, G or T".to_owned())?;
        match number.checked_mul(1 << shift) {
            Some(bytes) if bytes >= BYTES_MIN => Ok(Self(bytes)),
            _ => Err("the minimum is 16M".to_owned()),
        }
    }
}

impl fmt::Display for Bytes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let units = [(40, "T"), (30, "G"), (20, "M"), (10, "K")];
        let whole = |(shift, _): &&(u32, &str)| self.0 > 0 && self.0.trailing_zeros() >= *shift;
        match units.iter().find(whole) {
            Some((shift, unit)) => write!(formatter, "{}{unit}", self.0 >> shift),
            None => write!(formatter, "{} bytes", self.0),
        }
    }
}

/// A bound on the memory that keys take.
#[derive(Args, Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryBound {
    /// Memory limit for keys while replaying commands or comparing files, such as 512M;
    /// the rest spills to temporary files in TMPDIR. From 1G on, the largest key does not count
    #[arg(long = "memory", value_name = "SIZE", default_value = BYTES_DEFAULT)]
    pub bytes_max: Bytes,
}

impl MemoryBound {
    /// No bound: for inputs that are known to be small.
    pub const NONE: Self = Self {
        bytes_max: Bytes(u64::MAX),
    };

    /// Half the limit, for each of two concurrent uses.
    #[must_use]
    pub const fn half(self) -> Self {
        Self {
            bytes_max: Bytes(self.bytes_max.0 / 2),
        }
    }

    /// Whether the largest key is held beside the limit. Only a limit below the default is strict.
    pub(crate) fn exempts_largest_key(self) -> bool {
        BYTES_DEFAULT
            .parse()
            .is_ok_and(|Bytes(default)| self.bytes_max.0 >= default)
    }

    /// The error for keys that must be in memory at the same time and do not fit.
    #[must_use]
    pub const fn exceeded(self, what: String) -> DoctorError {
        let bytes_max = self.bytes_max;
        DoctorError::MemoryExceeded { bytes_max, what }
    }

    /// The part of the limit available to keys. The rest covers output buffers and allocator
    /// fragmentation.
    #[must_use]
    pub const fn keys_bytes_max(self) -> u64 {
        self.bytes_max.0 / 8 * 5
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_parse_and_print_with_units() {
        for (text, bytes, shown) in [
            ("512M", 512 << 20, "512M"),
            ("2g", 2 << 30, "2G"),
            ("64MB", 64 << 20, "64M"),
            ("16777217", 16_777_217, "16777217 bytes"),
        ] {
            let size = text.parse::<Bytes>();
            assert_eq!(size, Ok(Bytes(bytes)), "{text}");
            assert_eq!(Bytes(bytes).to_string(), shown);
        }
        for text in [
            "",
            "M",
            "12",
            "15M",
            "much",
            "99999999T",
            "1.5G",
            "16MG",
            "16MBB",
        ] {
            assert!(text.parse::<Bytes>().is_err(), "{text}");
        }
    }
}
