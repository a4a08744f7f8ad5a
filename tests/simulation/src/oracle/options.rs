//! What the log says about replicated settings.

/// The start of the keys that no workload has.
pub(crate) const FAR: &str = "far";

#[derive(Debug, Default)]
pub(crate) struct OptionLog {
    /// Each logged CONFIG SET, as a name and a value.
    settings: Vec<(Vec<u8>, Vec<u8>)>,
}

impl OptionLog {
    /// Records an effect.
    pub(super) fn note(&mut self, words: &[&[u8]]) {
        if let [b"HOLDFAST.CONFIG", b"SET", pairs @ ..] = words {
            let pairs = pairs.as_chunks().0.iter();
            let owned = pairs.map(|[name, value]| (name.to_vec(), value.to_vec()));
            self.settings.extend(owned);
        }
    }

    /// How often the log has given an option this value.
    pub(crate) fn times_set(&self, name: &str, value: &str) -> usize {
        let is_it = |it: &&(Vec<u8>, Vec<u8>)| it.0 == name.as_bytes() && it.1 == value.as_bytes();
        self.settings.iter().filter(is_it).count()
    }
}
