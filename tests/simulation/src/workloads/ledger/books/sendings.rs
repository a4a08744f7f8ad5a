//! Which calls have been sent, and which of them may still have an effect.

use super::super::calls::Call;
use super::{Books, field, require};

/// One sending of a call.
#[derive(Clone, Copy, Debug)]
pub(in crate::workloads::ledger) struct Sending {
    pub(in crate::workloads::ledger) call: Call,
    /// How many entries had committed by then.
    pub(super) position: usize,
    /// Whether the call had its final reply by then.
    pub(super) is_repeat: bool,
    /// For LEDGER.GET, whether its id had got a final no by then.
    pub(super) was_declined: bool,
    /// Whether the rules of format level 10 held by then.
    pub(super) is_current: bool,
    /// Whether routes bind its user.
    pub(in crate::workloads::ledger) is_by_teller: bool,
}

impl Books {
    pub(in crate::workloads::ledger) fn sending(
        &mut self,
        call: Call,
        is_current: bool,
    ) -> Sending {
        self.tried.entry(call).or_insert(self.entries.len());
        Sending {
            call,
            position: self.entries.len(),
            is_repeat: self.finals.contains_key(&call),
            was_declined: matches!(call, Call::Get(it) if self.has_final_no(it)),
            is_current,
            is_by_teller: false,
        }
    }

    /// Notes a call that is sent in a way that may take effect.
    pub(in crate::workloads::ledger) fn permit(&mut self, call: Call) {
        *self.sent.entry(call).or_default() += 1;
    }

    /// Notes that such a sending was rolled back. The others must explain the call's entries.
    pub(in crate::workloads::ledger) fn take_back(&mut self, call: Call) -> Result<(), String> {
        let entry = self.entered.get(&call).map(|it| &self.entries[*it]);
        let entries_count = match entry {
            Some(entry) => usize::from(field(entry, "kind") != Some("expire")),
            None => self.settings_counts.get(&call).copied().unwrap_or(0),
        };
        let count = self.sent.get_mut(&call).expect("it was permitted");
        *count -= 1;
        require(
            *count >= entries_count,
            "an entry is of a call that was rolled back",
        )
    }

    pub(super) fn is_permitted(&self, call: Call) -> bool {
        self.sent.get(&call) > Some(&0)
    }

    /// Notes a call that is sent with others. They may cause its refusal, and then be rolled back.
    pub(in crate::workloads::ledger) fn doubt(&mut self, call: Call) {
        *self.doubts.entry(call).or_default() += 1;
    }

    /// Notes that this has not happened to such a sending.
    pub(in crate::workloads::ledger) fn clear(&mut self, call: Call) {
        *self.doubts.get_mut(&call).expect("it was doubted") -= 1;
    }

    pub(super) fn is_doubted(&self, call: Call) -> bool {
        self.doubts.get(&call) > Some(&0)
    }

    /// Whether it may have had to store something new, and so may get `OOM`.
    pub(in crate::workloads::ledger) fn may_need_memory(&self, sending: Sending) -> bool {
        let is_new = match sending.call {
            Call::Open(_) | Call::Set(..) | Call::Control(_) | Call::Pay(_) | Call::Misuse(_) => {
                true
            }
            Call::Void(number) => self.lacked(Call::Pay(number), sending),
            _ => false,
        };
        is_new && !sending.is_repeat
    }

    /// Whether a call had no entry at a sending.
    pub(super) fn lacked(&self, call: Call, sending: Sending) -> bool {
        let entered = self.entered.get(&call);
        entered.is_none_or(|it| *it >= sending.position)
    }
}
