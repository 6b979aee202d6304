//! Searches for a linearization of a history, with the algorithm of Wing and Gong and the additions
//! of Lowe ("Testing for linearizability", 2017): a list of the operations not yet placed, and a
//! cache of visited positions.
//!
//! A position is the set of placed operations and the resulting state. The next operation can be
//! any that was invoked before the earliest completion among the unplaced ones. Four rules prune
//! the search:
//! - An operation that fits and changes nothing is placed at once. This never excludes a solution.
//! - An operation that can never fit again, because versions only grow, makes the search backtrack
//!   at once.
//! - Operations with an unknown outcome are placed only if no other choice makes progress.
//! - Among those with the same action, only the earliest is tried. It can replace any later one.

use std::collections::{HashMap, HashSet};
use std::fmt;

use super::model::{Action, Outcome, State, Step, step};
use super::operation::Operation;

/// The search gives up after this many positions, which take some hundred MiB. A typical history
/// needs about one position for each operation.
const POSITIONS_MAX: usize = 8_000_000;

/// Why a history is not accepted. `Display` shows where the longest partial linearization ends.
#[derive(Debug, Clone)]
pub struct Violation {
    /// False if the search gave up without a result.
    pub is_certain: bool,
    /// The largest number of operations that were placed, and the number that must be.
    pub placed: (usize, usize),
    /// The state at the end of the longest partial linearization.
    pub state: State,
    /// The last operations of that linearization, in order.
    pub before: Vec<Operation>,
    /// The operations that could come next.
    pub stuck: Vec<Operation>,
}

/// Searches for a linearization of `operations` that begins with the state `initial`. Returns the
/// number of visited positions.
///
/// # Errors
/// [`Violation`] if none is found.
pub fn check(initial: State, operations: &[Operation]) -> Result<usize, Violation> {
    Search::new(initial, operations).run()
}

struct Search {
    /// The operations that must be placed, ordered by invocation, followed by those with an unknown
    /// outcome.
    operations: Vec<Operation>,
    /// The number of operations that must be placed.
    required: usize,
    events: Events,
    guesses: Vec<Guess>,
    state: State,
    /// A hash of the set of placed operations: the exclusive or of their random numbers.
    placed: u128,
    tried: HashSet<(u128, State)>,
    path: Vec<Placed>,
    /// The number of required operations on the current path.
    explained: usize,
    positions: usize,
    best: Option<Violation>,
}

/// Operations of unknown outcome with the same action.
struct Guess {
    action: Action,
    /// Indexes into `Search::operations`, ordered by invocation. Those before `used` are placed.
    members: Vec<usize>,
    used: usize,
}

struct Placed {
    operation: usize,
    /// The state before the operation.
    before: State,
    from: From,
}

/// How an operation was chosen, which determines the next choice after backtracking.
#[derive(Clone, Copy)]
enum From {
    /// The operation changed nothing, so no alternative needs to be tried.
    Forced,
    /// The event of its invocation.
    Event(usize),
    /// The guess with this number.
    Guess(usize),
}

enum Choice {
    Place(usize, State, From),
    Stuck,
    Explained,
}

impl Search {
    fn new(initial: State, operations: &[Operation]) -> Self {
        let counts = |one: &&Operation| {
            // a read without a response says nothing
            one.outcome != Outcome::Failed
                && !(one.outcome == Outcome::Unknown && one.action == Action::Read)
        };
        let mut operations: Vec<Operation> = operations.iter().filter(counts).copied().collect();
        operations.sort_by_key(|one| (one.outcome == Outcome::Unknown, one.invoked));
        let required = operations.partition_point(|one| one.outcome != Outcome::Unknown);
        let mut groups: HashMap<Action, Vec<usize>> = HashMap::new();
        for (at, one) in operations.iter().enumerate().skip(required) {
            groups.entry(one.action).or_default().push(at);
        }
        let mut guesses: Vec<_> = groups
            .into_iter()
            .map(|(action, members)| Guess {
                action,
                members,
                used: 0,
            })
            .collect();
        guesses.sort_by_key(|guess| guess.members[0]);
        Self {
            events: Events::of(&operations[..required]),
            operations,
            required,
            guesses,
            state: initial,
            placed: 0,
            tried: HashSet::new(),
            path: Vec::new(),
            explained: 0,
            positions: 0,
            best: None,
        }
    }

