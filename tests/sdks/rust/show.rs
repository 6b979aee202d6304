//! The class `Show`, as in each language. Its methods change and replace values that expire.

use std::time::Duration;

use oprc::FieldMap;

const HOUR: Option<Duration> = Some(Duration::from_hours(1));

#[oprc::class]
#[derive(Default)]
struct Show {
    code: String,
    attempts: u32,
    queue: Vec<String>,
    seats: FieldMap<String>,
    visits: FieldMap<u32>,
    groups: FieldMap<Vec<String>>,
}

#[oprc::methods]
impl Show {
    /// Lets each field and the entry `seat` of each map expire, before it gets its value.
    pub fn hold(&mut self, seat: &str) {
        Self::FIELDS.code.expire(HOUR);
        Self::FIELDS.attempts.expire(HOUR);
        Self::FIELDS.queue.expire(HOUR);
        self.seats.expire(seat, HOUR);
        self.visits.expire(seat, HOUR);
        self.groups.expire(seat, HOUR);

        self.code = format!("{}+", self.code);
        self.attempts = 1;
        self.queue = vec![seat.to_owned()];
        if !self.seats.contains_key("closed") {
            self.seats.insert(seat, "ann".to_owned());
        }
        self.visits.insert(seat, 1);
        self.groups.insert(seat, Vec::new());
    }

    /// Changes the values that have numbers or lists.
    pub fn visit(&mut self, seat: &str) {
        self.attempts += 1;
        Self::FIELDS.queue.keep_expiry();
        self.queue.push(seat.to_owned());
        let visits = self.visits.get(seat).copied().unwrap_or(0);
        self.visits.insert(seat, visits + 1);
        self.groups.entry(seat).or_default().push("bob".to_owned());
    }

    /// Replaces `code` and the entries: that of `seats` with an equal value after a read.
    pub fn sell(&mut self, seat: &str) {
        if self.seats.get(seat).is_some_and(|owner| owner == "ann") {
            self.seats.insert(seat, "ann".to_owned());
        }
        self.code = "sold".to_owned();
        if self.visits.contains_key(seat) {
            self.visits.insert(seat, 7);
        }
        self.groups.insert(seat, vec!["ann".to_owned()]);
    }

    /// Removes the entries in three ways, and adds them again.
    pub fn reset(&mut self, seat: &str) {
        self.seats.remove(seat);
        self.seats.insert(seat, "bob".to_owned());
        let visits = self.visits.get(seat).copied().unwrap_or(0);
        self.visits.clear();
        self.visits.insert(seat, visits);
        self.groups = FieldMap::new();
        self.groups.insert(seat, Vec::new());
    }
}
