//! A class with a field of each kind of type, whose values derive from a seed.

use std::cmp::Ordering;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::Ipv4Addr;
use std::num::NonZeroU32;
use std::time::{Duration, SystemTime};

use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime};
use oprc::{Bytes, Class, Field, Json, Ordered, Query, json};
use rust_decimal::Decimal;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

#[derive(Clone, Copy, Default, PartialEq, PartialOrd, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum Level {
    /// `schemars` lists a variant with a comment last.
    VeryLow,
    #[default]
    Medium,
    #[serde(rename = "!")]
    High,
}

/// Has a hand-written order.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
enum Rank {
    #[default]
    Gold,
    Silver,
    Bronze,
}

impl PartialOrd for Rank {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (*other as u8).partial_cmp(&(*self as u8))
    }
}

#[derive(Default, PartialEq, PartialOrd, Serialize, Deserialize, JsonSchema)]
struct Cents(Decimal);

/// A number that is stored as a string.
#[derive(Clone, Default, PartialEq, PartialOrd, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
struct Serial(u64);

impl TryFrom<String> for Serial {
    type Error = std::num::ParseIntError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse().map(Self)
    }
}

impl From<Serial> for String {
    fn from(serial: Serial) -> Self {
        serial.0.to_string()
    }
}

/// Does not store the members that have their default.
#[derive(Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
struct Detail {
    #[serde(skip_serializing_if = "is_default")]
    level: Level,
    #[serde(skip_serializing_if = "is_default")]
    count: i8,
    price: Cents,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
enum Part {
    Number(i64),
    Text(String),
    Pair { left: f32, right: Option<bool> },
}

/// Xorshift, by Marsaglia.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    fn below(&mut self, limit: u32) -> u32 {
        (self.next() >> 32) as u32 % limit
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as u32) as usize]
    }

    /// Returns a number of any size, and often a small one, so that values are also equal.
    fn signed(&mut self) -> i64 {
        self.next() as i64 >> self.pick(&[0, 20, 45, 58, 62, 62])
    }

    fn list<T, C: FromIterator<T>>(&mut self, mut element: impl FnMut(&mut Self) -> T) -> C {
        (0..self.below(4)).map(|_| element(self)).collect()
    }

    fn letter(&mut self) -> char {
        self.pick(&['\0', '"', '9', 'B', 'a', 'ä', '\u{ffff}', '😀'])
    }

    fn text(&mut self) -> String {
        "x".repeat(self.pick(&[0, 0, 300])) + &self.list::<_, String>(Self::letter)
    }

    fn double(&mut self) -> f64 {
        let any = Some(f64::from_bits(self.next())).filter(|it| it.is_finite());
        let whole = self.signed() as f64;
        self.pick(&[any.unwrap_or_default(), whole, whole / 10.0, -0.0])
    }

    fn decimal(&mut self) -> Decimal {
        let mut decimal = Decimal::new(self.signed(), self.pick(&[0, 0, 2, 28]));
        decimal.rescale(decimal.scale().max(self.below(4)));
        -decimal
    }

    /// Returns a time within 140,000 years of 1970.
    fn time(&mut self) -> DateTime<FixedOffset> {
        let nanoseconds = self.pick(&[0, 1, 500_000_000]);
        let offset = FixedOffset::east_opt(self.pick(&[0, 19_800, -43_200])).unwrap();
        let time = DateTime::from_timestamp(self.signed() % (1 << 42), nanoseconds);
        time.unwrap().with_timezone(&offset)
    }

    fn level(&mut self) -> Level {
        self.pick(&[Level::VeryLow, Level::Medium, Level::High])
    }

    fn part(&mut self) -> Part {
        match self.below(3) {
            0 => Part::Number(self.signed()),
            1 => Part::Text(self.text()),
            _ => Part::Pair {
                left: self.signed() as f32 / 10.0,
                right: self.pick(&[None, Some(true)]),
            },
        }
    }
}

#[oprc::class]
#[derive(Default, PartialEq)]
pub struct Sample {
    flag: bool,
    wide: i128,
    single: f32,
    double: f64,
    letter: char,
    text: String,
    decimal: Decimal,
    time: DateTime<FixedOffset>,
    date: NaiveDate,
    local: NaiveDateTime,
    clock: NaiveTime,
    id: Uuid,
    level: Level,
    rank: Rank,
    cents: Cents,
    serial: Serial,
    maybe: Option<NonZeroU32>,
    detail: Detail,

    bytes: Bytes,
    address: Option<Ipv4Addr>,
    moment: Option<(SystemTime, Duration)>,
    parts: Vec<Part>,
    sets: HashMap<String, HashSet<i64>>,
    numbered: BTreeMap<u8, Result<char, ()>>,
    any: Json,
}

