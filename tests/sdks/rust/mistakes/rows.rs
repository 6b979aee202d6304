use oprc::{Class, Lazy, Row};

#[oprc::class]
#[derive(Default)]
struct Post {
    title: String,
    text: Lazy<String>,
    parent: Option<String>,
}

#[oprc::methods]
impl Post {}

#[derive(Row)]
#[row(class = Post)]
struct Titled {
    title: String,
}

#[derive(Row)]
#[row(class = Post)]
struct Wrong {
    titel: String,
    text: u32,
    #[row(id)]
    id: u64,
    #[row(include)]
    parent: Titled,
}

#[derive(Row)]
#[row(class = Post)]
struct Thread {
    #[row(include)]
    parent: Vec<Thread>,
}

#[derive(Row)]
struct Classless {
    title: String,
}

fn main() {
    let either = Post::FIELDS.title.eq("a").or(Post::FIELDS.text.eq("a"));
    let _ = Post::query().filter(either);
    let _ = Post::FIELDS.title.sum();
}
