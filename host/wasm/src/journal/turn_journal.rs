//! Records the inputs of a run, and gives a later run the same ones.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use oprc_types::catalog::ConfigEntry;
use oprc_types::error::{Code, Problem};
use oprc_types::limits::TURN_ANSWERS_BYTES_MAX;
use parking_lot::Mutex;
use prost::Message;
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use super::effect_list::EffectList;
use super::polls::Polls;
use super::record::{
    Answer, AnswerRecord, ClockReading, ConfigRecord, InputsRecord, other_question,
};
use super::response_journal::{NextRequest, ResponseJournal};

/// Bytes of a question's hash that are stored.
const HASH_BYTES: usize = 16;

/// The inputs of one turn: what its run was given, and what an earlier run was given before.
pub struct Journal {
    /// The turn's random numbers are derived from it.
    seed: [u8; 32],
    inputs: Mutex<Inputs>,
    responses: Arc<ResponseJournal>,
    effects: Arc<EffectList>,
}

#[derive(Default)]
struct Inputs {
    /// In the order of [`Clock`].
    clocks: [Readings; 3],
    /// Answers that an earlier run got and this run has not, encoded and ordered by number.
    recorded: VecDeque<(u32, Bytes)>,
    /// Number of questions of this run.
    questions: u32,
    /// Answers that are not stored yet, encoded.
    new: Vec<Bytes>,
    /// Size of all answers of the turn.
    bytes: usize,
    polls: Polls,
    /// The configuration that this run or an earlier one has read.
    config: Option<ConfigRecord>,
    /// `config` is not stored yet.
    has_new_config: bool,
    /// See [`Journal::start_ms`].
    start_ms: Option<u64>,
    /// See [`Journal::found_timers`].
    found_timers: Vec<String>,
}

/// The readings of one clock.
#[derive(Default)]
struct Readings {
    /// Those of an earlier run that this run has not repeated yet.
    recorded: VecDeque<ClockReading>,
    /// Those that are not stored yet.
    new: Vec<ClockReading>,
    /// Number of readings of this run.
    count: u32,
    last: Option<u64>,
}

/// A clock that a turn reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clock {
    /// Nanoseconds since the Unix epoch.
    Wall,
    /// Nanoseconds since the turn first read it.
    Monotonic,
    /// Milliseconds until the turn's deadline.
    Deadline,
}

/// A question that has no recorded answer.
#[derive(Debug)]
pub struct Question {
    number: u32,
    hash: Bytes,
}

/// What the journal knows about a question.
#[derive(Debug)]
pub enum Asked {
    /// An earlier run got this answer.
    Recorded(Answer),
    /// Nothing. The answer must be recorded with [`Journal::record`].
    New(Question),
}

impl Readings {
    /// Readings that are recorded exactly. Later ones change in steps of `step`, so that a loop
    /// that waits for a clock does not fill the memory.
    const EXACT_MAX: u32 = 1_000;

    fn read(&mut self, step: u64, live: impl FnOnce() -> u64) -> u64 {
        self.count = self.count.saturating_add(1);
        if let Some(reading) = self.recorded.front_mut() {
            let value = reading.value;
            reading.count = reading.count.saturating_sub(1);
            if reading.count == 0 {
                self.recorded.pop_front();
            }
            self.last = Some(value);
            return value;
        }
        let mut value = live();
        if let Some(last) = self.last
            && self.count > Self::EXACT_MAX
            && last.abs_diff(value) < step
        {
            value = last;
        }
        self.last = Some(value);
        match self
            .new
            .last_mut()
            .filter(|reading| reading.value == value && reading.count < u32::MAX)
        {
            Some(reading) => reading.count += 1,
            None => self.new.push(ClockReading { value, count: 1 }),
        }
        value
    }
}

impl Inputs {
    /// Takes the recorded answer to the next question, which has this number. A later record
    /// replaces an earlier one.
    fn take_recorded(&mut self, number: u32) -> Option<Bytes> {
        let mut found = None;
        while self.recorded.front().is_some_and(|first| first.0 == number) {
            found = self.recorded.pop_front();
        }
        found.map(|(_, encoded)| encoded)
    }
}

impl Journal {
    /// The journal of a turn's first run.
    pub fn new(seed: [u8; 32]) -> Self {
        Self {
            seed,
            inputs: Mutex::default(),
            responses: Arc::default(),
            effects: Arc::default(),
        }
    }

