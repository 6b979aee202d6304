import { createClient, onStatus, subscribe, withOptions } from "oprc-client";

import { drafts } from "./draft.js";

const STATUSES = {
  waiting: "Waits a day for your approval",
  declined: "Declined",
  expired: "Expired without a decision",
  paying: "Paying…",
  paid: "Paid",
  refused: "Refused by the payment service",
  unconfirmed: "Not confirmed: check your account",
};

// The id is in the address, so that a reload or a second window shows the same conversation.
if (!location.hash) history.replaceState(null, "", `#${crypto.randomUUID()}`);
addEventListener("hashchange", () => location.reload());

// Only `oprc dev` accepts this token. A published page gets one from its OIDC provider.
const app = createClient({ token: "dev.ann" });
const assistant = app.Assistant(location.hash.slice(1));
/** The key of the question whose answer the page is showing as a draft. */
let answering;

const element = (id) => document.getElementById(id);
const showError = (error) => (element("error").textContent = error.message);

/** Strings become text, so that an answer cannot contain HTML. */
function create(tag, className, ...children) {
  const created = Object.assign(document.createElement(tag), { className });
  created.append(...children);
  return created;
}

/** Returns whether the call has succeeded, and shows its error otherwise. */
async function succeeds(call) {
  element("error").textContent = "";
  try {
    await call;
    return true;
  } catch (error) {
    showError(error);
    return false;
  }
}

function ask(text) {
  const idempotencyKey = crypto.randomUUID();
  return succeeds(withOptions(assistant.ask, { idempotencyKey })(text, idempotencyKey));
}

function paymentCard({ id, to, cents, status }) {
  const amount = (cents / 100).toLocaleString("en", { style: "currency", currency: "EUR" });
  const card = create(
    "li",
    `payment ${status}`,
    create("strong", "", amount),
    ` to ${to}`,
    create("p", "", STATUSES[status]),
  );
  const button = (label, approved) =>
    Object.assign(create("button", approved ? "primary" : "", label), {
      onclick: () => succeeds(assistant.decide(id, approved)),
    });
  if (status === "waiting") card.append(button("Approve", true), button("Decline", false));
  return card;
}

/** Runs `change`, and follows the end of the page, unless the reader has scrolled up. */
function update(change) {
  const main = document.querySelector("main");
  const isAtEnd = main.scrollHeight - main.scrollTop - main.clientHeight < 40;
  change();
  if (isAtEnd) main.scrollTop = main.scrollHeight;
}

async function showDraft(key) {
  element("draft").textContent = "";
  try {
    for await (const text of drafts(assistant, key)) {
      if (key === answering) update(() => (element("draft").textContent = text));
    }
  } catch (error) {
    // The class reports these two in the conversation.
    if (!["cancelled", "failed"].includes(error.code)) showError(error);
  }
}

function showView(view) {
  if (view.answering && view.answering !== answering) showDraft(view.answering);
  answering = view.answering;
  element("draft").hidden = element("stop").hidden = !answering;
  element("send").hidden = Boolean(answering);
  element("welcome").hidden = view.entries.length > 0;
  element("entries").replaceChildren(
    ...view.entries.map((it) =>
      it.role === "payment" ? paymentCard(it) : create("li", it.role, it.text),
    ),
  );
}

subscribe(assistant.view, [], {
  onData: (view) => update(() => showView(view)),
  onError: showError,
});
onStatus(app, (status) => (element("offline").hidden = status !== "offline"));

element("stop").onclick = () => succeeds(assistant.stop());
element("new").onclick = () => (location.hash = crypto.randomUUID());
for (const button of element("ideas").children) {
  button.onclick = () => ask(button.textContent);
}
element("form").onsubmit = async (event) => {
  event.preventDefault();
  if (await ask(element("question").value)) element("question").value = "";
};
