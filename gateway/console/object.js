// The page of an object: its fields, methods, history and stored outcomes, and what waits for it.

import { follow, get, path, send } from "./api.js";
import { storedOutcomes, waitingCalls } from "./calls.js";
import { button, confirmed, failure, h, href, link, sequential, time } from "./dom.js";
import { objectLock } from "./failures.js";
import { FieldTable } from "./fields.js";
import { methodForms } from "./methods.js";

/** Events that the page shows. */
const EVENTS_MAX = 100;
/** Events within this time cause one read of the object. */
const READ_PAUSE_MS = 200;
const CHANGES = { create: "added", update: "changed", delete: "deleted" };

export async function object({ name, id, signal }) {
  const names = ["classes", name, "objects", id];
  const fields = new FieldTable(names, signal);
  const pending = h("div");
  const refresh = sequential(async () => {
    await fields.refresh();
    pending.replaceChildren(
      ...(await objectLockOf(name, id, signal, refresh)),
      ...(await timers(names, signal, refresh)),
    );
  });
  const changed = () => refresh().catch(() => {}); // the next event causes another read
  await refresh();
  const remove = async () => {
    const { tag } = fields;
    if (!(await confirmed(`Delete ${name}/${id} with its fields and timers?`, "Delete"))) return;
    await send("DELETE", path(names), { headers: { "if-match": tag ?? "*" } });
    location.hash = href("classes", name, "objects");
  };
  return [
    h("p", {}, link(name, "classes", name), " / ", link("Objects", "classes", name, "objects")),
    h("h1", {}, id),
    fields.version,
    pending,
    waitingCalls(names, signal),
    h(
      "div",
      { class: "columns" },
      h("section", {}, h("h2", {}, "Fields"), fields.element),
      h(
        "section",
        {},
        h("h2", {}, "Methods"),
        methodForms(await get(path(["classes", name]), signal), () => id, changed),
      ),
      h(
        "section",
        {},
        h(
          "h2",
          {},
          "Events ",
          h("small", {}, `the history of changes, up to the newest ${EVENTS_MAX}`),
        ),
        events(names, signal, changed),
        storedOutcomes(names, signal),
      ),
    ),
    button("Delete the object", remove, { class: "danger" }),
  ];
}

async function objectLockOf(name, id, signal, changed) {
  try {
    const turn = await get(path(["classes", name, "locks", id]), signal);
    return [h("div", { class: "answer warning" }, objectLock(name, turn, changed))];
  } catch (error) {
    if (error.status === 404) return [];
    throw error;
  }
}

async function timers(names, signal, changed) {
  const { items } = await get(path([...names, "timers"]), signal);
  const row = ({ name, due_at_ms: due, class: receiver, object: id, method }) => {
    const cancel = async () => {
      await send("DELETE", path([...names, "timers", name]));
      await changed();
    };
    const called = `calls ${receiver}${id ? `/${id}` : ""}.${method}`;
    return h("li", {}, h("code", {}, name), called, time(due), button("Cancel", cancel));
  };
  return items.length ? [h("h2", {}, "Timers"), h("ul", { class: "list" }, items.map(row))] : [];
}

/** The stored events of the object, and further ones as they come, newest first. */
function events(names, signal, changed) {
  const empty = h("p", { class: "empty" }, "Connecting…");
  const list = h("ol", { class: "list events", "aria-label": "Events", tabindex: 0 });
  let timer = null;
  const show = (kind, event) => {
    if (kind === "open") {
      empty.textContent = "No event of this object is stored. New events appear here.";
    }
    if (kind === "message") list.prepend(eventItem(event));
    // a gap at the beginning can consist of the events of other objects
    const gap = list.childElementCount
      ? "Some events are missing here."
      : "Older events are no longer stored, if there were any.";
    if (kind === "gap") list.prepend(h("li", { class: "empty" }, gap));
    if (list.childElementCount > EVENTS_MAX) list.lastElementChild.remove();
    empty.hidden = list.childElementCount > 0;
    timer ??= setTimeout(() => {
      timer = null;
      changed();
    }, READ_PAUSE_MS);
  };
  const url = (since = "oldest") => path([...names, "events"], { since });
  follow(url, show, signal).catch((error) => empty.replaceWith(failure(error)));
  return [empty, list];
}

function eventItem({ version, action, changes, emitted, task }) {
  return h(
    "li",
    {},
    h("strong", {}, task ? `Task ${task.key}` : `Version ${version}`),
    h("span", {}, task ? `attempt ${task.attempt}` : action === "none" ? "no change" : action),
    changes.map(({ key, action: change }) =>
      h("span", {}, h("code", {}, key), " ", h("small", {}, CHANGES[change])),
    ),
    emitted.map(({ topic, payload }) => h("code", {}, `${topic} ${JSON.stringify(payload)}`)),
  );
}
