//! What the code of a workflow has done with the steps that it has begun.
//!
//! A step is *owed* until the code waits for it, races it or abandons it, or until another step
//! fails. A dropped step is abandoned if it has lost a race, and left to the host after a failure.
//! One that is still owed at the end of the method is shown to the host, which refuses that end.
//!
//! Sleeps and signals are set aside whenever the code does not wait for them. So a step takes a
//! signal only at the moment at which the code gets it.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::rc::Rc;

use crate::bindings::odgm::workflows::{self, Completion};

/// What a step does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A call or a task.
    Work,
    /// A sleep or a signal.
    Wait,
}

/// The steps that the code can still wait for, and the dropped ones that are owed.
#[derive(Default)]
pub(super) struct Steps {
    begun: BTreeMap<String, Begun>,
    /// The number of ends that the host has returned.
    ends: usize,
}

struct Begun {
    progress: Progress,
    duty: Duty,
}

enum Progress {
    Running,
    SetAside,
    Ended { order: usize, end: Rc<Completion> },
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Duty {
    Owed,
    /// Dropped while it was owed. No later failure excuses that.
    Neglected,
    /// Another step has failed while it was owed.
    Excused,
    Settled,
}

impl Steps {
    /// Adds a step that the host has just begun.
    pub(super) fn begin(&mut self, name: &str, kind: Kind) {
        let mut step = Begun {
            progress: Progress::Running,
            duty: Duty::Owed,
        };
        if kind == Kind::Wait {
            step.set_aside(name);
        }
        self.begun.insert(name.to_owned(), step);
    }

    /// Waits for the first of these steps, and sets the others aside. Returns its index and its
    /// end.
    pub(super) fn race(&mut self, names: &[&str]) -> (usize, Rc<Completion>) {
        for name in names {
            self.step(name).resume(name);
        }
        let (winner, end) = loop {
            match self.first_end(names) {
                Some(first) => break first,
                None => self.await_next(),
            }
        };
        for name in names {
            let step = self.step(name);
            step.set_aside(name);
            step.duty = Duty::Settled;
        }
        (winner, end)
    }

    /// Notes that the code gets a failure.
    pub(super) fn fail(&mut self) {
        for sibling in self.begun.values_mut() {
            if sibling.duty == Duty::Owed {
                sibling.duty = Duty::Excused;
            }
        }
    }

    /// Gives up a step for good.
    pub(super) fn abandon(&mut self, name: &str) {
        self.begun.remove(name);
        workflows::abandon(name);
    }

    /// Notes that the code can no longer wait for a step.
    pub(super) fn release(&mut self, name: &str) {
        let Some(step) = self.begun.get_mut(name) else {
            return;
        };
        match (step.duty, &step.progress) {
            (Duty::Owed | Duty::Neglected, _) => {
                step.duty = Duty::Neglected;
                return;
            }
            (_, Progress::Ended { .. }) => {}
            (Duty::Excused, _) => workflows::leave(name),
            (Duty::Settled, _) => workflows::abandon(name),
        }
        self.begun.remove(name);
    }

    /// Precedes a return, or a continuation as new.
    pub(super) fn finish(&mut self) {
        for (name, step) in &mut self.begun {
            match step.duty {
                Duty::Owed | Duty::Neglected => workflows::resume(name),
                Duty::Excused => workflows::leave(name),
                Duty::Settled => step.set_aside(name),
            }
        }
    }

    fn first_end(&self, names: &[&str]) -> Option<(usize, Rc<Completion>)> {
        let ended = |(index, name): (usize, &&str)| match &self.begun[*name].progress {
            Progress::Ended { order, end } => Some((*order, index, end)),
            Progress::Running | Progress::SetAside => None,
        };
        let ends = names.iter().enumerate().filter_map(ended);
        let (_, index, end) = ends.min_by_key(|(order, ..)| *order)?;
        Some((index, Rc::clone(end)))
    }

    fn await_next(&mut self) {
        flush_output();
        let end = workflows::next();
        self.ends += 1;
        if let Some(step) = self.begun.get_mut(&end.step) {
            step.progress = Progress::Ended {
                order: self.ends,
                end: Rc::new(end),
            };
        }
    }

    fn step(&mut self, name: &str) -> &mut Begun {
        let step = self.begun.get_mut(name);
        step.expect("a step is known until it is dropped")
    }
}

impl Begun {
    fn set_aside(&mut self, name: &str) {
        if matches!(self.progress, Progress::Running) {
            workflows::set_aside(name);
            self.progress = Progress::SetAside;
        }
    }

    fn resume(&mut self, name: &str) {
        if matches!(self.progress, Progress::SetAside) {
            workflows::resume(name);
            self.progress = Progress::Running;
        }
    }
}

/// Passes an unfinished line to the host, which decides by the moment of a write whether it is
/// replayed.
pub(super) fn flush_output() {
    let _ = io::stdout().flush(); // a lost log line must not stop the workflow
}
