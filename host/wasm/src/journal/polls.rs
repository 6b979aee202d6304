//! What a turn saw when it waited for several things at once, such as responses and a timer. They
//! become ready in any order.

use std::collections::VecDeque;

use oprc_types::error::{Code, Problem};

use super::record::{PollRecord, other_question};

/// Polls of one turn that are recorded, each with the things that were ready. A replay that gets
/// past them fails.
const POLLS_MAX: usize = 65_536;

/// The polls of one turn.
#[derive(Default)]
pub(super) struct Polls {
    /// Those of an earlier run that this run has not repeated yet.
    recorded: VecDeque<PollRecord>,
    /// Those that are not stored yet.
    new: Vec<PollRecord>,
    /// Counted towards [`POLLS_MAX`].
    size: usize,
}

impl PollRecord {
    fn size(&self) -> usize {
        1 + self.ready.len()
    }
}

impl Polls {
    /// Adds the polls of an earlier run.
    pub(super) fn add_recorded(&mut self, polls: Vec<PollRecord>) {
        self.size += polls.iter().map(PollRecord::size).sum::<usize>();
        self.recorded.extend(polls);
    }

    /// What an earlier run saw in the place of the next poll, which waits for this number of
    /// things. `None` if that run did not get so far.
    ///
    /// # Errors
    /// `nondeterministic-replay` if it waited for another number of things, or if its polls are not
    /// recorded from here on.
    pub(super) fn next(&mut self, pollables: u32) -> Result<Option<Vec<u32>>, Problem> {
        let Some(first) = self.recorded.front_mut() else {
            return Ok(None);
        };
        if first.pollables == 0 {
            let detail = "an earlier run of this turn waited for several things at once too often to be repeated";
            return Err(Problem::new(Code::NondeterministicReplay, detail));
        }
        if first.pollables != pollables {
            return Err(other_question());
        }
        first.count = first.count.saturating_sub(1);
        let ready = first.ready.clone();
        if first.count == 0 {
            self.recorded.pop_front();
        }
        Ok(Some(ready))
    }

    /// Records which of several things were ready.
    pub(super) fn record(&mut self, pollables: u32, ready: &[u32]) {
        if self.size > POLLS_MAX {
            return;
        }
        let is_same = |last: &&mut PollRecord| {
            last.pollables == pollables && last.ready == ready && last.count < u32::MAX
        };
        if let Some(last) = self.new.last_mut().filter(is_same) {
            last.count += 1;
            return;
        }
        let record = PollRecord {
            pollables,
            ready: ready.to_vec(),
            count: 1,
        };
        self.size += record.size();
        self.new.push(if self.size > POLLS_MAX {
            PollRecord::default()
        } else {
            record
        });
    }

    /// The approximate size in memory. A vector of records can have twice their size.
    pub(super) fn bytes(&self) -> usize {
        self.size * 2 * size_of::<PollRecord>()
    }

    /// Takes the polls that are not stored yet.
    pub(super) fn take_new(&mut self) -> Vec<PollRecord> {
        std::mem::take(&mut self.new)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn replay(first: &mut Polls) -> Polls {
        let mut polls = Polls::default();
        polls.add_recorded(first.take_new());
        polls
    }

    #[test]
    fn later_run_sees_the_same_things_ready_and_then_goes_on() {
        let mut first = Polls::default();
        for ready in [vec![1], vec![1], vec![0, 2]] {
            first.record(3, &ready);
        }
        assert_eq!(first.new.len(), 2, "equal polls in a row share a record");
        let mut second = replay(&mut first);
        for ready in [vec![1], vec![1], vec![0, 2]] {
            assert_eq!(second.next(3).unwrap(), Some(ready));
        }
        assert_eq!(second.next(3).unwrap(), None);
    }

    #[test]
    fn poll_of_other_things_ends_the_run() {
        let mut first = Polls::default();
        first.record(3, &[1]);
        assert_eq!(
            replay(&mut first).next(2).unwrap_err().kind(),
            Code::NondeterministicReplay
        );
    }

    #[test]
    fn polls_past_the_limit_cannot_be_repeated() {
        let mut first = Polls::default();
        for n in 0..=POLLS_MAX / 2 {
            first.record(2, &[n as u32 % 2]); // two of the limit each
        }
        first.record(2, &[]);
        let mut second = replay(&mut first);
        for n in 0..POLLS_MAX / 2 {
            assert_eq!(second.next(2).unwrap(), Some(vec![n as u32 % 2]));
        }
        assert_eq!(
            second.next(2).unwrap_err().kind(),
            Code::NondeterministicReplay
        );
    }
}
