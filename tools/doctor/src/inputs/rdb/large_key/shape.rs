//! `Shape`: the lengths and bytes of a collection's names, or of its values.

/// With fewer strings than this, usual lengths and bytes may still be unseen.
const KNOWN_MIN: u64 = 32;
/// With fewer than this, nothing is known.
const GUESSED_MIN: u64 = 4;

/// A summary of some strings.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Shape {
    count: u64,
    binary_count: u64,
    length_min: usize,
    length_max: usize,
    /// A bit for each ASCII character that occurs. All digits count as `0`.
    characters: u128,
    /// How many of the last strings brought no new character.
    settled_count: u64,
}

impl Shape {
    pub(super) fn of(bytes: &[u8]) -> Self {
        let is_control = |byte: &u8| byte.is_ascii_control() && !b"\t\n\r".contains(byte);
        let is_text = !bytes.iter().any(is_control) && std::str::from_utf8(bytes).is_ok();
        let bit = |byte: &u8| match byte {
            b'0'..=b'9' => 1 << b'0',
            _ => 1u128 << byte.min(&127),
        };
        Self {
            count: 1,
            binary_count: u64::from(!is_text),
            length_min: bytes.len(),
            length_max: bytes.len(),
            characters: bytes.iter().map(bit).fold(0, |all, bit| all | bit),
            settled_count: 0,
        }
    }

    pub(super) fn add(&mut self, one: Self) {
        self.length_min = match self.count {
            0 => one.length_min,
            _ => self.length_min.min(one.length_min),
        };
        self.length_max = self.length_max.max(one.length_max);
        self.settled_count = match one.characters & !self.characters {
            0 => self.settled_count + 1,
            _ => 0,
        };
        self.characters |= one.characters;
        self.binary_count += one.binary_count;
        self.count += one.count;
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub(super) const fn has_binary(&self) -> bool {
        self.binary_count > 0
    }

    /// Whether a string is like these.
    pub(super) const fn includes(&self, one: Self) -> bool {
        let has_characters = one.characters & !self.characters == 0;
        if self.count < KNOWN_MIN {
            let is_like_text =
                one.binary_count == 0 && (has_characters || self.settled_count < GUESSED_MIN);
            return self.binary_count > 0 || is_like_text;
        }
        // Numbers in sorted elements gain or lose a digit.
        let has_length =
            one.length_min + 1 >= self.length_min && one.length_max <= self.length_max + 1;
        has_length && has_characters
    }

    /// Whether a string is so unlike these that it is taken for damage.
    pub(super) const fn excludes(&self, one: Self) -> bool {
        if self.count < GUESSED_MIN || one.binary_count == 0 {
            return false;
        }
        let is_fixed = self.count >= KNOWN_MIN && self.length_min == self.length_max;
        self.binary_count == 0
            || one.length_max > self.length_max * 4
            || is_fixed && one.length_max != self.length_max
    }
}