fn generate(seed: u64) -> Sample {
    let it = &mut Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
    let duration = Duration::new(it.next() >> 30, it.below(1_000_000_000));
    Sample {
        flag: it.pick(&[false, true]),
        wide: i128::from(it.signed()) * i128::from(it.signed()),
        single: it.signed() as f32 / 10.0,
        double: it.double(),
        letter: it.letter(),
        text: it.text(),
        decimal: it.decimal(),
        time: it.time(),
        date: it.time().date_naive(),
        local: it.time().naive_local(),
        clock: it.time().time(),
        id: Uuid::from_u64_pair(it.signed() as u64, 0),
        level: it.level(),
        rank: it.pick(&[Rank::Gold, Rank::Silver, Rank::Bronze]),
        cents: Cents(it.decimal()),
        serial: Serial(it.signed().unsigned_abs()),
        maybe: NonZeroU32::new(it.below(4)),
        detail: Detail {
            level: it.level(),
            count: it.pick(&[-1, 0, 1]),
            price: Cents(it.decimal()),
        },
        bytes: Bytes(it.list(|it| it.next() as u8)),
        address: Some(it.below(u32::MAX).into()),
        moment: Some((SystemTime::UNIX_EPOCH + duration, duration)),
        parts: it.list(Random::part),
        sets: it.list(|it| (it.text(), it.list(Random::signed))),
        numbered: it.list(|it| (it.next() as u8, it.pick(&[Ok('a'), Err(())]))),
        any: json!({ it.text(): [it.double(), it.signed(), null] }),
    }
}

/// Returns the queries of one field whose result differs from the comparison in Rust. Each sample
/// is the object whose id is its position, and the first one has the operand.
fn compare<T: Ordered>(
    samples: &[Sample],
    field: impl Fn() -> Field<Sample, T>,
    value: impl Fn(&Sample) -> &T,
) -> Vec<&'static str> {
    let run = |query: Query<Sample>| -> Vec<&T> {
        let ids = query.scan().all().ids().into_iter();
        ids.map(|id| value(&samples[id.parse::<usize>().unwrap()]))
            .collect()
    };
    let mut wrong = Vec::new();
    let ascending = run(Sample::query().ascending(field()));
    let descending = run(Sample::query().descending(field()));
    if ascending.len() != samples.len()
        || !ascending.is_sorted()
        || !ascending.iter().eq(descending.iter().rev())
    {
        wrong.push("order");
    }

    // A range never has `None`, and `None` is no bound of one.
    let is_some = |it: &&T| serde_json::to_string(it).unwrap() != "null";
    let operand = samples.iter().map(&value).find(is_some).unwrap();
    let conditions: [(_, _, fn(&T, &T) -> bool); 6] = [
        ("eq", field().eq(operand), T::eq),
        ("ne", field().ne(operand), T::ne),
        ("lt", field().lt(operand), T::lt),
        ("lte", field().lte(operand), T::le),
        ("gt", field().gt(operand), T::gt),
        ("gte", field().gte(operand), T::ge),
    ];
    for (name, condition, holds) in conditions {
        let is_match = |it: &&T| holds(it, operand) && (name == "ne" || is_some(it));
        let expected = samples.iter().map(&value).filter(is_match).count();
        let found = run(Sample::query().filter(condition));
        if found.len() != expected || !found.iter().all(is_match) {
            wrong.push(name);
        }
    }
    wrong
}

#[oprc::methods]
impl Sample {
    pub fn fill(&mut self, seed: u64) {
        *self = generate(seed);
    }

    pub fn has_values_of(&self, seed: u64) -> bool {
        *self == generate(seed)
    }

    /// Returns the operators for which a query disagrees with Rust, for the ordered field with this
    /// position; none after the last field.
    #[readonly]
    pub fn disagreements(seeds: Vec<u64>, position: usize) -> Option<Vec<String>> {
        let samples = Vec::from_iter(seeds.into_iter().map(generate));
        let mut positions = 0..;
        macro_rules! check {
            ($($field:ident $(.$member:ident)?),*) => {$(
                if positions.next() == Some(position) {
                    let field = || Self::FIELDS.$field $(.member(stringify!($member)))?;
                    let wrong = compare(&samples, field, |it| &it.$field $(.$member)?);
                    let name = stringify!($field $($member)?);
                    return Some(wrong.iter().map(|it| format!("{name} {it}")).collect());
                }
            )*};
        }
        check!(
            flag, wide, single, double, letter, text, decimal, time, date, local, clock, id
        );
        check!(
            level,
            rank,
            cents,
            serial,
            maybe,
            detail.level,
            detail.count,
            detail.price
        );
        None
    }

    #[readonly]
    pub fn by_address() -> Vec<String> {
        let sorted = Self::query().ascending(Self::FIELDS.address);
        sorted.scan().all().ids()
    }
}