    /// The journal of a run that repeats an earlier one with these stored inputs.
    ///
    /// # Errors
    /// `internal` if the inputs cannot be decoded.
    pub fn replay(seed: [u8; 32], stored: &[Bytes]) -> Result<Self, Problem> {
        let mut inputs = Inputs::default();
        let mut responses = Vec::new();
        for record in stored {
            let record: InputsRecord = decode(record)?;
            let readings = [record.wall_clock, record.monotonic_clock, record.deadline];
            for (clock, readings) in inputs.clocks.iter_mut().zip(readings) {
                clock.recorded.extend(readings);
            }
            for encoded in record.answers {
                let answer: AnswerRecord = decode(&encoded)?;
                inputs.bytes += answer.bytes();
                inputs.recorded.push_back((answer.number, encoded));
            }
            inputs.polls.add_recorded(record.polls);
            inputs.start_ms = inputs.start_ms.or(record.start_ms);
            inputs.config = record.config.or(inputs.config);
            responses.extend(record.responses);
        }
        inputs.recorded.shrink_to_fit();
        let answers = inputs.recorded.make_contiguous();
        answers.sort_by_key(|(number, _)| *number);
        let responses = Arc::new(ResponseJournal::replay(responses));
        Ok(Self {
            inputs: Mutex::new(inputs),
            responses,
            ..Self::new(seed)
        })
    }

    /// Continues the list of effects of earlier runs.
    #[must_use]
    pub fn with_effects(self, effects: Arc<EffectList>) -> Self {
        Self { effects, ..self }
    }

    /// The effects of the turn.
    pub fn effects(&self) -> &Arc<EffectList> {
        &self.effects
    }

    /// The turn's random numbers are derived from this.
    pub fn seed(&self) -> [u8; 32] {
        self.seed
    }

    /// Reads a clock. `live` gives its current value, in the unit of `clock`.
    pub fn read_clock(&self, clock: Clock, live: impl FnOnce() -> u64) -> u64 {
        let step = if clock == Clock::Deadline {
            10
        } else {
            10_000_000
        };
        self.inputs.lock().clocks[clock as usize].read(step, live)
    }

    /// The last value that the turn has read from a clock.
    pub(super) fn last_reading(&self, clock: Clock) -> Option<u64> {
        let readings = &self.inputs.lock().clocks[clock as usize];
        readings.last.filter(|_| readings.recorded.is_empty())
    }

    /// The configuration that an earlier run has read. If there was none, this run reads `current`.
    pub(crate) fn read_config(&self, current: &[ConfigEntry]) -> Vec<ConfigEntry> {
        let mut inputs = self.inputs.lock();
        if let Some(record) = &inputs.config {
            return record.entries.clone();
        }
        inputs.config = Some(ConfigRecord {
            entries: current.to_vec(),
        });
        inputs.has_new_config = true;
        current.to_vec()
    }

    /// When the first run of the turn began, in milliseconds since the Unix epoch. If that is not
    /// known yet, it is `own_ms`.
    pub fn start_ms(&self, own_ms: u64) -> u64 {
        *self.inputs.lock().start_ms.get_or_insert(own_ms)
    }

    /// The run was told that its object has a committed timer of this name.
    pub fn add_found_timer(&self, name: &str) {
        self.inputs.lock().found_timers.push(name.to_owned());
    }

    /// The timers that the run was told about. They are not stored: they must exist when the object
    /// is locked, and then remain until the turn ends.
    pub fn found_timers(&self) -> Vec<String> {
        self.inputs.lock().found_timers.clone()
    }

    /// Numbers the next question of the run, and looks for its recorded answer. `question`
    /// identifies it.
    ///
    /// # Errors
    /// `nondeterministic-replay` if an earlier run asked something else in its place. `internal` if
    /// its answer cannot be decoded.
    pub fn ask(&self, question: &[&[u8]]) -> Result<Asked, Problem> {
        let hash = hash(question);
        let mut inputs = self.inputs.lock();
        let number = inputs.questions;
        inputs.questions += 1;
        let Some(encoded) = inputs.take_recorded(number) else {
            return Ok(Asked::New(Question { number, hash }));
        };
        let record: AnswerRecord = decode(&encoded)?;
        match record.answer {
            Some(answer) if record.question == hash => Ok(Asked::Recorded(answer)),
            _ => Err(other_question()),
        }
    }

    /// Records the answer that the run is given.
    ///
    /// # Errors
    /// `write-limit` if the turn got more than [`TURN_ANSWERS_BYTES_MAX`].
    pub fn record(&self, question: Question, answer: Answer) -> Result<(), Problem> {
        let Question { number, hash } = question;
        let record = AnswerRecord {
            number,
            question: hash,
            answer: Some(answer),
        };
        let encoded = record.encode_to_vec(); // before the lock, because it can be large
        let mut inputs = self.inputs.lock();
        inputs.bytes += record.bytes();
        if inputs.bytes > TURN_ANSWERS_BYTES_MAX {
            let detail = format!(
                "the method got more than {TURN_ANSWERS_BYTES_MAX} bytes from other objects and functions"
            );
            return Err(Problem::new(Code::WriteLimit, detail)
                .hint("read less per call, or list the method in `readonly` if it only reads"));
        }
        inputs.new.push(encoded.into());
        Ok(())
    }

