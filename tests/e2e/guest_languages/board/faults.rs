//! The page keeps a user's edits through faults of the network, the token, the bucket and the
//! model, and through slips of the hand.

use std::fs;
use std::future::ready;

use oprc_tests::{Flow, Key, WebPage, eventually, review_page};
use serde_json::{Value, json};

use super::deployment::Deployment;
use super::{change, sent, sign_in, submit};

const NO_BOARD: &str = "This board was deleted, or you are not a member";
/// A script whose value says whether the page would ask the user before it is closed.
const WARNS: &str = "!dispatchEvent(new Event('beforeunload', { cancelable: true }))";

/// Cy owns the board, and is behind the balancer. Dan uses gateway 0.
struct Pair<'a> {
    cy: WebPage,
    dan: WebPage,
    board: String,
    deployment: &'a Deployment,
}

/// Runs all steps on a board of their own, and leaves the bucket empty.
pub(super) async fn no_edit_is_lost(deployment: &Deployment) {
    let mut pair = Pair::meet(deployment).await;
    pair.edit_while_offline().await;
    pair.retry_after_a_lost_response().await;
    pair.renew_an_expired_token().await;
    pair.sign_in_again().await;
    pair.edit_a_title_at_the_same_time().await;
    pair.keep_a_refused_text().await;
    pair.undo_a_double_click().await;
    pair.use_the_keyboard().await;
    pair.clear_a_reminder().await;
    pair.attach_while_the_bucket_is_down().await;
    pair.remove_a_card_during_an_upload().await;
    pair.wait_for_a_silent_model().await;
    pair.leave_and_delete_the_board().await;
    pair.reach_all_of_many_boards().await;
}

impl<'a> Pair<'a> {
    async fn meet(deployment: &'a Deployment) -> Self {
        let mut cy = sign_in(&deployment.sites[1], "cy").await;
        submit(&mut cy, "New board", "Garden").await;
        submit(&mut cy, "Invite a user", "dan").await;
        submit(&mut cy, "Add a card", "Dig").await;
        let board = serde_json::from_value(cy.evaluate("location.hash.slice(1)")).unwrap();

        let mut dan = sign_in(&deployment.sites[0], "dan").await;
        dan.click("nav a", "Garden").await;
        dan.see("h3", "Dig").await;
        cy.see("h3", "Dig").await;
        Self {
            cy,
            dan,
            board,
            deployment,
        }
    }

    async fn edit_while_offline(&mut self) {
        let Self { cy, dan, .. } = self;
        assert_eq!(cy.evaluate(WARNS), false);
        self.deployment.balancer.close();
        cy.see("[role=status]", "You are offline").await;
        cy.click(".todo button", "→").await;
        submit(cy, "Add a card", "Sow").await;
        cy.see("[role=status]", "Not saved yet: the move").await;
        cy.see("[role=status]", "Not saved yet: the card “Sow”")
            .await;
        assert_eq!(cy.evaluate(WARNS), true);
        review_page(cy, "board-offline").await;

        self.deployment.balancer.heal();
        dan.see(".doing h3", "Dig").await;
        dan.see(".todo h3", "Sow").await;
        cy.see("h3", "Sow").await;
        cy.see_no("[role=status] p", "").await;
        wait_until(cy, &format!("!{WARNS}")).await;
    }

    /// The page's timers of 30 seconds are shortened, so that the call times out at once.
    async fn retry_after_a_lost_response(&mut self) {
        let Self { cy, dan, .. } = self;
        let balancer = &self.deployment.balancer;
        cy.evaluate(
            "window.realTimeout = setTimeout;
            void (window.setTimeout = (run, ms) => realTimeout(run, ms === 30_000 ? 500 : ms))",
        );
        balancer.hold(Flow::Back, true);
        submit(cy, "Add a card", "Water").await;
        dan.see("h3", "Water").await;
        cy.see("[role=status]", "Not saved yet: the card “Water”")
            .await;
        cy.evaluate("void (window.setTimeout = realTimeout)");
        cy.click("button", "Retry").await;
        balancer.cut();
        balancer.heal();

        cy.see("h3", "Water").await;
        wait_until(cy, &format!("!{WARNS}")).await;
        assert!(sent(cy, "Water") > 1);
        assert_eq!(titles(cy), json!(["Sow", "Water", "Dig"]));
    }

