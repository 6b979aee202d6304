//! The example `board` works as its README says, and two people use it in Chromium while a host
//! and a gateway crash. Two others meet the [`faults`] of the network and of the services.
//!
//! It is one test, so that the example is installed and built once. If `OPRC_TEST_SCREENSHOTS`
//! names a folder, the test saves the picture for `docs/figures/board.png` there.

mod deployment;
mod faults;
mod presigned;

use std::future::ready;
use std::path::Path;
use std::time::Duration;
use std::{env, fs};

use oprc_tests::page_steps::{Step, steps};
use oprc_tests::{Flow, Party, WebPage, eventually, require_program, review_page, root, run};
use serde_json::json;

use self::deployment::{Deployment, WEBHOOK_SECRET};
use self::presigned::UsedUrls;
use super::projects::{NODE_VERSION_CHECK, shell};
use crate::documentation::documented_commands::{Network, Session};

const README: &str = "guest-examples/board/README.md";
/// Each user adds this many cards around the crash.
const CARDS: usize = 12;
/// A stand-in for npm starts another server while `make board` builds. The script must not take
/// that server for its own.
const TAKEN_PORT: [&str; 4] = [
    r"mkdir slow; echo 'python3 -m http.server 8080 >other.log 2>&1 & echo $! >other.pid
        until curl -s localhost:8080; do sleep 0.1; done' >slow/npm; chmod +x slow/npm",
    "! PATH=$PWD/slow:$PATH make board 2>taken.log",
    "grep 'another process listens on 127.0.0.1:8080' taken.log",
    "kill $(cat guest-examples/board/other.pid)",
];

#[test]
#[ignore = "needs Node.js, Chromium, moto and MinIO"]
fn two_users_share_a_board_through_a_crash() {
    require_program("node", &["-e", NODE_VERSION_CHECK]);
    let session = Session::new();
    let project = session.repository().join("guest-examples/board");
    // `make board` needs a network in which its ports are free, and that has no registry.
    shell(&project, "npm ci --no-audit");
    let steps = steps(&fs::read_to_string(root().join(README)).unwrap());
    for steps in [TAKEN_PORT.map(Step::new).into(), steps] {
        if let Err(failures) = session.check(README, &steps, Network::Isolated) {
            panic!("{failures}");
        }
    }

    run(async {
        let deployment = Deployment::start(&project).await;
        let _logs_on_panic = deployment.cluster.show_logs_on_panic();
        let urls = UsedUrls::after_a_transfer(&deployment).await;
        faults::no_edit_is_lost(&deployment).await;

        let mut team = Team::meet(deployment).await;
        team.share_cards().await;
        team.drag_over_a_slow_link().await;
        team.attach_a_file().await;
        team.receive_a_webhook().await;
        team.summarize().await;
        team.review_the_page().await;
        team.add_cards_during_a_crash().await;
        team.leave_and_return().await;
        team.renew_a_token().await;
        team.remove_bob().await;
        team.delete_the_board().await;
        urls.expire().await;
    });
}

/// Ann owns the board and uses gateway 0. Bob is behind the balancer.
struct Team {
    ann: WebPage,
    bob: WebPage,
    board: String,
    deployment: Deployment,
}

impl Team {
    async fn meet(deployment: Deployment) -> Self {
        let mut ann = sign_in(&deployment.sites[0], "ann").await;
        submit(&mut ann, "New board", "Launch").await;
        ann.see(".online", "ann").await;
        let board = serde_json::from_value(ann.evaluate("location.hash.slice(1)")).unwrap();

        let mut bob = sign_in(&deployment.sites[1], "bob").await;
        bob.see_no("nav a", "Launch").await;
        submit(&mut ann, "Invite a user", "bob").await;
        ann.see(".member:not(.online)", "bob").await;
        bob.click("nav a", "Launch").await;
        ann.see(".online", "bob").await;
        bob.see(".online", "ann").await;
        Self {
            ann,
            bob,
            board,
            deployment,
        }
    }

    async fn share_cards(&mut self) {
        let Self { ann, bob, .. } = self;
        submit(ann, "Add a card", "Choose a name").await;
        bob.click(".todo button", "→").await;
        ann.click(".doing button", "→").await;
        bob.see(".done h3", "Choose a name").await;

        submit(bob, "Add a card", "Write the guide").await;
        ann.click(".todo button", "→").await;
        bob.see(".doing h3", "Write the guide").await;

        submit(ann, "Add a card", "Record a demo").await;
        change(bob, ".todo select", "found.selectedIndex = 1").await;
        ann.see(".todo .due", "Due since").await;
    }