    fn run(mut self) -> Result<usize, Violation> {
        let mut choice = self.choose();
        loop {
            choice = match choice {
                Choice::Explained => return Ok(self.positions),
                Choice::Place(operation, after, from) => {
                    self.place(operation, after, from);
                    self.choose()
                }
                Choice::Stuck => {
                    self.note_where();
                    match self.back() {
                        Some(choice) if self.positions < POSITIONS_MAX => choice,
                        rest => return Err(self.violation(rest.is_none())),
                    }
                }
            };
        }
    }

    /// The first choice at a new position.
    fn choose(&mut self) -> Choice {
        let mut at = self.events.first();
        while let Some(Event::Invoked(operation)) = self.events.get(at) {
            match self.step(operation) {
                Step::Never => return Choice::Stuck,
                Step::To(after) if after == self.state => {
                    let is_new = self.tries(operation, after);
                    return if is_new {
                        Choice::Place(operation, after, From::Forced)
                    } else {
                        Choice::Stuck
                    };
                }
                Step::To(_) | Step::NotNow => at = self.events.next(at),
            }
        }
        self.choose_from_event(self.events.first())
    }

    /// The next choice among the operations that may come next, from the event `at` on.
    fn choose_from_event(&mut self, mut at: usize) -> Choice {
        loop {
            match self.events.get(at) {
                None => return Choice::Explained,
                Some(Event::Completed(_)) => return self.choose_guess(0),
                Some(Event::Invoked(operation)) => {
                    if let Step::To(after) = self.step(operation)
                        && self.tries(operation, after)
                    {
                        return Choice::Place(operation, after, From::Event(at));
                    }
                    at = self.events.next(at);
                }
            }
        }
    }

    /// The next choice among the operations with an unknown outcome.
    fn choose_guess(&mut self, first: usize) -> Choice {
        let by = self.first_completion();
        for number in first..self.guesses.len() {
            let guess = &self.guesses[number];
            let Some(&operation) = guess.members.get(guess.used) else {
                continue;
            };
            if self.operations[operation].invoked > by {
                continue;
            }
            if let Step::To(after) = step(self.state, guess.action, Outcome::Unknown)
                && self.tries(operation, after)
            {
                return Choice::Place(operation, after, From::Guess(number));
            }
        }
        Choice::Stuck
    }

    /// The earliest completion time of the unplaced operations.
    fn first_completion(&self) -> u64 {
        let mut at = self.events.first();
        loop {
            match self.events.get(at) {
                None => return u64::MAX,
                Some(Event::Completed(operation)) => return self.operations[operation].completed,
                Some(Event::Invoked(_)) => at = self.events.next(at),
            }
        }
    }

    fn step(&self, operation: usize) -> Step {
        let Operation {
            action, outcome, ..
        } = self.operations[operation];
        step(self.state, action, outcome)
    }

    /// Whether `operation` leads to a position that was not visited yet.
    fn tries(&mut self, operation: usize, after: State) -> bool {
        self.positions += 1;
        self.tried.insert((self.placed ^ mark(operation), after))
    }

    fn place(&mut self, operation: usize, after: State, from: From) {
        self.path.push(Placed {
            operation,
            before: self.state,
            from,
        });
        self.placed ^= mark(operation);
        self.state = after;
        match from {
            From::Guess(number) => self.guesses[number].used += 1,
            From::Event(_) | From::Forced => self.events.remove(operation),
        }
        self.explained += usize::from(operation < self.required);
    }

    /// Backtracks until there is another choice.
    fn back(&mut self) -> Option<Choice> {
        loop {
            let Placed {
                operation,
                before,
                from,
            } = self.path.pop()?;
            self.placed ^= mark(operation);
            self.state = before;
            self.explained -= usize::from(operation < self.required);
            match from {
                From::Forced => self.events.restore(operation),
                From::Event(at) => {
                    self.events.restore(operation);
                    let next = self.events.next(at);
                    return Some(self.choose_from_event(next));
                }
                From::Guess(number) => {
                    self.guesses[number].used -= 1;
                    return Some(self.choose_guess(number + 1));
                }
            }
        }
    }

