//! Evaluates filters. A term stands for any number of values, and a comparison holds if it holds
//! for some pair of them. `!=` is the negation of `==`, so it also holds for a missing member.

use std::cmp::Ordering;

use smallvec::SmallVec;

use super::select::{Search, Trail};
use super::{Filter, Operator, Term};
use crate::error::JsonError;
use crate::values::json::Node;

impl<'d> Search<'d, '_> {
    /// Whether the filter holds with `current` as `@`.
    pub(super) fn passes(&mut self, filter: &Filter, current: &'d Node) -> Result<bool, JsonError> {
        let (operands, deciding) = match filter {
            Filter::Or(operands) => (operands, true),
            Filter::And(operands) => (operands, false),
            Filter::Exists(term) => return Ok(!self.values(term, current)?.is_empty()),
            Filter::Compare(left, operator, right) => {
                let (left, right) = (self.values(left, current)?, self.values(right, current)?);
                let is_negated = *operator == Operator::NotEqual;
                return Ok(self.holds_for_any(&left, *operator, &right)? != is_negated);
            }
        };
        self.budget.spend(1)?;
        for operand in operands {
            if self.passes(operand, current)? == deciding {
                return Ok(deciding);
            }
        }
        Ok(!deciding)
    }

    fn values<'t>(
        &mut self,
        term: &'t Term,
        current: &'d Node,
    ) -> Result<SmallVec<&'t Node, 2>, JsonError>
    where
        'd: 't,
    {
        self.budget.spend(1)?;
        let (segments, start) = match term {
            Term::Literal(node) => return Ok(SmallVec::from([node])),
            Term::Current(segments) => (segments, current),
            Term::Root(segments) => (segments, self.root),
        };
        let matches = self.run(segments, start, &mut Trail::Unused)?;
        Ok(matches.iter().map(|found| found.node).collect())
    }

    fn holds_for_any(
        &mut self,
        lefts: &[&Node],
        operator: Operator,
        rights: &[&Node],
    ) -> Result<bool, JsonError> {
        for left in lefts {
            for right in rights {
                if self.holds(left, operator, right)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn holds(&mut self, left: &Node, operator: Operator, right: &Node) -> Result<bool, JsonError> {
        self.budget.spend_bytes(left.bytes().min(right.bytes()))?;
        let is = |wanted: fn(Ordering) -> bool| left.compare(right).is_some_and(wanted);
        Ok(match operator {
            Operator::Equal | Operator::NotEqual => left.has_value_of(right),
            Operator::Less => is(Ordering::is_lt),
            Operator::LessOrEqual => is(Ordering::is_le),
            Operator::Greater => is(Ordering::is_gt),
            Operator::GreaterOrEqual => is(Ordering::is_ge),
            Operator::Matches => match left.as_text().zip(right.as_text()) {
                Some((text, pattern)) => super::regex::is_match(pattern, text, self.budget)?,
                None => false,
            },
        })
    }
}
