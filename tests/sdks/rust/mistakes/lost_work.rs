use std::cell::{Cell, RefCell};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{LazyLock, Mutex};

struct Registry(Mutex<Vec<u32>>);

static NEXT_ID: AtomicU32 = AtomicU32::new(1);
static mut TOTAL: u32 = 0;
static REGISTRY: Registry = Registry(Mutex::new(Vec::new()));

// These are no mistakes.
static WORDS: LazyLock<Vec<&str>> = LazyLock::new(|| vec!["a"]);
#[oprc::transient]
static CACHE: Mutex<Vec<u32>> = Mutex::new(Vec::new());
#[cfg(all(test, unix))]
static RUNS: AtomicU32 = AtomicU32::new(0);

thread_local! {
    #[oprc::transient]
    static BUFFER: RefCell<String> = const { RefCell::new(String::new()) };
    static DEPTH: Cell<u32> = const { Cell::new(0) };
}

#[oprc::class]
#[derive(Default)]
struct Account;

#[oprc::methods]
impl Account {
    #[atomic]
    pub fn pay(&mut self) -> bool {
        NEXT_ID.fetch_add(1, Ordering::Relaxed) > 0
    }

    #[atomic]
    pub fn pay_atomically(&mut self) {
        self.prepare();
    }

    pub fn pay_another(&mut self) {
        <Self as oprc::Class>::at("other").pay();
    }

    pub fn pay_by_helper(&mut self) {
        self.prepare();
    }

    pub fn pay_by_path(&mut self) {
        assert!(Self::pay(self));
    }

    pub fn pay_later(flow: &oprc::workflow::Flow<Self>) -> Result<bool, oprc::workflow::StepError> {
        Ok(flow.step("pay", |this| this.pay()))
    }

    fn prepare(&mut self) {
        settle(self);
    }

    pub fn close(&mut self) {
        let _ = self.save();
    }

    async fn save(&mut self) {}

    #[public(visitors)]
    #[public]
    pub fn open(&mut self) {}
}

impl Account {
    fn finish(&mut self) {
        self.pay();
    }
}

fn settle(account: &mut Account) {
    account.finish();
}

fn main() {}
