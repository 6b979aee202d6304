//! Records what a run of a live method reads, so that its gateway knows when to run it again.

use std::sync::Arc;

use oprc_types::dependencies::Dependencies;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, MethodName};
use oprc_types::read_set::{Dependency, ReadSet};
use oprc_types::wire::{Invoked, Tag};
use oprc_wasm::ObjectRead;
use oprc_wasm::journal::Answer;
use parking_lot::Mutex;

/// The dependencies of one run so far.
#[derive(Clone, Default)]
pub(crate) struct LiveReads(Arc<Mutex<Dependencies>>);

impl LiveReads {
    pub(crate) fn add(&self, dependency: Dependency) {
        self.0.lock().extend([dependency]);
    }

    /// Adds a read of other objects. A failed one has no `answer`.
    pub(super) fn add_read(&self, class: &ClassName, read: &ObjectRead, answer: Option<&Answer>) {
        let conditions = match read {
            ObjectRead::Field(id, _) => return self.add(Dependency::on_object(class, id.as_str())),
            ObjectRead::List(_) => return self.add(Dependency::on_class(class.as_str())),
            ObjectRead::Find { query, .. } => &query.conditions,
            ObjectRead::Count { conditions, .. } => conditions,
        };
        let page = match answer {
            Some(Answer::Matches(page)) => Some(page),
            _ => None,
        };
        self.0
            .lock()
            .extend(Dependency::of_query(class, conditions, page));
    }

    /// Takes over the reads of a nested call.
    pub(super) fn add_call(&self, outcome: &mut Result<Invoked, Problem>) {
        if let Some(reads) = Invoked::reads_of(outcome).take() {
            self.0.lock().extend(reads.dependencies);
        }
    }

    /// Adds the reads to the outcome of the run, which has seen its own object at `tag`.
    pub(crate) fn report(&self, tag: Tag, outcome: &mut Result<Invoked, Problem>) {
        *Invoked::reads_of(outcome) = Some(Box::new(ReadSet {
            dependencies: self.0.lock().as_set().iter().cloned().collect(),
            incarnation: tag.incarnation,
            version: tag.version,
        }));
    }
}

/// The error of a subscription to a method that may write.
pub(crate) fn cannot_be_live(method: &MethodName) -> Problem {
    let detail = format!("{method} may write, so a client cannot subscribe to it");
    Problem::not_run(Code::Invalid, detail)
        .public()
        .hint("mark it with @readonly (Rust: `&self`), or list it in `readonly` in the manifest")
}
