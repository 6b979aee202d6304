//! Lets the events of a model happen in every possible order, or in random order. No order may lead
//! to a wrong state, or to one from which the model cannot come to rest.

use std::collections::{HashMap, HashSet, VecDeque};
use std::fmt::Debug;
use std::mem::{Discriminant, discriminant};

use proptest::prelude::*;

/// The share of faults in a random order.
const FAULTS_SHARE: f64 = 0.2;
/// Events until a model is at rest once the faults end.
const LAST_EVENTS_MAX: usize = 20_000;

/// A model of a protocol. A test chooses which of the possible events happens next.
pub(crate) trait EventModel: Clone {
    type Event: Debug;

    /// Two states with the same number have the same future.
    fn fingerprint(&self) -> u64;

    /// What can happen next without a fault. Empty if the model is at rest.
    fn next_events(&self) -> Vec<Self::Event>;

    /// The faults that can happen next.
    fn next_faults(&self) -> Vec<Self::Event>;

    /// Lets an event happen.
    ///
    /// # Errors
    /// A rule was broken.
    fn step(&mut self, event: &Self::Event) -> Result<(), String>;

    /// Checks the state of a model at rest.
    ///
    /// # Errors
    /// Something is wrong, or not finished.
    fn check_rest(&self) -> Result<(), String>;
}

/// How a state was reached first.
struct Origin<E> {
    before: usize,
    event: Option<E>,
}

/// All states that a model can reach.
pub(crate) struct States<E> {
    /// The kinds of all events that happened.
    pub(crate) kinds: HashSet<Discriminant<E>>,
    origins: Vec<Origin<E>>,
    numbers: HashMap<u64, usize>,
    /// The states from which each state is reached in one step.
    before: Vec<Vec<u32>>,
    /// States at rest.
    finished: Vec<usize>,
}

impl<E: Debug> States<E> {
    /// Runs a model in every order. Returns the states.
    ///
    /// # Errors
    /// The first wrong state, or one from which the model cannot come to rest, with the shortest
    /// way to it.
    pub(crate) fn explore(first: impl EventModel<Event = E>) -> Result<Self, String> {
        let mut states = Self {
            kinds: HashSet::new(),
            origins: Vec::new(),
            numbers: HashMap::new(),
            before: Vec::new(),
            finished: Vec::new(),
        };
        let mut queue = VecDeque::new();
        states.add(&first, 0, None);
        queue.push_back((0, first));
        while let Some((number, model)) = queue.pop_front() {
            let events = model.next_events();
            if events.is_empty() {
                model
                    .check_rest()
                    .map_err(|problem| states.describe(number, &problem))?;
                states.finished.push(number);
                continue;
            }
            for event in events.into_iter().chain(model.next_faults()) {
                let mut next = model.clone();
                next.step(&event)
                    .map_err(|problem| states.describe(number, &format!("{event:?}: {problem}")))?;
                states.kinds.insert(discriminant(&event));
                let known = states.origins.len();
                let next_number = states.add(&next, number, Some(event));
                states.before[next_number].push(number as u32);
                if next_number == known {
                    queue.push_back((next_number, next));
                }
            }
        }
        match states.find_stuck() {
            Some(stuck) => Err(states.describe(stuck, "the model cannot come to rest any longer")),
            None => Ok(states),
        }
    }

    /// Number of states.
    pub(crate) fn count(&self) -> usize {
        self.origins.len()
    }

    fn add(
        &mut self,
        model: &impl EventModel<Event = E>,
        before: usize,
        event: Option<E>,
    ) -> usize {
        let next = self.origins.len();
        let number = *self.numbers.entry(model.fingerprint()).or_insert(next);
        if number == next {
            self.origins.push(Origin { before, event });
            self.before.push(Vec::new());
        }
        number
    }

    /// A state from which the model cannot come to rest.
    fn find_stuck(&self) -> Option<usize> {
        let mut can_finish = vec![false; self.origins.len()];
        let mut queue = self.finished.clone();
        while let Some(state) = queue.pop() {
            if !std::mem::replace(&mut can_finish[state], true) {
                queue.extend(self.before[state].iter().map(|state| *state as usize));
            }
        }
        can_finish.iter().position(|can_finish| !can_finish)
    }

    /// The way to a state.
    fn describe(&self, state: usize, problem: &str) -> String {
        let mut events = Vec::new();
        let mut state = state;
        while let Origin {
            before,
            event: Some(event),
        } = &self.origins[state]
        {
            events.push(format!("{event:?}"));
            state = *before;
        }
        events.reverse();
        format!(
            "after {} events: {problem}\n{}",
            events.len(),
            events.join("\n")
        )
    }
}

/// Selects one of the events that can happen next.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Choice {
    is_fault: bool,
    /// Modulo their number.
    which: u16,
}

/// A random order of up to `events_max` events.
pub(super) fn random_order(events_max: usize) -> impl Strategy<Value = Vec<Choice>> {
    let choice = (prop::bool::weighted(FAULTS_SHARE), any::<u16>());
    prop::collection::vec(
        choice.prop_map(|(is_fault, which)| Choice { is_fault, which }),
        0..events_max,
    )
}

/// Lets the events of `order` happen, and then others without faults until the model is at rest.
/// `seed` selects them.
///
/// # Errors
/// Something went wrong, or the model does not come to rest.
pub(super) fn run_to_rest(
    mut model: impl EventModel,
    order: Vec<Choice>,
    mut seed: u64,
) -> Result<(), String> {
    for choice in order {
        step(&mut model, choice)?;
    }
    for _ in 0..LAST_EVENTS_MAX {
        seed = seed
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        if !step(
            &mut model,
            Choice {
                is_fault: false,
                which: (seed >> 48) as u16,
            },
        )? {
            return model.check_rest();
        }
    }
    Err("the model does not come to rest".into())
}

/// Lets one of the possible events happen. Returns `false` if there is none.
fn step(model: &mut impl EventModel, choice: Choice) -> Result<bool, String> {
    let mut events = if choice.is_fault {
        model.next_faults()
    } else {
        model.next_events()
    };
    if events.is_empty() {
        return Ok(false);
    }
    let event = events.swap_remove(usize::from(choice.which) % events.len());
    model
        .step(&event)
        .map_err(|problem| format!("{event:?}: {problem}"))?;
    Ok(true)
}