    async fn renew_an_expired_token(&mut self) {
        let Self { cy, dan, .. } = self;
        self.deployment.balancer.close();
        submit(cy, "Add a card", "Weed").await;
        cy.see("[role=status]", "the card “Weed”").await;
        change_stored_user(cy, "user.access_token += 'invalid'; user.expires_at = 1");
        self.deployment.balancer.heal();
        dan.see("h3", "Weed").await;
        cy.see_no("[role=status] p", "").await;
    }

    /// Neither the gateway nor the provider accepts the tokens, as after a restart of `make board`.
    async fn sign_in_again(&mut self) {
        let Self { cy, dan, .. } = self;
        change_stored_user(
            cy,
            "user.access_token += 'invalid'; user.refresh_token = 'unknown'",
        );
        self.deployment.balancer.cut();
        cy.see("[role=status]", "Please sign in again").await;
        submit(cy, "Add a card", "Prune").await;
        cy.see("[role=status]", "the card “Prune”").await;
        cy.find("[aria-label='Invite a user']", "", "found.value = 'ev'")
            .await;

        sign_in_with_popup(cy, "cy").await;
        dan.see("h3", "Prune").await;
        cy.see("h3", "Prune").await;
        cy.see_no("[role=status] p, [role=alert]", "").await;
        assert_eq!(value_of(cy, "Invite a user"), "ev");
    }

    async fn edit_a_title_at_the_same_time(&mut self) {
        let Self { cy, dan, .. } = self;
        for (page, title) in [(&mut *cy, "Dig deep"), (&mut *dan, "Dig wide")] {
            page.click(".doing button", "Edit").await;
            page.see_focus("Title").await;
            page.type_text(title);
        }
        review_page(dan, "board-editor").await;
        dan.press(Key::Enter);
        cy.see("h3", "Dig wide").await;

        cy.press(Key::Enter);
        let conflict = "“Dig deep”: Someone has changed the title to “Dig wide”";
        cy.see("[role=alert]", conflict).await;
        cy.see("h3", "Dig wide").await;
        // The notice has the only copy of the text, so it outlasts other actions.
        submit(cy, "Invite a user", "eve").await;
        cy.see(".member", "eve").await;
        cy.click("button", "Edit again").await;
        cy.see_focus("Title").await;
        cy.press(Key::Enter);
        dan.see("h3", "Dig deep").await;
        cy.see_no("[role=alert]", "").await;
    }

    async fn keep_a_refused_text(&mut self) {
        let cy = &mut self.cy;
        let long = "x".repeat(201);
        cy.find("[aria-label='Add a card']", "", "found.focus()")
            .await;
        cy.type_text(&long);
        cy.press(Key::Enter);
        assert_eq!(value_of(cy, "Add a card"), long);
        let message = cy.evaluate("document.activeElement.validationMessage");
        assert_eq!(message, "Please write 1 to 200 characters.");
        cy.type_text("x");

        // Without an input event, only the class checks the text.
        submit(cy, "Add a card", &long).await;
        cy.see("[role=alert]", "Please write 1 to 200").await;
        assert_eq!(value_of(cy, "Add a card"), long);
    }

    async fn undo_a_double_click(&mut self) {
        let Self { cy, dan, .. } = self;
        let center = cy.evaluate(
            "(({ x, y }) => [x + 10, y + 10])(
                document.querySelector('.todo [name=remove]').getBoundingClientRect())",
        );
        for count in [1, 2] {
            for kind in ["mousePressed", "mouseReleased"] {
                let event = json!({
                    "type": kind, "x": center[0], "y": center[1],
                    "button": "left", "clickCount": count,
                });
                cy.call("Input.dispatchMouseEvent", &event);
            }
            dan.see_no("h3", "Sow").await;
        }
        assert_eq!(titles(cy), json!(["Water", "Weed", "Prune", "Dig deep"]));
        cy.see_no("[role=alert]", "").await;
        review_page(cy, "board-undo").await;

