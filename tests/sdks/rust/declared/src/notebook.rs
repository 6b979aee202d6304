use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};
use std::mem;
use std::time::Duration;

use oprc::http::{ServerRequest, ServerResponse};
use oprc::workflow::{Flow, StepError};
use oprc::{Bytes, Change, Class, Due, FieldList, FieldMap, Lazy, cancel_timer, context};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A random text without digits.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Code(String);

impl Default for Code {
    fn default() -> Self {
        let bytes = RandomState::new().hash_one(0).to_le_bytes();
        Self(bytes.iter().map(|it| char::from(b'a' + it % 26)).collect())
    }
}

/// Begins as a value that cannot be stored.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Laps {
    best: f64,
    abandoned: u32,
}

impl Default for Laps {
    fn default() -> Self {
        Self {
            best: f64::INFINITY,
            abandoned: 0,
        }
    }
}

/// Has each kind of field.
#[oprc::class]
#[derive(Default)]
pub struct Notebook {
    hours: f64,
    laps: Laps,
    token: Option<String>,
    tags: HashSet<String>,
    code: Lazy<Code>,
    draft: Lazy<Vec<String>>,
    fair_copy: Lazy<Vec<String>>,
    pages: FieldMap<String>,
    archive: FieldMap<String>,
    lines: FieldList<u32>,
    old_lines: FieldList<u32>,
}

#[oprc::methods]
impl Notebook {
    /// Has the name of a function of the C library.
    pub fn log(&mut self, hours: f64) -> f64 {
        self.hours += hours;
        self.hours
    }

    pub fn score(&self, votes: f64) -> f64 {
        votes.ln()
    }

    pub fn divide(&mut self, by: f64) {
        self.hours /= by;
    }

    pub fn lap(&mut self, seconds: Option<f64>) -> u32 {
        match seconds {
            Some(seconds) => self.laps.best = self.laps.best.min(seconds),
            None => self.laps.abandoned += 1,
        }
        self.laps.abandoned
    }

    pub fn burn_outside_a_step(_: &Flow<Self>) -> Result<(), StepError> {
        oprc::delete_object();
        Ok(())
    }

    pub fn code(&self) -> String {
        self.code.0.clone()
    }

    pub fn tag(&mut self, tags: &[String]) {
        self.tags.extend(tags.iter().cloned());
    }

    /// Writes a page, and fails afterwards if its text is `bad`.
    pub fn write(&mut self, key: &str, text: Option<&str>) -> Result<(), String> {
        match text {
            Some(text) => self.pages.insert(key, text.to_owned()),
            None => self.pages.remove(key),
        };
        self.draft.push(key.to_owned());
        self.lines.push_back(self.draft.len() as u32);
        match text {
            Some("bad") => Err("refused".to_owned()),
            _ => Ok(()),
        }
    }

    /// Returns the keys with this prefix, as they are after some changes.
    pub fn edit(&mut self, added: &[String], removed: &str, prefix: &str) -> Vec<String> {
        self.pages
            .extend(added.iter().map(|key| (key, String::new())));
        self.pages.remove(removed);
        let pages = self.pages.starting_with(prefix);
        pages.map(|(key, _)| key.to_owned()).collect()
    }

    /// Moves values between fields.
    pub fn shelve(&mut self) {
        self.archive = mem::take(&mut self.pages);
        mem::swap(&mut self.lines, &mut self.old_lines);
        mem::swap(&mut self.draft, &mut self.fair_copy);
    }

    pub fn reset(&mut self) {
        *self = Self::default();
    }

    pub fn burn(&mut self) -> usize {
        oprc::delete_object();
        self.hours = 1.0;
        self.lines.len()
    }

    pub fn contents(&self) -> String {
        let Self { pages, archive, .. } = self;
        let Self { draft, lines, .. } = self;
        let (old_lines, fair_copy) = (&self.old_lines, &self.fair_copy);
        format!("{pages:?} {lines:?} {draft:?} | {archive:?} {old_lines:?} {fair_copy:?}")
    }

    /// Sets a token for a minute, and returns the earlier one.
    pub fn sign_in(&mut self, token: &str) -> Option<String> {
        Self::FIELDS.token.expire(Some(Duration::from_mins(1)));
        self.token.replace(token.to_owned())
    }

    /// Sets a token that does not expire, and returns the earlier one.
    pub fn stay_signed_in(&mut self, token: &str) -> Option<String> {
        self.token.replace(token.to_owned())
    }

    /// Logs hours in a minute.
    pub fn plan(&mut self, hours: f64) {
        Self::timer("plan", Duration::from_mins(1)).log(hours);
    }

    pub fn settings(&self) -> [Option<String>; 2] {
        ["KEY", "CURRENCY"].map(oprc::config)
    }

    pub fn drop_plan(&mut self) -> bool {
        cancel_timer("plan")
    }

    /// Logs hours in another notebook, at once and by a message. Then it fails.
    pub fn log_and_fail(&mut self, other: &str) -> Result<(), ()> {
        Self::at(other).log(1.0);
        Self::message(other, Due::Now).log(10.0);
        Err(())
    }

    #[atomic]
    pub fn log_and_fail_as_one(&mut self, other: &str) -> Result<(), ()> {
        self.log_and_fail(other)
    }

    #[atomic]
    pub fn ignore_failure(&mut self, other: &str, third: &str) {
        Self::at(other).log_and_fail(third).ok();
    }

    pub fn call_itself(&mut self) -> String {
        let error = Self::try_at(context::id()).log(1.0).unwrap_err();
        error.to_string()
    }

    pub fn emit_in_read(&self) {
        oprc::emit("read", &());
    }

    pub fn checksum(&self, data: Bytes) -> Bytes {
        vec![data.iter().fold(0, |sum, byte| sum ^ byte)].into()
    }

    /// The manifest's trigger calls it.
    #[private]
    fn indexed(&mut self, change: Change) {
        let text = String::from_utf8_lossy(&change.new.unwrap()).into_owned();
        self.archive.insert(change.object, text);
    }

    #[http]
    fn serve(request: ServerRequest) -> ServerResponse {
        match (&*request.method, request.path.as_str()) {
            ("POST", "/log") => {
                let hours = request.body.bytes().unwrap().len() as f64;
                ServerResponse::new(201).json(&Self::at(&request.query).log(hours))
            }
            ("GET", "/count") => ServerResponse::new(200).stream((1..4).map(|n| n.to_string())),
            _ => ServerResponse::new(404),
        }
    }
}
