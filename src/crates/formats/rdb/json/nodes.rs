//! Encoding version 0: each node is a type code followed by its data.

use super::text::{Node, Text, Tree};
use crate::rdb::ModuleReader;

const NULL: u64 = 0x01;
const STRING: u64 = 0x02;
const FLOAT: u64 = 0x04;
const INTEGER: u64 = 0x08;
const BOOLEAN: u64 = 0x10;
const OBJECT: u64 = 0x20;
const ARRAY: u64 = 0x40;
const MEMBER: u64 = 0x80;

/// The nodes that are left in a payload.
pub(super) struct Nodes<'r, 'a>(pub(super) &'r mut ModuleReader<'a>);

impl Tree for Nodes<'_, '_> {
    fn node(&mut self, text: &mut Text) -> Option<Node> {
        match self.0.unsigned()? {
            NULL => text.literal("null"),
            STRING => text.string(&self.0.string()?)?,
            FLOAT => text.float(self.0.double()?)?,
            INTEGER => text.integer(self.0.unsigned()?.cast_signed()),
            BOOLEAN => match self.0.string()?.as_slice() {
                b"1" => text.literal("true"),
                b"0" => text.literal("false"),
                _ => return None,
            },
            OBJECT => return self.0.unsigned().map(Node::Object),
            ARRAY => return self.0.unsigned().map(Node::Array),
            _ => return None,
        }
        Some(Node::Printed)
    }

    fn name(&mut self, text: &mut Text) -> Option<()> {
        self.0.unsigned().filter(|code| *code == MEMBER)?;
        text.string(&self.0.string()?)
    }
}
