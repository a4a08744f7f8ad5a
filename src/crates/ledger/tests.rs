//! Random calls and rollbacks get the replies of a model, and a follower that books their facts stores the same bytes.

mod memory;
mod model;

use holdfast_formats::rdb::StreamId;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use crate::rules::terms::{self, Opening, Overdraft, Setting};
use crate::rules::{payments, refusals, upkeep};
use crate::{Amount, Booking, Books, Kind, LedgerError, Level, Notes, OpenLedger, Order, Update};
use memory::Memory;
use model::{Call, Leg, Model, Reply, Terms};

/// The first has no limit, the second an overdraft, and the last is never opened.
const ACCOUNTS: [&[u8]; 5] = [b"bank", b"ann", b"bob", b"cyd", b"nobody"];
const OVERDRAFT: i128 = 20;
const IDS_COUNT: usize = 12;

#[derive(Clone, Debug)]
enum Step {
    Commit(Vec<Call>),
    RollBack(Vec<Call>),
    Wait(i64),
    Upkeep,
}

fn call() -> impl Strategy<Value = Call> {
    let pair = prop_oneof![6 => Just((1, 2)), 2 => Just((0, 1)), 4 => (0..5_usize, 1..5_usize).prop_map(|(from, distance)| (from, (from + distance) % 5))];
    let leg = (pair, 1..16_i128).prop_map(|((from, to), amount)| Leg { from, to, amount });
    let id = 0..IDS_COUNT;
    let terms = prop_oneof![
        (vec(leg.clone(), 1..4), prop::bool::weighted(0.1))
            .prop_map(|(legs, is_forced)| Terms::Transfer(legs, is_forced)),
        (leg.clone(), option::of(1..50_i64))
            .prop_map(|(leg, lifetime_ms)| Terms::Hold(leg, lifetime_ms)),
        (id.clone(), leg).prop_map(|(hold, leg)| Terms::Against(hold, leg)),
        (id.clone(), option::of(1..20_i128))
            .prop_map(|(original, amount)| Terms::Reverse(original, amount)),
    ];
    prop_oneof![
        12 => (id.clone(), terms).prop_map(|(id, terms)| Call::Book(id, terms)),
        4 => (id.clone(), option::of(0..20_i128)).prop_map(|(id, amount)| Call::Capture(id, amount)),
        1 => id.prop_map(Call::Void),
        1 => (1..4_usize, prop::bool::weighted(0.3)).prop_map(|(account, is_frozen)| Call::Freeze(account, is_frozen)),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => vec(call(), 1..3).prop_map(Step::Commit),
        2 => vec(call(), 1..6).prop_map(Step::RollBack),
        1 => (1..30_i64).prop_map(Step::Wait),
        1 => Just(Step::Upkeep),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn calls_and_rollbacks_follow_the_model(steps in vec(step(), 1..40), level in prop_oneof![Just(Level::Nine), Just(Level::Ten)]) {
        let (mut leader, mut model) = (Leader::new(level), Model::default());
        for step in &steps {
            match step {
                Step::Commit(calls) => calls.iter().for_each(|it| drop(leader.compare(it, &mut model))),
                Step::RollBack(calls) => leader.roll_back(calls, &mut model),
                Step::Wait(ms) => {
                    leader.memory.now_ms += ms;
                    model.wait(*ms);
                }
                Step::Upkeep => leader.check_accounts(&model),
            }
        }
        leader.check_accounts(&model);
        let (mut follower, mut ledger) = (Memory::new(Level::Nine), OpenLedger::default());
        for fact in &leader.memory.state.log {
            ledger.replay(&mut follower, fact).unwrap();
        }
        prop_assert_eq!(follower.state, leader.memory.state);
    }
}

struct Leader {
    ledger: OpenLedger,
    memory: Memory,
}

impl Leader {
    fn new(level: Level) -> Self {
        let (ledger, memory) = (OpenLedger::default(), Memory::new(level));
        let mut leader = Self { ledger, memory };
        let overdrafts = [
            Overdraft::Unlimited,
            Overdraft::Limited(amount(OVERDRAFT)),
            Overdraft::NONE,
            Overdraft::NONE,
        ];
        for (account, overdraft) in ACCOUNTS.into_iter().zip(overdrafts) {
            let opening = Opening {
                account,
                asset: b"EUR",
                decimals: Some(0),
                overdraft,
            };
            assert_eq!(
                leader.run(|books, update| terms::open(books, update, opening)),
                Ok(true)
            );
        }
        leader
    }

    fn run<T>(
        &mut self,
        call: impl Fn(&Books<'_>, &mut Update) -> Result<T, LedgerError>,
    ) -> Result<T, LedgerError> {
        self.ledger.run(&mut self.memory, call)
    }

    /// Returns the record that a rollback would keep of the call.
    fn compare(&mut self, call: &Call, model: &mut Model) -> (Reply, Vec<u8>) {
        let mut record = Vec::new();
        let result = match *call {
            Call::Book(id, ref terms) => {
                let (id, basis) = (id_text(id), terms.basis().map(id_text).unwrap_or_default());
                let booking = booking_of(&id, &basis, terms);
                let result = self.run(|books, update| payments::book(books, update, &booking));
                if let Err(LedgerError::Refused(reason, leg)) = result {
                    record = refusals::record_of(&booking, self.memory.level, reason, leg);
                }
                result.map(drop::<StreamId>)
            }
            Call::Capture(id, units) => self.run(|books, update| {
                payments::capture(books, update, &id_text(id), units.map(amount), None).map(drop)
            }),
            Call::Void(id) => self.run(|books, update| payments::void(books, update, &id_text(id))),
            Call::Freeze(account, is_frozen) => {
                let setting = Setting {
                    account: ACCOUNTS[account],
                    overdraft: None,
                    is_frozen: Some(is_frozen),
                    is_closed: None,
                };
                self.run(|books, update| terms::set(books, update, setting))
            }
        };
        let reply = match result {
            Ok(()) => Reply::Done,
            Err(LedgerError::Refused(reason, _)) => Reply::Refused(reason),
            Err(LedgerError::Conflict(_)) => Reply::Conflict,
            Err(
                LedgerError::NoHold
                | LedgerError::NoPayment
                | LedgerError::ReversedTwice
                | LedgerError::AmountsCount(_)
                | LedgerError::MoreThanHeld
                | LedgerError::OtherParties,
            ) => Reply::Invalid,
            Err(error) => panic!("{call:?}: {error}"),
        };
        assert_eq!(reply, model.call(call), "{call:?}");
        (reply, record)
    }

    /// The ledger stays open meanwhile, as it does in the engine.
    fn roll_back(&mut self, calls: &[Call], model: &mut Model) {
        let (before, mut undone) = (self.memory.state.clone(), model.clone());
        let outcomes = Vec::from_iter(calls.iter().map(|it| (it, self.compare(it, &mut undone))));
        self.memory.state = before;
        for (call, (reply, record)) in outcomes {
            if let (&(Call::Book(id, _) | Call::Capture(id, _)), Reply::Refused(reason)) =
                (call, reply)
            {
                drop(self.run(|books, update| {
                    refusals::ask_again(books, update, &id_text(id), &record)
                }));
                model.keep_refusal(call, reason);
            }
        }
    }

    /// The model expires holds at once, so all upkeep comes first.
    fn check_accounts(&mut self, model: &Model) {
        let mut facts_count = 0;
        while std::mem::replace(&mut facts_count, self.memory.state.log.len())
            < self.memory.state.log.len()
        {
            self.run(upkeep::step).unwrap();
        }
        let source = &self.memory;
        let books = self.ledger.books(&source).unwrap();
        books.verify_all().unwrap();
        for (at, name) in ACCOUNTS[..4].iter().enumerate() {
            let account = books.account(name).unwrap().unwrap();
            assert_eq!(
                (account.balance, account.held),
                model.funds(at),
                "account {at}"
            );
        }
    }
}

fn amount(units: i128) -> Amount {
    Amount::parse(units.to_string().as_bytes()).unwrap()
}

/// Each third is a UUIDv7, a UUIDv4 or a word, since each is filed in its own way.
fn id_text(id: usize) -> Vec<u8> {
    let time = format!("{:012x}", memory::START_MS);
    match id % 3 {
        0 => format!("{}-{}-7abc-8def-{id:012x}", &time[..8], &time[8..]),
        1 => format!("0a1b2c3d-0000-4abc-8def-{id:012x}"),
        _ => format!("order-{id}"),
    }
    .into_bytes()
}

fn booking_of<'a>(id: &'a [u8], basis: &'a [u8], terms: &Terms) -> Booking<'a> {
    let (legs, kind) = match *terms {
        Terms::Transfer(ref legs, _) => (legs.clone(), Kind::Transfer),
        Terms::Hold(leg, lifetime_ms) => (vec![leg], Kind::Hold(lifetime_ms)),
        Terms::Against(_, leg) => (vec![leg], Kind::Against(basis)),
        Terms::Reverse(_, units) => (
            Vec::new(),
            Kind::Reverse(basis, Vec::from_iter(units.map(amount))),
        ),
    };
    let order = |it: Leg| Order {
        from: ACCOUNTS[it.from],
        to: ACCOUNTS[it.to],
        amount: amount(it.amount),
    };
    Booking {
        id,
        orders: legs.into_iter().map(order).collect(),
        notes: Notes {
            is_forced: matches!(terms, Terms::Transfer(_, true)),
            ..Notes::default()
        },
        kind,
    }
}
