use oprc::task::Task;
use oprc::workflow::{Flow, StepError};
use oprc::{Class, Due, Outcome, User};

#[oprc::class]
#[derive(Default)]
struct Board {
    title: String,
}

#[oprc::methods]
impl Board {
    fn authorize(&self, _user: &User, method: BoardMethod) -> bool {
        method != BoardMethod::DeleteAll
    }

    pub fn clear_all(&mut self) {
        Self::at("other").delete_all();
        Self::timer("later", Due::Now).tidy();
        Self::at("other").archive();
        Self::start(Task::new().reply(Self::REPLIES.counted)).export();
        Self::query().filter(Self::FIELDS.name.eq("plan")).count();
    }

    pub fn archive(_flow: &Flow<Self>) -> Result<(), StepError> {
        Ok(())
    }

    #[task]
    fn export() -> String {
        String::new()
    }

    fn counted(&mut self, _outcome: Outcome<u32>) {}

    fn tidy(&mut self) {}
}

fn main() {}
