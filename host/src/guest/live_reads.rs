//! Records what a run of a live method reads, so that its gateway knows when to run it again.

use std::sync::Arc;

use oprc_types::catalog::CatalogView;
use oprc_types::dependencies::{Dependencies, QueryRead, first_of_order};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, MethodName};
use oprc_types::indexes::{IndexField, QueryOutput};
use oprc_types::limits::QUERY_FIELDS_MAX;
use oprc_types::read_set::{Dependency, ReadSet};
use oprc_types::wire::{Condition, Invoke, Invoked, Tag};
use oprc_wasm::ObjectRead;
use oprc_wasm::journal::{Answer, ClockUse};
use parking_lot::Mutex;

/// What one run has read so far.
#[derive(Clone, Default)]
pub(crate) struct LiveReads {
    dependencies: Arc<Mutex<Dependencies>>,
    pub(super) clock: ClockUse,
    /// See [`ReadSet::expires_in_ms`].
    expires_in_ms: Arc<Mutex<Option<u64>>>,
}

impl LiveReads {
    pub(crate) fn add(&self, dependency: Dependency) {
        self.dependencies.lock().extend([dependency]);
    }

    /// Notes that a field which the run has read expires after this time, if it has an expiry.
    pub(super) fn add_expiry(&self, in_ms: Option<u64>) {
        let mut earliest = self.expires_in_ms.lock();
        *earliest = in_ms.into_iter().chain(*earliest).min();
    }

    /// As [`Self::add_expiry`], for a field that was read at `now_ms` and expires at `at_ms`. A
    /// field that had expired by then was absent, and stays so.
    pub(super) fn add_expiry_at(&self, at_ms: u64, now_ms: u64) {
        self.add_expiry(at_ms.checked_sub(now_ms).filter(|in_ms| *in_ms > 0));
    }

    /// Makes a read of other objects with `fetch`, and adds it.
    pub(super) async fn add_read<F: Future<Output = Result<Answer, Problem>>>(
        &self,
        catalog: &CatalogView,
        class: &ClassName,
        mut read: ObjectRead,
        fetch: impl FnOnce(ObjectRead) -> F,
    ) -> Result<Answer, Problem> {
        let added_key = request_order_field(&mut read);
        let mut answer = fetch(read.clone()).await;
        let mut page = match &mut answer {
            Ok(Answer::Matches(page)) => Some(page),
            _ => None,
        };

        let dependencies = match &read {
            ObjectRead::Field(id, key) => {
                vec![Dependency::on_field(class, id.as_str(), key.as_str())]
            }
            ObjectRead::List(_) => vec![Dependency::on_class(class.as_str())],
            ObjectRead::Query(request) => {
                let read = QueryRead {
                    class,
                    deployed: catalog.class(class.as_str()),
                    active: catalog.version(),
                    request,
                    page: page.as_deref(),
                };
                read.dependencies()
            }
        };
        self.dependencies.lock().extend(dependencies);

        if let Some((page, key)) = page.as_mut().zip(added_key) {
            for found in &mut page.items {
                found.fields.retain(|field| field.key != key);
                found.omitted.retain(|omitted| *omitted != key);
            }
        }
        answer
    }

    /// Takes over the reads of a nested call. Without any, it has failed before its guest ran, and
    /// may succeed after any change of `callee`.
    pub(super) fn add_call(&self, callee: &Invoke, outcome: &mut Result<Invoked, Problem>) {
        let Some(reads) = Invoked::reads_of(outcome).take() else {
            if let Ok((class, Some(object), _)) = callee.names() {
                self.add(Dependency::on_object(&class, object.as_str()));
            }
            return;
        };
        self.dependencies.lock().extend(reads.dependencies);
        if reads.has_clock {
            self.clock.note();
        }
        self.add_expiry(reads.expires_in_ms);
    }

    /// Adds the reads to the outcome of the run, which has seen its own object at `tag`.
    pub(crate) fn report(&self, tag: Tag, outcome: &mut Result<Invoked, Problem>) {
        *Invoked::reads_of(outcome) = Some(Box::new(ReadSet {
            dependencies: self.dependencies.lock().as_set().iter().cloned().collect(),
            incarnation: tag.incarnation,
            version: tag.version,
            has_clock: self.clock.is_read(),
            session_reads: Vec::new(),
            expires_in_ms: *self.expires_in_ms.lock(),
        }));
    }
}

/// Lets a query return the first field of its order, which tells where its page ends. Returns the
/// key of that field if the guest has not asked for it.
fn request_order_field(read: &mut ObjectRead) -> Option<String> {
    let ObjectRead::Query(request) = read else {
        return None;
    };
    let query = &mut request.query;
    let is_page = matches!(
        request.output,
        QueryOutput::Page(_) | QueryOutput::Objects(_)
    );
    if !is_page || query.ids.is_some() {
        return None;
    }
    let (path, _) = first_of_order(&query.order)?;
    let key = IndexField::parse(path).key().to_owned();
    let mut operators = query.conditions.iter().map(Condition::operator);
    let has_equality = operators.any(|it| it.selects_one_value() || it.has_alternatives());
    if has_equality || query.fields.contains(&key) || query.fields.len() >= QUERY_FIELDS_MAX {
        return None;
    }
    query.fields.push(key.clone());
    Some(key)
}

/// The error of a subscription to a method that may write.
pub(crate) fn cannot_be_live(method: &MethodName) -> Problem {
    let detail = format!("{method} may write, so a client cannot subscribe to it");
    Problem::not_run(Code::Invalid, detail)
        .public()
        .hint("mark it with @readonly (Rust: `&self`), or list it in `readonly` in the manifest")
}
