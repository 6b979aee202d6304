//! Does what `wit/world.wit` says of each function.

use std::cell::Cell;

use exports::test::purse::money::{GridError, GuestGrid, GuestPurse, GuestRate};
use exports::test::purse::{money, prices, stock};
use oprc::odgm::fields;

use crate::test::purse::measures::{Json, Point, ShelfSpace, Size};

wit_bindgen::generate!({ path: ["../../../wit", "wit"], world: "test:purse/shop", generate_all });

struct Shop;

struct Purse {
    currency: String,
    stored: i64,
    cents: Cell<i64>,
}

struct Rate(u32);

struct Grid(Size);

impl money::Guest for Shop {
    type Purse = Purse;
    type Rate = Rate;
    type Grid = Grid;
}

impl GuestPurse for Purse {
    fn new(currency: String) -> Result<Self, String> {
        if currency.len() != 3 {
            return Err(format!("{currency} is no currency"));
        }
        let text = fields::get(&currency).and_then(|bytes| String::from_utf8(bytes).ok());
        let stored = text.map_or(0, |text| text.parse().expect("a number"));
        Ok(Self {
            currency,
            stored,
            cents: Cell::new(stored),
        })
    }

    fn balance(&self) -> i64 {
        self.cents.get()
    }

    fn deposit(&self, cents: u32) {
        self.cents.set(self.cents.get() + i64::from(cents));
    }

    fn withdraw(&self, cents: u32) -> Result<i64, String> {
        self.cents.set(self.cents.get() - i64::from(cents));
        match self.cents.get() {
            ..0 => Err("not enough money".to_owned()),
            left => Ok(left),
        }
    }

    fn cents_of(units: u32) -> u32 {
        units * 100
    }
}

impl Drop for Purse {
    fn drop(&mut self) {
        if self.cents.get() != self.stored {
            fields::set(&self.currency, self.cents.get().to_string().as_bytes());
        }
    }
}

impl GuestRate for Rate {
    fn new(factor: u32) -> Self {
        Self(factor)
    }

    fn convert(&self, amounts: Vec<u32>) -> Vec<u32> {
        amounts.iter().map(|amount| amount * self.0).collect()
    }
}

impl GuestGrid for Grid {
    fn new(cell: Size) -> Result<Self, GridError> {
        if cell.x == 0 || cell.y == 0 {
            return Err(GridError::EmptyCell);
        }
        Ok(Self(cell))
    }

    fn locate(&self, at: Point) -> Point {
        Point {
            x: at.x / self.0.x,
            y: at.y / self.0.y,
        }
    }
}

impl stock::Guest for Shop {
    fn reserve(note: Json, at: Point, room: Size) -> ShelfSpace {
        ShelfSpace {
            origin: at,
            extent: room,
            label: Some(note.json_text),
        }
    }

    fn survey(stops: Vec<Point>, wanted: u64) -> stock::Level {
        if (stops.len() as u64) < wanted {
            stock::Level::Low
        } else {
            stock::Level::High
        }
    }

    fn get() -> String {
        "stock".to_owned()
    }
}

impl prices::Guest for Shop {
    fn quote(supply: stock::Level) -> prices::Level {
        match supply {
            stock::Level::Low => prices::Level::High,
            stock::Level::High => prices::Level::Low,
        }
    }

    fn get() -> String {
        "prices".to_owned()
    }
}

export!(Shop);