        cy.click(".removed button", "Undo").await;
        dan.see("h3", "Sow").await;
    }

    async fn use_the_keyboard(&mut self) {
        let Self { cy, dan, .. } = self;
        cy.find(".doing button", "Edit", "found.focus()").await;
        cy.tab_to("Move to Done");
        cy.press(Key::Enter);
        dan.see(".done h3", "Dig deep").await;
        cy.see_focus("Move forward").await;

        cy.find(".done button", "Edit", "found.focus()").await;
        cy.tab_to("Move to In progress");
        cy.press(Key::Enter);
        cy.see_focus("Move to To do").await;
        dan.see(".doing h3", "Dig deep").await;

        cy.find(".doing button", "Edit", "found.focus()").await;
        cy.tab_to("Remove the card");
        cy.press(Key::Enter);
        cy.see_focus("Undo the removal of Dig deep").await;
        cy.press(Key::Enter);
        cy.see_focus("Edit").await;
    }

    async fn clear_a_reminder(&mut self) {
        let Self { cy, dan, .. } = self;
        change(cy, ".doing select", "found.selectedIndex = 2").await;
        dan.see(".doing .tag", "Reminder").await;
        change(dan, ".doing select", "found.value = 'never'").await;
        dan.see_no(".tag", "Reminder").await;
        cy.see_no(".tag", "Reminder").await;
    }

    async fn attach_while_the_bucket_is_down(&mut self) {
        self.deployment.bucket_link.close();
        self.choose_a_file();
        self.cy
            .see("[role=alert]", "plan.txt could not be uploaded")
            .await;
        self.cy.see_no(".tag", "plan.txt").await;
        eventually("the board forgets the upload", || async {
            let board = self.deployment.class().object(&self.board);
            let fields = board.fields().await.to_string();
            (!fields.contains("plan.txt")).then_some(())
        })
        .await;

        self.deployment.bucket_link.heal();
        self.choose_a_file();
        self.dan.see(".tag", "plan.txt").await;
        self.cy.see_no("[role=alert]", "").await;
        assert_eq!(self.deployment.bucket.files(), 1);

        self.dan.evaluate("void (window.confirm = () => true)");
        self.dan.click("[aria-label='Delete plan.txt']", "").await;
        self.deployment.wait_for_an_empty_bucket().await;
    }

    async fn remove_a_card_during_an_upload(&mut self) {
        self.deployment.bucket_link.stall();
        self.choose_a_file();
        let Self { cy, dan, .. } = self;
        cy.see("[role=status]", "Uploading plan.txt").await;
        assert_eq!(cy.evaluate(WARNS), true);
        cy.click(".doing [name=remove]", "").await;
        dan.see_no("h3", "Dig deep").await;

        // `finishUpload` fails, so the file has reached the bucket.
        self.deployment.bucket_link.heal();
        cy.see("[role=alert]", "This card was removed").await;
        self.deployment.wait_for_an_empty_bucket().await;
    }

    async fn wait_for_a_silent_model(&mut self) {
        let Self { cy, deployment, .. } = self;
        let class = deployment.class();
        let is_summarizing = || async {
            let tasks = json!(class.work("kind=task").await).to_string();
            tasks.contains("summary/cy")
        };
        deployment.model_link.stall();
        deployment.set_model_timeout(600).await;
        cy.click("button", "Summarize").await;
        eventually("the task runs", || async {
            is_summarizing().await.then_some(())
        })
        .await;
        cy.click(".summary button", "Cancel").await;
        eventually("the task is cancelled", || async {
            (!is_summarizing().await).then_some(())
        })
        .await;

        deployment.set_model_timeout(1).await;
        cy.click("button", "Summarize").await;
        cy.see("output", "The model took too long.").await;
        cy.see("button", "Summarize").await;
        deployment.set_model_timeout(30).await;
        deployment.model_link.heal();
    }

    async fn leave_and_delete_the_board(&mut self) {
        let Self { cy, dan, .. } = self;
        dan.click("button", "Leave board").await;
        dan.see("main", NO_BOARD).await;
        cy.see_no(".member", "dan").await;
        submit(cy, "Invite a user", "dan").await;
        dan.see("h1", "Garden").await;

        cy.evaluate("void (window.confirm = () => true)");
        cy.click("button", "Delete board").await;
        cy.see("main", NO_BOARD).await;
        dan.see("main", NO_BOARD).await;
        for link in [self.board.as_str(), "no/such board"] {
            dan.visit("").await;
            dan.see("main", "Choose a board").await;
            dan.visit(&format!("#{link}")).await;
            dan.see("main", NO_BOARD).await;
        }
        for page in [cy, dan] {
            page.see_no("[role=alert]", NO_BOARD).await;
        }
    }

    async fn reach_all_of_many_boards(&mut self) {
        let class = self.deployment.class();
        for number in 1..=101 {
            let title = format!("Plan {number:03}");
            let fields = json!({ "title": title, "owner": "dan", "members": ["dan"] });
            let board = class.object(format!("plan-{number}"));
            board.put(&fields).send().await.ok();
        }

        let dan = &mut self.dan;
        dan.visit("#plan-101").await;
        dan.see("h1", "Plan 101").await;
        for last in ["Plan 050", "Plan 100"] {
            dan.see("nav a:last-of-type", last).await;
            dan.click("nav button", "Show more").await;
        }
        dan.see("nav a", "Plan 101").await;
        dan.see_no("nav button", "Show more").await;

        dan.find("[type=search]", "", "found.focus()").await;
        dan.type_text("077");
        dan.click("nav a:only-of-type", "Plan 077").await;
        dan.see("h1", "Plan 077").await;
    }

    /// Cy chooses the file `plan.txt` for the card in progress.
    fn choose_a_file(&mut self) {
        let file = self.deployment.project.join("plan.txt");
        fs::write(&file, "plan").unwrap();
        let script = "document.querySelector('.doing [type=file]')";
        let input = self
            .cy
            .call("Runtime.evaluate", &json!({ "expression": script }));
        let choice = json!({ "objectId": input["result"]["objectId"], "files": [file] });
        assert!(self.cy.call("DOM.setFileInputFiles", &choice).is_object());
    }
}