    /// The approximate size in memory: answers, HTTP responses, polls and readings of clocks.
    pub fn bytes(&self) -> usize {
        let inputs = self.inputs.lock();
        let clocks = inputs.clocks.iter();
        let readings = clocks.map(|clock| clock.recorded.capacity() + clock.new.capacity());
        let clock_bytes = readings.sum::<usize>() * size_of::<ClockReading>();
        inputs.bytes + inputs.polls.bytes() + clock_bytes + self.responses.bytes()
    }

    /// Numbers the next HTTP request of the run, and looks for its recorded outcome. `request`
    /// identifies it.
    ///
    /// # Errors
    /// Those of [`ResponseJournal::next`].
    pub(crate) fn request(&self, request: &[&[u8]]) -> Result<NextRequest, Problem> {
        self.responses.next(hash(request))
    }

    /// The HTTP responses that the turn got.
    pub fn responses(&self) -> &Arc<ResponseJournal> {
        &self.responses
    }

    /// Which of several things an earlier run saw ready in the place of the next poll. `None` if it
    /// did not get so far. Then the result must be recorded with [`Self::record_poll`].
    ///
    /// # Errors
    /// `nondeterministic-replay` if that run waited for other things.
    pub(crate) fn next_poll(&self, pollables: u32) -> Result<Option<Vec<u32>>, Problem> {
        self.inputs.lock().polls.next(pollables)
    }

    /// Records which of several things were ready.
    pub(crate) fn record_poll(&self, pollables: u32, ready: &[u32]) {
        self.inputs.lock().polls.record(pollables, ready);
    }

    /// Prepares for an effect: waits for the rest of responses that have begun to arrive, for a
    /// short time.
    ///
    /// # Errors
    /// Why the run must end without the effect.
    pub async fn before_effect(&self, until: Instant) -> Result<(), Problem> {
        self.responses.received(until).await;
        self.responses.failure().map_or(Ok(()), Err)
    }

    /// Takes the inputs that are not stored yet, with the changes of [`Self::effects`]. `None` if
    /// there are no such inputs.
    pub fn take_new(&self) -> Option<Bytes> {
        let inputs = self.take_inputs();
        (inputs.encoded_len() > 0).then(|| self.encode(inputs))
    }

    /// Like [`Self::take_new`], for the entry that locks the object. That is written also without
    /// inputs.
    pub fn take_first(&self) -> Bytes {
        let start_ms = self.inputs.lock().start_ms;
        self.encode(InputsRecord {
            start_ms,
            ..self.take_inputs()
        })
    }

    fn encode(&self, mut inputs: InputsRecord) -> Bytes {
        inputs.effects = self.effects.take_new();
        inputs.encode_to_vec().into()
    }

    fn take_inputs(&self) -> InputsRecord {
        let mut inputs = self.inputs.lock();
        let has_new_config = std::mem::take(&mut inputs.has_new_config);
        let [wall, monotonic, deadline] = &mut inputs.clocks;
        InputsRecord {
            wall_clock: std::mem::take(&mut wall.new),
            monotonic_clock: std::mem::take(&mut monotonic.new),
            deadline: std::mem::take(&mut deadline.new),
            answers: std::mem::take(&mut inputs.new),
            polls: inputs.polls.take_new(),
            start_ms: None,
            config: inputs.config.as_ref().filter(|_| has_new_config).cloned(),
            // Last, and under the same lock: a response that a poll has shown is recorded.
            responses: self.responses.take_new(),
            effects: Vec::new(),
        }
    }

    /// Whether the run has got every answer that an earlier run got. A run that ends before is not
    /// the same turn.
    pub fn is_repeated(&self) -> bool {
        self.inputs.lock().recorded.is_empty() && self.responses.is_repeated()
    }
}

/// Identifies a question or a request.
fn hash(parts: &[&[u8]]) -> Bytes {
    Bytes::copy_from_slice(&hash_parts(parts).finalize()[..HASH_BYTES])
}

/// Begins a SHA-256 with the parts, each preceded by its length. Stored ids depend on it, so it
/// must never change.
pub fn hash_parts(parts: &[&[u8]]) -> Sha256 {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    hash
}

fn decode<R: Message + Default>(stored: &Bytes) -> Result<R, Problem> {
    R::decode(stored.clone()).map_err(|error| {
        let detail = format!("the stored inputs of the turn cannot be read: {error}");
        Problem::new(Code::Internal, detail)
    })
}

/// The effects that were stored with these inputs. Unreadable inputs are skipped: their turn must
/// still be released.
pub fn stored_effects(stored: &[Bytes]) -> EffectList {
    let records = stored
        .iter()
        .filter_map(|record| decode::<InputsRecord>(record).ok());
    EffectList::of_stored(records.flat_map(|record| record.effects))
}

#[cfg(test)]
#[path = "turn_journal_tests.rs"]
mod tests;
