//! Prints values as JSON text, exactly as RedisJSON does. A float always has a point or an
//! exponent, and parses back to the same bits.

use holdfast_formats::DecimalBuffer;

use super::Node;
use crate::error::CommandError;

/// The strings that `JSON.GET` puts between tokens. All are empty by default.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Layout<'a> {
    pub(crate) indent: &'a [u8],
    pub(crate) newline: &'a [u8],
    pub(crate) space: &'a [u8],
}

/// Builds one text. Its methods fail once the text is longer than the limit.
#[derive(Debug)]
pub(crate) struct Printer<'a> {
    layout: Layout<'a>,
    bytes_max: usize,
    depth: usize,
    text: Vec<u8>,
}

impl Node {
    /// The compact text.
    pub(crate) fn to_text(&self) -> Vec<u8> {
        let mut printer = Printer::new(Layout::default(), usize::MAX);
        printer.node(self).expect("no text reaches this limit");
        printer.finish()
    }
}

impl<'a> Printer<'a> {
    pub(crate) const fn new(layout: Layout<'a>, bytes_max: usize) -> Self {
        Self {
            layout,
            bytes_max,
            depth: 0,
            text: Vec::new(),
        }
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        self.text
    }

    pub(crate) fn node(&mut self, node: &Node) -> Result<(), CommandError> {
        match node {
            Node::Null => self.push(b"null"),
            Node::Bool(true) => self.push(b"true"),
            Node::Bool(false) => self.push(b"false"),
            Node::Integer(number) => self.push(DecimalBuffer::new().format(*number)),
            Node::Unsigned(number) => self.push(number.to_string().as_bytes()),
            Node::Float(number) => self.push(ryu::Buffer::new().format_finite(*number).as_bytes()),
            Node::String(text) => self.string(text.as_bytes()),
            Node::Array(array) => self.array(array.iter()),
            Node::Object(object) => {
                let members = object.iter().map(|(name, node)| (name.as_bytes(), node));
                self.object(members, Self::node)
            }
        }
    }

    pub(crate) fn array<'n>(
        &mut self,
        elements: impl Iterator<Item = &'n Node>,
    ) -> Result<(), CommandError> {
        self.container(*b"[]", elements, Self::node)
    }

    /// Prints an object whose values `print` writes.
    pub(crate) fn object<'n, T>(
        &mut self,
        members: impl Iterator<Item = (&'n [u8], T)>,
        mut print: impl FnMut(&mut Self, T) -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        self.container(*b"{}", members, |printer, (name, value)| {
            printer.string(name)?;
            printer.push(b":")?;
            printer.push(printer.layout.space)?;
            print(printer, value)
        })
    }

    fn container<T>(
        &mut self,
        [open, close]: [u8; 2],
        items: impl Iterator<Item = T>,
        mut print: impl FnMut(&mut Self, T) -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        self.push(&[open])?;
        self.depth += 1;
        let mut has_items = false;
        for item in items {
            if has_items {
                self.push(b",")?;
            }
            has_items = true;
            self.break_line()?;
            print(self, item)?;
        }
        self.depth -= 1;
        if has_items {
            self.break_line()?;
        }
        self.push(&[close])
    }

    fn break_line(&mut self) -> Result<(), CommandError> {
        self.push(self.layout.newline)?;
        if self.layout.indent.is_empty() {
            return Ok(());
        }
        (0..self.depth).try_for_each(|_| self.push(self.layout.indent))
    }

    fn string(&mut self, mut rest: &[u8]) -> Result<(), CommandError> {
        const HEX: &[u8; 16] = b"0123456789abcdef";
        let needs_escape = |byte: &u8| matches!(byte, b'"' | b'\\' | ..0x20);
        self.push(b"\"")?;
        while let Some(at) = rest.iter().position(needs_escape) {
            self.push(&rest[..at])?;
            match rest[at] {
                byte @ (b'"' | b'\\') => self.push(&[b'\\', byte]),
                0x08 => self.push(br"\b"),
                0x0c => self.push(br"\f"),
                b'\n' => self.push(br"\n"),
                b'\r' => self.push(br"\r"),
                b'\t' => self.push(br"\t"),
                byte => {
                    self.push(br"\u00")?;
                    self.push(&[byte >> 4, byte & 15].map(|digit| HEX[usize::from(digit)]))
                }
            }?;
            rest = &rest[at + 1..];
        }
        self.push(rest)?;
        self.push(b"\"")
    }

    #[inline]
    fn push(&mut self, bytes: &[u8]) -> Result<(), CommandError> {
        if bytes.len() > self.bytes_max - self.text.len() {
            return Err(CommandError::OutputTooLarge);
        }
        self.text.extend_from_slice(bytes);
        Ok(())
    }
}
