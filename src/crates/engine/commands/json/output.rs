//! Writes values into a reply, as JSON text or as RESP types, within `holdfast-command-output-max`.

use holdfast_resp::Reply;

use crate::error::{CommandError, JsonError};
use crate::values::json::{Layout, Node, Printer};

/// The approximate framing overhead of a reply element.
const ELEMENT_BYTES: usize = 8;

/// The `FORMAT` of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// One JSON text for all matches.
    String,
    /// A JSON text for each match.
    Strings,
    /// RESP3 types for numbers, booleans and null, and JSON text for the rest.
    Expand1,
    /// RESP3 types throughout.
    Expand,
}

impl Format {
    pub(super) const fn parse(word: &[u8]) -> Result<Self, JsonError> {
        match word {
            b"STRING" => Ok(Self::String),
            b"STRINGS" => Ok(Self::Strings),
            b"EXPAND1" => Ok(Self::Expand1),
            b"EXPAND" => Ok(Self::Expand),
            _ => Err(JsonError::ReplyFormat),
        }
    }
}

/// A reply with a limit on its size.
pub(super) struct Output<'r, 'a> {
    pub(super) reply: &'r mut Reply,
    pub(super) layout: Layout<'a>,
    pub(super) bytes_left: usize,
}

impl<'r, 'a> Output<'r, 'a> {
    pub(super) fn new(reply: &'r mut Reply, bytes_max: usize) -> Self {
        Self {
            reply,
            layout: Layout::default(),
            bytes_left: bytes_max,
        }
    }

    /// Writes what `print` prints as one string.
    pub(super) fn text(
        &mut self,
        print: impl FnOnce(&mut Printer<'a>) -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        let mut printer = Printer::new(self.layout, self.bytes_left);
        print(&mut printer)?;
        self.bulk(&printer.finish())
    }

    /// Checks that the layout of several texts fits, before the first of them is written.
    pub(super) fn check_layout<'d>(
        &self,
        nodes: impl Iterator<Item = &'d Node>,
    ) -> Result<(), CommandError> {
        let Layout {
            indent,
            newline,
            space,
        } = self.layout;
        if indent.is_empty() && newline.is_empty() && space.is_empty() {
            return Ok(());
        }
        let mut printer = Printer::new(self.layout, self.bytes_left);
        nodes
            .filter(|node| matches!(node, Node::Array(_) | Node::Object(_)))
            .try_for_each(|node| printer.node(node))
    }

    pub(super) fn bulk(&mut self, bytes: &[u8]) -> Result<(), CommandError> {
        self.spend(bytes.len())?;
        self.reply.bulk(bytes);
        Ok(())
    }

    pub(super) fn value(&mut self, node: &Node, format: Format) -> Result<(), CommandError> {
        self.spend(ELEMENT_BYTES)?;
        match (node, format) {
            (_, Format::String | Format::Strings)
            | (Node::String(_) | Node::Array(_) | Node::Object(_), Format::Expand1) => {
                self.text(|printer| printer.node(node))?;
            }
            (Node::Bool(value), _) => self.reply.boolean(*value),
            (Node::String(text), _) => self.bulk(text.as_bytes())?,
            (Node::Array(array), _) => {
                self.reply.array(array.len());
                array.iter().try_for_each(|node| self.value(node, format))?;
            }
            (Node::Object(object), _) => {
                self.reply.map(object.len());
                for (name, node) in object.iter() {
                    self.bulk(name.as_bytes())?;
                    self.value(node, format)?;
                }
            }
            _ => write_number(self.reply, node),
        }
        Ok(())
    }

    /// The form of `JSON.RESP`, in which a container is an array that starts with its bracket.
    pub(super) fn tagged(&mut self, node: &Node) -> Result<(), CommandError> {
        self.spend(ELEMENT_BYTES)?;
        match node {
            Node::Bool(value) => self.reply.simple(if *value { "true" } else { "false" }),
            Node::String(text) => self.bulk(text.as_bytes())?,
            Node::Array(array) => {
                self.reply.array(1 + array.len());
                self.reply.simple("[");
                array.iter().try_for_each(|node| self.tagged(node))?;
            }
            Node::Object(object) => {
                self.reply.array(1 + 2 * object.len());
                self.reply.simple("{");
                for (name, node) in object.iter() {
                    self.bulk(name.as_bytes())?;
                    self.tagged(node)?;
                }
            }
            _ => write_number(self.reply, node),
        }
        Ok(())
    }

    fn spend(&mut self, bytes: usize) -> Result<(), CommandError> {
        let left = self.bytes_left.checked_sub(bytes);
        self.bytes_left = left.ok_or(CommandError::OutputTooLarge)?;
        Ok(())
    }
}

/// Writes a number as its RESP type, and anything else as null.
pub(super) fn write_number(reply: &mut Reply, node: &Node) {
    match (node, node.as_f64()) {
        (Node::Integer(number), _) => reply.integer(*number),
        (_, Some(number)) => reply.double(number),
        (_, None) => reply.null(),
    }
}
