//! Generates random calls. There are few items and few values, so most concurrent calls conflict.

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::model::{Field, Id, Item, Query, Range, Step};

/// The items have the numbers from 1 to this number.
pub(super) const ITEMS: Id = 16;
/// Ranks and tags are less than this number.
const VALUES: u32 = 12;
/// The stamps of a client begin at its number times this number.
const STAMPS_PER_CLIENT: u32 = 1_000_000;

/// How a client calls a program. The methods run on the item with this number.
#[derive(Debug, Clone, Copy)]
pub(super) enum Route {
    Atomic(Id),
    /// An ordinary writing method.
    Plain(Id),
    ReadOnly(Id),
    /// A read-only function.
    Function,
    /// A request that runs no guest code. Its program is a single write or query.
    Rest,
}

/// What the clients call.
#[derive(Debug, Clone, Copy)]
pub(super) enum Workload {
    /// All kinds of calls, on all items.
    Mixed,
    /// The clients form pairs. Each transaction queries the partner's item and writes the client's
    /// own item, which invites write skew. Nothing else conflicts with a pair, so its transactions
    /// often validate at the same moment.
    Pairs,
}

/// The random calls of one client.
pub(super) struct Programs {
    workload: Workload,
    client: u32,
    rng: StdRng,
    last_stamp: u32,
}

impl Programs {
    pub(super) fn new(workload: Workload, client: u32, rng: StdRng) -> Self {
        Self {
            workload,
            client,
            rng,
            last_stamp: client * STAMPS_PER_CLIENT,
        }
    }

    /// Returns the next call. The platform promises that each of these calls is serializable.
    pub(super) fn generate(&mut self) -> (Route, Vec<Step>) {
        match self.workload {
            Workload::Mixed => self.any_call(),
            Workload::Pairs => self.call_of_a_pair(),
        }
    }

    /// The rank of each item is the number of its client.
    fn call_of_a_pair(&mut self) -> (Route, Vec<Step>) {
        let (own, partner) = (self.client + 1, self.client ^ 1);
        let range = Range {
            field: Field::Rank,
            start: partner,
            end: partner + 1,
        };
        self.last_stamp += 1;
        let item = Item {
            rank: self.client,
            tag: None,
            stamp: self.last_stamp,
        };
        let read = match self.rng.random_range(0..8) {
            0 | 1 => Step::Find(range, ITEMS),
            2 | 3 => Step::Get(partner + 1),
            4 => Step::Query(Query::In([VALUES, partner, VALUES + 1], ITEMS)),
            5 => Step::Query(Query::Ids([ITEMS, partner + 1, ITEMS + 1])),
            6 => Step::Query(Query::Filter(range, 1, ITEMS)),
            _ => Step::Query(Query::Sum(range)),
        };
        (Route::Atomic(own), vec![read, Step::Put(own, item)])
    }

    fn any_call(&mut self) -> (Route, Vec<Step>) {
        let own = self.id();
        match self.rng.random_range(0..20) {
            0..5 => (
                Route::Atomic(own),
                vec![self.query_or_ids(own), self.put(own)],
            ),
            5..11 => (Route::Atomic(own), self.transaction(own)),
            11 => (Route::Plain(own), vec![self.write(own)]),
            // An ordinary method is validated, because it writes the field that it has compared.
            12 => (Route::Plain(own), vec![self.query(own), self.put(own)]),
            13 | 14 => (Route::Rest, vec![self.write(own)]),
            15 => (Route::Rest, vec![self.query_or_ids(own)]),
            16 | 17 => (Route::ReadOnly(own), self.reads(own, 3)),
            _ => (Route::Function, self.reads(own, 3)),
        }
    }

    /// Reads, writes, and sometimes a query that has to see these writes. Some transactions fail.
    fn transaction(&mut self, own: Id) -> Vec<Step> {
        let count = self.rng.random_range(1..=2);
        let mut steps = self.reads(own, count);
        for _ in 0..self.rng.random_range(1..=2) {
            let id = self.own_or_any(own);
            steps.push(self.write(id));
        }
        if self.rng.random_bool(0.3) {
            let id = self.own_or_any(own);
            steps.push(self.query_or_ids(id));
        }
        if self.rng.random_bool(0.15) {
            steps.push(Step::Refuse);
        }
        steps
    }

    fn reads(&mut self, own: Id, count: usize) -> Vec<Step> {
        let read = |_| {
            let id = self.own_or_any(own);
            match self.rng.random_range(0..6) {
                0 => Step::Get(self.id()),
                1 => Step::Ask(id),
                2 => Step::List(self.id() - 1, self.limit()),
                _ => self.query_or_ids(id),
            }
        };
        (0..count).map(read).collect()
    }

    /// The ids can repeat, and one of them may never exist.
    fn query_or_ids(&mut self, counter: Id) -> Step {
        if self.rng.random_bool(0.12) {
            Step::Query(Query::Ids([self.id(), self.id() + 1, self.id()]))
        } else {
            self.query(counter)
        }
    }

    /// A query that compares an indexed field. A count runs in a method of the item `counter`.
    fn query(&mut self, counter: Id) -> Step {
        let is_by_rank = self.rng.random_bool(0.75);
        let start = self.rng.random_range(0..VALUES / 2);
        let range = Range {
            field: if is_by_rank { Field::Rank } else { Field::Tag },
            start,
            end: self.rng.random_range(start + 1..=VALUES),
        };
        let limit = self.limit();
        Step::Query(match self.rng.random_range(0..9) {
            0 | 1 => return Step::Find(range, limit),
            2 | 3 => return Step::Count(counter, range),
            4 => Query::In([(); 3].map(|()| self.rng.random_range(0..VALUES)), limit),
            5 => Query::Filter(
                range,
                self.rng.random_range(1..7) * STAMPS_PER_CLIENT,
                limit,
            ),
            6 => Query::Offset(range, self.rng.random_range(1..=2), limit),
            7 => Query::Sum(range),
            _ => Query::Include(range, limit),
        })
    }

    fn write(&mut self, id: Id) -> Step {
        if self.rng.random_bool(0.35) {
            Step::Delete(id)
        } else {
            self.put(id)
        }
    }

    fn put(&mut self, id: Id) -> Step {
        self.last_stamp += 1;
        let has_tag = self.rng.random_bool(0.4);
        // Many writes keep the rank, so that they change only what the index does not have.
        let rank = if self.rng.random() {
            id % VALUES
        } else {
            self.rng.random_range(0..VALUES)
        };
        let item = Item {
            rank,
            tag: has_tag.then(|| self.rng.random_range(0..VALUES)),
            stamp: self.last_stamp,
        };
        Step::Put(id, item)
    }

    /// Some limits end the page early, which narrows the range that the host validates.
    fn limit(&mut self) -> u32 {
        if self.rng.random_bool(0.3) {
            self.rng.random_range(1..=3)
        } else {
            ITEMS
        }
    }

    fn own_or_any(&mut self, own: Id) -> Id {
        if self.rng.random() { own } else { self.id() }
    }

    fn id(&mut self) -> Id {
        self.rng.random_range(1..=ITEMS)
    }
}
