use std::time::{Duration, UNIX_EPOCH};

use oprc::workflow::{Flow, StepError};
use oprc::{Class, FieldMap, Lazy, Query};

/// Queries its own class while it has changes.
#[oprc::class]
pub struct Booking {
    show: String,
    code: Option<String>,
    note: Lazy<String>,
    extras: FieldMap<u32>,
    seats: u32,
    is_early: bool,
}

impl Default for Booking {
    fn default() -> Self {
        Self {
            show: String::new(),
            code: None,
            note: Lazy::default(),
            extras: FieldMap::new(),
            seats: 1,
            is_early: UNIX_EPOCH.elapsed().unwrap().as_secs() % 86_400 < 21_600,
        }
    }
}

fn bookings_of(show: &str) -> Query<Booking> {
    Booking::query().filter(Booking::FIELDS.show.eq(show))
}

fn count_of(show: &str) -> u64 {
    bookings_of(show).count()
}

#[oprc::methods]
impl Booking {
    /// A show has two seats.
    #[atomic]
    pub fn book(&mut self, show: String) -> Result<(), String> {
        self.show = show;
        let same_show = Self::FIELDS.show.eq(&self.show);
        if Self::query().filter(same_show).count() > 2 {
            return Err("sold out".to_owned());
        }
        Ok(())
    }

    /// Counts before the change, and then in each form that the macro recognizes.
    #[atomic]
    pub fn count_around(&mut self, show: &str) -> Vec<u64> {
        let (query, before) = (bookings_of(show), count_of(show));
        self.show.push_str(show);
        let variable = Self::query().filter(Self::FIELDS.show.eq(show));
        vec![
            before,
            variable.count(),
            count_of(show),
            self.neighbours(),
            Self::functions().count(show),
            oprc::with_changes(self, || query.count()),
        ]
    }

    fn neighbours(&self) -> u64 {
        bookings_of(&self.show).count()
    }

    /// Returns what a query sees of the changes, and the note that was replaced.
    pub fn annotate(&mut self, show: &str, note: String) -> (String, Option<u32>, String) {
        Self::FIELDS.note.expire(Some(Duration::from_hours(1)));
        let old = std::mem::replace(&mut self.note, note.into());
        show.clone_into(&mut self.show);
        *self.extras.entry("drinks").or_default() += 1;

        let drinks = || Self::FIELDS.extras.entry("drinks");
        let query = bookings_of(show).with(Self::FIELDS.note).with(drinks());
        let found = query.all().items.remove(0);
        assert_eq!(self.extras.len(), 1);
        let note = found.get(Self::FIELDS.note).unwrap();
        (note, found.get(drinks()), String::clone(&old))
    }

    pub fn note(&self) -> String {
        self.note.clone()
    }

    /// The macro does not follow a function pointer.
    pub fn count_unseen(&mut self, show: &str, books: bool) -> u64 {
        let count: fn(&str) -> u64 = count_of;
        if books {
            self.show.push_str(show);
        }
        count(show)
    }

    pub fn cancel_and_count(&mut self) -> u64 {
        oprc::delete_object();
        self.neighbours()
    }

    pub fn book_in_step(flow: &Flow<Self>, show: &str) -> Result<u64, StepError> {
        Ok(flow.step("book", |this| {
            this.show.push_str(show);
            count_of(show)
        }))
    }

    pub fn set_code(&mut self, code: String) {
        self.code = Some(code);
    }

    /// Returns whether another booking has the code.
    pub fn is_refused(id: &str, code: String) -> bool {
        let result = Self::try_at(id).set_code(code);
        result.is_err_and(|error| error.is_unique_violation())
    }

    #[readonly]
    pub fn count(show: &str) -> u64 {
        count_of(show)
    }

    #[readonly]
    pub fn count_notes(note: &str) -> u64 {
        let has_note = Self::FIELDS.note.eq(note);
        Self::query().filter(has_note).scan().count()
    }

    #[readonly]
    pub fn count_without_index(seats: u32) -> u64 {
        Self::query().filter(Self::FIELDS.seats.eq(&seats)).count()
    }

    /// Returns the ids at once, and in pages of one.
    #[readonly]
    pub fn ids(show: &str) -> [Vec<String>; 2] {
        let (mut query, mut paged) = (bookings_of(show).snapshot(), Vec::new());
        let all = query.all().ids();
        loop {
            let page = query.find(1);
            paged.extend(page.ids());
            let Some(next) = page.next else {
                return [all, paged];
            };
            query = query.after(next);
        }
    }
}