/// Clicks "Sign in", and fills the provider's form in the popup.
async fn sign_in_with_popup(page: &mut WebPage, user: &str) {
    let click = "document.querySelector('[role=status] button').click()";
    page.call(
        "Runtime.evaluate",
        &json!({ "expression": click, "userGesture": true }),
    );
    let popup = eventually("the popup shows the form", || {
        let targets = page.call("Target.getTargets", &json!({}));
        let mut targets = targets["targetInfos"].as_array().into_iter().flatten();
        let popup = targets.find(|target| target["title"] == "Sign in");
        ready(popup.map(|target| target["targetId"].clone()))
    })
    .await;

    let attached = page.call("Target.attachToTarget", &json!({ "targetId": popup }));
    let script = format!(
        "setInterval(() => {{
            const input = document.querySelector('[name=name]');
            if (!input || input.value) return;
            input.value = {};
            input.form.submit();
        }}, 10)",
        json!(user)
    );
    let command =
        json!({ "id": 1, "method": "Runtime.evaluate", "params": { "expression": script } });
    let message = json!({ "sessionId": attached["sessionId"], "message": command.to_string() });
    let reply = page.call("Target.sendMessageToTarget", &message);
    assert!(reply.is_object());
}

/// Runs `script` on the `user` that the OIDC library has stored.
fn change_stored_user(page: &mut WebPage, script: &str) {
    page.evaluate(&format!(
        "for (const [key, text] of Object.entries(sessionStorage)) {{
            const user = JSON.parse(text);
            {script};
            sessionStorage[key] = JSON.stringify(user);
        }}"
    ));
}

async fn wait_until(page: &mut WebPage, script: &str) {
    eventually(script, || {
        ready((page.evaluate(script) == true).then_some(()))
    })
    .await;
}

/// The titles of the cards, column by column.
fn titles(page: &mut WebPage) -> Value {
    page.evaluate("[...document.querySelectorAll('h3')].map((title) => title.textContent)")
}

fn value_of(page: &mut WebPage, label: &str) -> Value {
    page.evaluate(&format!(
        "document.querySelector(\"[aria-label='{label}']\").value"
    ))
}
