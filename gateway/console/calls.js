// Calls and messages that wait for a class or an object, and the stored outcomes of an object.

import { get, parse, path, send } from "./api.js";
import {
  badge,
  button,
  confirmed,
  count,
  failure,
  h,
  link,
  notify,
  pages,
  refresh,
  sequential,
  time,
} from "./dom.js";
import { jobItem } from "./jobs.js";

/** Items that the page of an object shows of each listing. */
const WAITING_MAX = 10;
/** Calls cause no event while they wait, so the page of an object reads them this often. */
const REFRESH_MS = 2000;
const TONES = { running: "good", done: "good", failed: "bad" };

/** The messages and asynchronous calls that wait for a class. */
export async function inbox({ name, signal, reload }) {
  const load = (cursor) => get(path(["classes", name, "inbox"], { cursor }), signal);
  const row = (call) =>
    callItem(
      name,
      call,
      reload,
      call.object && [link(call.object, "classes", name, "objects", call.object), "."],
    );
  return [
    h(
      "p",
      {},
      "Messages and asynchronous calls that are not finished. " +
        "Timers are on the pages of their objects.",
    ),
    await pages(load, row, { empty: "No message or asynchronous call waits for this class." }),
    button("Refresh", reload),
  ];
}

/**
 * The first workflows, tasks and waiting calls of the object with this path. Nothing is shown while
 * there are none.
 */
export function waitingCalls(names, signal) {
  const element = h("div", { id: "waiting", hidden: true });
  const [, name] = names;
  let shown;
  const section = (title, explanation, { items, next }, kind) =>
    items.length > 0 && [
      h("h2", {}, `${title} `, h("small", {}, explanation)),
      h(
        "ul",
        { class: "list" },
        items.map((item) => (kind ? jobItem(name, kind, item, read) : callItem(name, item, read))),
      ),
      next && h("p", { class: "empty" }, `These are the first ${items.length}.`),
    ];
  const read = sequential(async () => {
    const load = (listing) => get(path([...names, listing], { limit: WAITING_MAX }), signal);
    const listings = await Promise.all(["workflows", "tasks", "mailbox", "inbox"].map(load));
    const [workflows, tasks, mailbox, messages] = listings;
    // Workflows have their own section. They stay in a partial inbox, which would otherwise look
    // empty.
    if (!messages.next) messages.items = messages.items.filter((call) => !call.job);
    // new elements would take the focus from a button
    const current = JSON.stringify(listings);
    if (current === shown) return;
    shown = current;
    element.replaceChildren(
      h(
        "div",
        {},
        section("Workflows", "methods that run in several turns", workflows, "workflow"),
        section("Tasks", "functions that run beside the object", tasks, "task"),
        section("Mailbox", "calls that run or wait for their turn", mailbox),
        section("Inbox", "messages and asynchronous calls that are not finished", messages),
      ),
    );
    element.hidden = listings.every(({ items }) => !items.length);
  });
  read().catch(() => {}); // the next read shows the failure
  return [element, refresh(signal, REFRESH_MS, read)];
}

/**
 * The stored outcomes of the object with this path. They are read each time that the user opens
 * them.
 */
export function storedOutcomes(names, signal) {
  const list = h("div");
  const load = (cursor) => get(path([...names, "outcomes"], { cursor }), signal);
  const row = (call) =>
    h(
      "li",
      {},
      h("code", {}, call.invocation),
      state(call),
      origin(call),
      call.version !== null && h("span", {}, `version ${call.version}`),
      call.since_ms !== null && [
        time(call.since_ms),
        h("small", {}, "expires ", time(call.expires_at_ms)),
      ],
    );
  const show = sequential(async () => {
    const found = pages(load, row, { empty: "No outcome of this object is stored." });
    list.replaceChildren(...(await found.catch((error) => [failure(error)])));
  });
  const element = h(
    "details",
    { id: "outcomes", ontoggle: () => element.open && show() },
    h(
      "summary",
      {},
      "Stored outcomes ",
      h("small", {}, "what retries get; only its caller can read a result"),
    ),
    list,
  );
  return element;
}

/**
 * A call of the class `name` that waits or runs. `changed` runs after it was cancelled. `receiver`
 * precedes the method.
 */
function callItem(name, call, changed, receiver) {
  const { id, invocation, method, job, attempts, since_ms: since } = call;
  const cancel = async () => {
    const effect = job
      ? "Its workflow runs on while it compensates."
      : "It fails and takes no effect.";
    if (
      !(await confirmed(`Cancel the call ${invocation} of ${method}? ${effect}`, "Cancel the call"))
    ) {
      return;
    }
    const { problem, workflow } = parse(
      await (await send("POST", path(["invocations", id, "cancel"]))).text(),
    );
    notify(
      workflow || problem?.code === "conflict"
        ? "The call is cancelled."
        : "The call had finished before.",
    );
    await changed();
  };
  return h(
    "li",
    {},
    h("strong", {}, receiver, method ?? "write of fields"),
    job ? link(`unfinished ${job}`, "classes", name, `${job}s`) : state(call),
    attempts > 0 && h("span", {}, count(attempts, "failed attempt")),
    origin(call),
    time(since),
    h("code", {}, invocation),
    id &&
      ["pending", "running"].includes(call.state) &&
      button("Cancel", cancel, { "aria-label": `Cancel ${invocation}` }),
  );
}

const state = ({ state: name, code }) =>
  badge(code ? `${name}: ${code}` : name, TONES[name] ?? (code ? "warning" : ""));

/** The object or the client that made a call, if it is known. */
function origin({ sender, caller }) {
  if (sender?.object) {
    return h(
      "span",
      {},
      "from ",
      link(`${sender.class}/${sender.object}`, "classes", sender.class, "objects", sender.object),
    );
  }
  const name = sender?.class ?? caller;
  return name && h("span", {}, `from ${name}`);
}
