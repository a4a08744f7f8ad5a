//! Prints a document that is stored as a tree in prefix order as compact JSON text.
//!
//! There is no recursion, so any depth is safe. Memory is proportional to the input.

/// The start of one value.
pub(super) enum Node {
    /// A value whose whole text has been appended.
    Printed,
    /// An array. This many values follow.
    Array(u64),
    /// An object. This many pairs of a name and a value follow.
    Object(u64),
}

/// A stored tree. Its methods return `None` for malformed input.
pub(super) trait Tree {
    /// Reads the start of a value, and appends it to `text` unless it has children.
    fn node(&mut self, text: &mut Text) -> Option<Node>;

    /// Reads a member's name and appends it to `text`.
    fn name(&mut self, text: &mut Text) -> Option<()>;
}

/// An array or object that is being printed.
struct Open {
    closer: u8,
    children_left: u64,
    is_first: bool,
}

/// Prints one value of `tree`.
pub(super) fn print(tree: &mut impl Tree) -> Option<Vec<u8>> {
    let mut text = Text(Vec::new());
    let mut stack = Vec::new();
    loop {
        let container = match tree.node(&mut text)? {
            Node::Printed => None,
            Node::Array(count) => Some((b'[', b']', count)),
            Node::Object(count) => Some((b'{', b'}', count)),
        };
        if let Some((opener, closer, children_left)) = container {
            text.0.push(opener);
            stack.push(Open {
                closer,
                children_left,
                is_first: true,
            });
        }
        while let Some(complete) = stack.pop_if(|open| open.children_left == 0) {
            text.0.push(complete.closer);
        }
        let Some(parent) = stack.last_mut() else {
            return Some(text.0);
        };
        parent.children_left = parent.children_left.checked_sub(1)?;
        if !std::mem::take(&mut parent.is_first) {
            text.0.push(b',');
        }
        if parent.closer == b'}' {
            tree.name(&mut text)?;
            text.0.push(b':');
        }
    }
}

/// JSON text under construction.
pub(super) struct Text(Vec<u8>);

impl Text {
    pub(super) fn literal(&mut self, literal: &str) {
        self.0.extend(literal.as_bytes());
    }

    pub(super) fn integer(&mut self, value: impl Into<i128>) {
        self.literal(&value.into().to_string());
    }

    /// Returns `None` for an infinity or NaN, which JSON cannot express.
    pub(super) fn float(&mut self, value: f64) -> Option<()> {
        // Unlike `Display`, `Debug` always prints a fraction or an exponent.
        value
            .is_finite()
            .then(|| self.literal(&format!("{value:?}")))
    }

    /// Returns `None` if `value` is not UTF-8.
    pub(super) fn string(&mut self, value: &[u8]) -> Option<()> {
        str::from_utf8(value).ok()?;
        self.0.push(b'"');
        for &byte in value {
            match byte {
                b'"' | b'\\' => self.0.extend([b'\\', byte]),
                ..b' ' => self.literal(&format!("\\u{byte:04x}")),
                _ => self.0.push(byte),
            }
        }
        self.0.push(b'"');
        Some(())
    }
}