    /// Bob's page notes each column in which it shows the card.
    async fn drag_over_a_slow_link(&mut self) {
        let Self {
            ann,
            bob,
            deployment,
            ..
        } = self;
        deployment.balancer.delay(Duration::from_millis(150));
        let drag = "(async () => {
            const card = () => [...document.querySelectorAll('article')]
                .find((it) => it.textContent.includes('Choose a name'));
            const columns = (window.columns ??= ['done']);
            new MutationObserver(() => {
                const column = card().closest('section').className;
                if (columns.at(-1) !== column) columns.push(column);
            }).observe(document.body, { childList: true, subtree: true });

            for (const column of ['todo', 'doing', 'done']) {
                const options = { bubbles: true, dataTransfer: new DataTransfer() };
                card().dispatchEvent(new DragEvent('dragstart', options));
                document.querySelector(`section.${column}`).dispatchEvent(new DragEvent('drop', options));
                await new Promise((later) => setTimeout(later));
                if (!card().closest(`.${column}`)) return `it is not in ${column} at once`;
                await new Promise((later) => setTimeout(later, 100));
            }
            return 'moved';
        })()";
        assert_eq!(bob.evaluate(drag), "moved");

        // His next call ends after the moves.
        submit(bob, "Add a card", "Temporary").await;
        bob.see("h3", "Temporary").await;
        ann.see("h3", "Temporary").await;
        ann.click(".todo article:last-of-type button", "×").await;
        bob.see_no("h3", "Temporary").await;
        assert_eq!(
            bob.evaluate("columns"),
            json!(["done", "todo", "doing", "done"])
        );
        deployment.balancer.delay(Duration::ZERO);
    }

    /// The file is larger than a call can be.
    async fn attach_a_file(&mut self) {
        let choose = "const chosen = new DataTransfer();
            chosen.items.add(new File(['draft'.repeat(1e6)], 'outline.txt'));
            found.files = chosen.files";
        change(&mut self.ann, ".doing [type=file]", choose).await;

        self.bob
            .evaluate("void (window.open = (url) => (document.body.dataset.opened = url))");
        self.bob.click("button", "outline.txt").await;
        self.bob.see("[data-opened]", "").await;
        let compare = "fetch(document.body.dataset.opened)
            .then(async (file) => await file.text() === 'draft'.repeat(1e6))";
        assert_eq!(self.bob.evaluate(compare), true);
        assert_eq!(self.deployment.bucket.files(), 1);
    }

    async fn receive_a_webhook(&mut self) {
        let title = "Fix the nightly build";
        let send = |secret, id| {
            self.deployment
                .send_webhook(secret, &[&self.board, title, id])
        };
        assert_eq!(send("Zm9yZ2Vk", "forged"), "400 Bad Request");
        assert_eq!(send(WEBHOOK_SECRET, "repeated"), "204 No Content");
        assert_eq!(send(WEBHOOK_SECRET, "repeated"), "204 No Content");

        self.bob.see("h3", title).await;
        assert_eq!(self.stored_titles().await.len(), 4);
    }

    async fn summarize(&mut self) {
        let summary = "Done: Choose a name. In progress: Write the guide. 2 to go.";
        self.ann.click("button", "Summarize").await;
        self.ann.see("output", summary).await;
        self.ann.see("button", "Summarize").await;
        assert!(received(&mut self.ann, "text-delta") > 1);
        assert_eq!(received(&mut self.bob, "text-delta"), 0);
    }

    async fn review_the_page(&mut self) {
        review_page(&mut self.ann, "board").await;
        if let Some(folder) = env::var_os("OPRC_TEST_SCREENSHOTS") {
            let picture = self.ann.screenshot(1100, 480);
            fs::write(Path::new(&folder).join("board.png"), picture).unwrap();
        }
    }

    /// The board's leader and Bob's gateway are killed. At least one of his calls is committed
    /// and not answered by then, so that his page must repeat it.
    async fn add_cards_during_a_crash(&mut self) {
        let Deployment {
            cluster, balancer, ..
        } = &self.deployment;
        let mut expected = self.stored_titles().await;
        balancer.hold(Flow::Back, true);

        for number in 0..CARDS {
            for (page, user) in [(&mut self.ann, "ann"), (&mut self.bob, "bob")] {
                let title = format!("{user} {number:02}");
                submit(page, "Add a card", &title).await;
                expected.push(title);
            }
            if number == 0 {
                self.ann.see("h3", "bob 00").await;
            }
            if number == CARDS / 2 {
                cluster.kill(Party::Host(cluster.leader_of("Board", &self.board).await));
                cluster.kill(Party::Gateway(1));
                balancer.switch_to(cluster.gateway(0).address().port());
                balancer.cut();
                balancer.heal();
            }
        }

        expected.sort();
        for page in [&mut self.ann, &mut self.bob] {
            for title in &expected {
                page.see("h3", title).await;
            }
            let shown = "[...document.querySelectorAll('h3')].map((h) => h.textContent).sort()";
            assert_eq!(page.evaluate(shown), json!(expected));
            page.see_no("[role=alert]", "").await;
        }
        assert_eq!(self.stored_titles().await, expected);
        assert!(sent(&mut self.bob, "bob 00") > 1);
    }

    /// Bob's connection through the killed gateway does not keep him online.
    async fn leave_and_return(&mut self) {
        self.ann.see(".online", "bob").await;
        self.bob.visit("#elsewhere").await;
        self.ann.see(".member:not(.online)", "bob").await;
        self.bob.click("nav a", "Launch").await;
        self.ann.see(".online", "bob").await;
        self.bob.see(".online", "ann").await;
    }

    /// The clock of Ann's page jumps into the last minute of her token.
    async fn renew_a_token(&mut self) {
        let ann = &mut self.ann;
        let stored = "JSON.parse(Object.values(sessionStorage)[0])";
        let old = ann.evaluate(&format!("{stored}.access_token"));
        ann.evaluate(&format!(
            "const now = Date.now;
            const skipped = ({stored}.expires_at - 59) * 1000 - now();
            void (Date.now = () => now() + skipped)"
        ));
        submit(ann, "Add a card", "An hour later").await;
        ann.see("h3", "An hour later").await;
        let new = ann.evaluate(&format!("{stored}.access_token"));
        assert_ne!(new, old);
        assert!(sent(ann, &format!("\"token\":{new}")) > 0);
    }

    /// Bob's page is changed to never unsubscribe, so only the server can end his streams.
    async fn remove_bob(&mut self) {
        let Self { ann, bob, .. } = self;
        bob.evaluate(
            "const { send } = WebSocket.prototype;
            void (WebSocket.prototype.send = function (text) {
                if (!text.includes('unsubscribe')) send.call(this, text);
            })",
        );
        ann.click("[aria-label='Remove bob']", "").await;
        ann.see_no(".member", "bob").await;
        submit(ann, "Add a card", "Surprise party").await;
        ann.see("h3", "Surprise party").await;
        eventually(
            "the server ends Bob's live method and his connection",
            || ready((received(bob, "\"denied\"") >= 2).then_some(())),
        )
        .await;

        bob.see_no("nav a, h1", "Launch").await;
        submit(bob, "New board", "Holidays").await;
        bob.see("h1", "Holidays").await;
        assert!(received(ann, "Surprise party") > 0);
        assert_eq!(received(bob, "Surprise party"), 0);

        // Not even the commit of the removal shows: the last view of the board still lists him.
        let mut frames = bob.frames().received.iter();
        let view = frames.rfind(|frame| frame.contains(r#""owner":"ann""#));
        assert!(view.unwrap().contains(r#""id":"bob""#));
    }

    async fn delete_the_board(&mut self) {
        self.ann.evaluate("void (window.confirm = () => true)");
        self.ann.click("button", "Delete board").await;
        self.ann.see_no("nav a, h1", "Launch").await;

        let board = self.deployment.class().object(&self.board);
        board.get().await.expect(404);
        self.deployment.wait_for_an_empty_bucket().await;
    }

    /// Returns the sorted titles of the cards, from the server.
    async fn stored_titles(&self) -> Vec<String> {
        let board = self.deployment.class().object(&self.board);
        let view = board.invoke("view", json!({})).await.expect(200).json();
        let cards = view["cards"].as_array().unwrap().iter();
        let mut titles: Vec<_> = cards
            .filter(|card| card["isRemoved"] != true)
            .map(|card| card["title"].as_str().unwrap().to_owned())
            .collect();
        titles.sort();
        titles
    }
}

async fn sign_in(site: &str, user: &str) -> WebPage {
    let mut page = WebPage::open(site).await;
    page.record_frames();
    page.click("button", "Sign in").await;
    page.fill("user name", user).await;
    page.click("button", "Continue").await;
    page.see("main", "Choose a board").await;
    page
}

/// Submits a text in the input with this label, and does not wait for the call.
async fn submit(page: &mut WebPage, label: &str, text: &str) {
    let action = format!("found.value = {}; found.form.requestSubmit()", json!(text));
    page.find(&format!("[aria-label='{label}']"), "", &action)
        .await;
}

/// Runs `script` with a control as `found`, and tells the page that the control has changed.
async fn change(page: &mut WebPage, selector: &str, script: &str) {
    let action = format!("{script}; found.dispatchEvent(new Event('change', {{ bubbles: true }}))");
    page.find(selector, "", &action).await;
}

/// Counts the messages to the page that contain `text`.
fn received(page: &mut WebPage, text: &str) -> usize {
    let frames = page.frames().received.iter();
    frames.filter(|frame| frame.contains(text)).count()
}

/// Counts the messages from the page that contain `text`.
fn sent(page: &mut WebPage, text: &str) -> usize {
    let frames = page.frames().sent.iter();
    frames.filter(|frame| frame.contains(text)).count()
}