    /// Records the position with the longest partial linearization.
    fn note_where(&mut self) {
        const SHOWN: usize = 12;
        if self
            .best
            .as_ref()
            .is_some_and(|best| best.placed.0 >= self.explained)
        {
            return;
        }
        let last = &self.path[self.path.len().saturating_sub(SHOWN)..];
        let mut stuck = Vec::new();
        let mut at = self.events.first();
        while let Some(Event::Invoked(operation)) = self.events.get(at) {
            stuck.push(self.operations[operation]);
            at = self.events.next(at);
        }
        self.best = Some(Violation {
            is_certain: true,
            placed: (self.explained, self.required),
            state: self.state,
            before: last
                .iter()
                .map(|one| self.operations[one.operation])
                .collect(),
            stuck,
        });
    }

    fn violation(self, is_certain: bool) -> Violation {
        let best = self.best.expect("the search was stuck before it ended");
        Violation { is_certain, ..best }
    }
}

/// A fixed pseudo-random number for an operation (splitmix64, twice). Two different sets of
/// operations have the same exclusive or with a probability of 2^-128.
fn mark(operation: usize) -> u128 {
    let mix = |seed: u64| {
        let mut z = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    };
    let seed = 2 * operation as u64 + 1;
    u128::from(mix(seed)) << 64 | u128::from(mix(seed + 1))
}

#[derive(Clone, Copy)]
enum Event {
    Invoked(usize),
    Completed(usize),
}

/// The invocations and completions of the unplaced operations, ordered by time: a doubly linked
/// list in arrays. Element 0 is the sentinel. Removed elements keep their links, and are restored
/// in reverse order.
struct Events {
    all: Vec<Option<Event>>,
    next: Vec<usize>,
    previous: Vec<usize>,
    /// The indexes of each operation's invocation and completion.
    of: Vec<(usize, usize)>,
}

impl Events {
    fn of(operations: &[Operation]) -> Self {
        let mut timed: Vec<(u64, bool, usize)> = Vec::new();
        for (at, one) in operations.iter().enumerate() {
            assert!(one.invoked <= one.completed, "{one}");
            // an operation that begins at the moment at which another ends is concurrent with it
            timed.push((one.invoked, false, at));
            timed.push((one.completed, true, at));
        }
        timed.sort_unstable();
        let mut of = vec![(0, 0); operations.len()];
        let mut all = vec![None];
        for (_, is_completion, operation) in timed {
            if is_completion {
                of[operation].1 = all.len();
                all.push(Some(Event::Completed(operation)));
            } else {
                of[operation].0 = all.len();
                all.push(Some(Event::Invoked(operation)));
            }
        }
        let count = all.len();
        let next = (0..count).map(|at| (at + 1) % count).collect();
        let previous = (0..count).map(|at| (at + count - 1) % count).collect();
        Self {
            all,
            next,
            previous,
            of,
        }
    }

    fn first(&self) -> usize {
        self.next[0]
    }

    fn next(&self, at: usize) -> usize {
        self.next[at]
    }

    /// The event at `at`, or `None` at the end of the list.
    fn get(&self, at: usize) -> Option<Event> {
        self.all[at]
    }

    fn remove(&mut self, operation: usize) {
        let (invoked, completed) = self.of[operation];
        for at in [invoked, completed] {
            self.next[self.previous[at]] = self.next[at];
            self.previous[self.next[at]] = self.previous[at];
        }
    }

    fn restore(&mut self, operation: usize) {
        let (invoked, completed) = self.of[operation];
        for at in [completed, invoked] {
            self.next[self.previous[at]] = at;
            self.previous[self.next[at]] = at;
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (placed, required) = self.placed;
        if self.is_certain {
            writeln!(f, "no order of the operations explains what was seen")?;
        } else {
            writeln!(
                f,
                "no order was found that explains what was seen, and the search gave up"
            )?;
        }
        writeln!(
            f,
            "{placed} of {required} are explained and lead to {}; the last of them:",
            self.state
        )?;
        for operation in &self.before {
            writeln!(f, "  {operation}")?;
        }
        writeln!(f, "one of these would have to be next, and none fits:")?;
        for operation in &self.stuck {
            writeln!(f, "  {operation}")?;
        }
        Ok(())
    }
}
