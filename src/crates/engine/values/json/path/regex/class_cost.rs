//! Estimates the work of building a pattern's character classes, which cannot be interrupted and
//! is not proportional to the pattern's length.

use regex_syntax::ast::{self, Ast, ClassSetBinaryOp, ClassSetItem, Flag, Flags, Visitor};

/// The cost of making a class ignore case, which may visit every Unicode character.
const FOLD_STEPS: usize = 200_000;
/// The cost of looking up a Unicode property. An age is the union of dozens of tables.
const PROPERTY_STEPS: usize = 10_000;
/// About the number of ranges in the largest named class.
const NAMED_RANGES: usize = 1000;

/// An upper estimate of the steps that translating the classes takes.
pub(super) fn steps(tree: &Ast) -> usize {
    let Ok(steps) = ast::visit(tree, Counts::default());
    steps
}

#[derive(Default)]
struct Counts {
    /// Whether any part of the pattern ignores case.
    ignores_case: bool,
    /// Bracketed classes and the operands of set operations. Each is folded separately.
    sets: usize,
    /// Classes such as `\pL`, which are folded too.
    properties: usize,
    /// Classes such as `\w` and `[:alpha:]`.
    shorthands: usize,
    /// Characters and ranges between brackets.
    ranges: usize,
}

impl Counts {
    fn note_flags(&mut self, flags: Option<&Flags>) {
        self.ignores_case |=
            flags.and_then(|it| it.flag_state(Flag::CaseInsensitive)) == Some(true);
    }
}

impl Visitor for Counts {
    type Output = usize;
    type Err = !;

    fn finish(self) -> Result<usize, !> {
        let named = self.properties + self.shorthands;
        let ranges = self.ranges + named.min(1) * NAMED_RANGES;
        let folds = usize::from(self.ignores_case) * (self.sets + self.properties);
        let steps = [
            // Adding a class to another sorts the ranges of both.
            (self.sets + named).saturating_mul(ranges),
            self.properties.saturating_mul(PROPERTY_STEPS),
            folds.saturating_mul(FOLD_STEPS),
        ];
        Ok(steps.into_iter().fold(0, usize::saturating_add))
    }

    fn visit_pre(&mut self, tree: &Ast) -> Result<(), !> {
        match tree {
            Ast::Flags(set) => self.note_flags(Some(&set.flags)),
            Ast::Group(group) => self.note_flags(group.flags()),
            Ast::ClassBracketed(_) => self.sets += 1,
            Ast::ClassUnicode(_) => self.properties += 1,
            Ast::ClassPerl(_) => self.shorthands += 1,
            _ => {}
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), !> {
        match item {
            ClassSetItem::Bracketed(_) => self.sets += 1,
            ClassSetItem::Unicode(_) => self.properties += 1,
            ClassSetItem::Perl(_) | ClassSetItem::Ascii(_) => self.shorthands += 1,
            ClassSetItem::Literal(_) | ClassSetItem::Range(_) => self.ranges += 1,
            ClassSetItem::Empty(_) | ClassSetItem::Union(_) => {}
        }
        Ok(())
    }

    fn visit_class_set_binary_op_pre(&mut self, _: &ClassSetBinaryOp) -> Result<(), !> {
        self.sets += 2;
        Ok(())
    }
}
