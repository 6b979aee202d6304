import { Conversation, Draft } from "./conversation.js";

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
const server = new URLSearchParams(location.search).get("server") ?? "http://localhost:8080";
const conversation = new Conversation(server, location.hash.slice(1));
const element = (id) => document.getElementById(id);
let answering;
let draft = new Draft();

/** Strings become text, so that an answer cannot contain HTML. */
function create(tag, className, ...children) {
  const created = Object.assign(document.createElement(tag), { className });
  created.append(...children);
  return created;
}

/** Returns whether the call has succeeded, and shows its error otherwise. */
async function call(method, args) {
  element("error").textContent = "";
  try {
    await conversation.call(method, args);
    return true;
  } catch (error) {
    element("error").textContent = error.message;
    return false;
  }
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
      onclick: () => call("decide", { id, approved }),
    });
  if (status === "waiting") card.append(button("Approve", true), button("Decline", false));
  return card;
}

/**
 * Runs `change`, and shows the draft. It follows the end of the page, unless the reader has
 * scrolled up.
 */
function update(change) {
  const main = document.querySelector("main");
  const isAtEnd = main.scrollHeight - main.scrollTop - main.clientHeight < 40;
  change();
  element("draft").textContent = draft.key === answering ? draft.text : "";
  element("draft").hidden = element("stop").hidden = !answering;
  element("send").hidden = Boolean(answering);
  if (isAtEnd) main.scrollTop = main.scrollHeight;
}

function showView(view) {
  answering = view.answering;
  element("offline").hidden = true;
  element("welcome").hidden = view.entries.length > 0;
  element("entries").replaceChildren(
    ...view.entries.map((it) =>
      it.role === "payment" ? paymentCard(it) : create("li", it.role, it.text),
    ),
  );
}

conversation.follow({
  onView: (view) => update(() => showView(view)),
  onDraft: (newest) => update(() => (draft = newest)),
  onLost: () => (element("offline").hidden = false),
});

element("stop").onclick = () => call("stop");
element("new").onclick = () => (location.hash = crypto.randomUUID());
for (const button of element("ideas").children) {
  button.onclick = () => call("ask", { text: button.textContent });
}
element("form").onsubmit = async (event) => {
  event.preventDefault();
  if (await call("ask", { text: element("question").value })) element("question").value = "";
};
