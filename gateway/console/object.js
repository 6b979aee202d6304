// The page of an object: its fields, methods, history and work.

import { follow, get, path } from "./api.js";
import { button, confirmed, failure, h, link, sequential } from "./dom.js";
import { FieldTable } from "./fields.js";
import { methodForms } from "./methods.js";
import { listingAddress } from "./view.js";
import { objectWork } from "./work.js";
import { writeObject } from "./write.js";

/** Events that the page shows. */
const EVENTS_MAX = 100;
/** Events within this time cause one read of the object. */
const READ_PAUSE_MS = 200;
const CHANGES = { create: "added", update: "changed", delete: "deleted" };

export async function object({ name, id, signal }) {
  const names = ["classes", name, "objects", id];
  const document = await get(path(["classes", name]), signal);
  const fields = new FieldTable(document, names, signal);
  const deletion = h("div", { role: "status" });
  const refresh = sequential(() => fields.refresh());
  const changed = () => refresh().catch(() => {}); // the next event causes another read
  await refresh();
  const remove = async () => {
    const { tag } = fields;
    const question = `Delete ${name}/${id} with its fields and timers, and cancel its workflows?`;
    if (!(await confirmed(question, "Delete"))) return;
    // An object without fields can have workflows.
    const response = await writeObject("DELETE", names, { tag });
    if (response.status === 202) {
      const { detail } = await response.json();
      deletion.replaceChildren(h("p", { class: "answer warning doc" }, detail));
    } else if (!signal.aborted) {
      location.hash = listingAddress(name);
    }
  };
  return [
    h(
      "p",
      {},
      link(name, "classes", name),
      " / ",
      h("a", { href: listingAddress(name) }, "Objects"),
    ),
    h("h1", {}, id),
    fields.version,
    objectWork(name, id, signal),
    h(
      "div",
      { class: "columns" },
      h("section", {}, h("h2", {}, "Fields"), fields.element),
      h(
        "section",
        {},
        h("h2", {}, "Methods"),
        methodForms(
          document,
          () => id,
          changed,
          () => fields.hasExisted,
        ),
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
      ),
    ),
    fields.canWrite && button("Delete the object", remove, { class: "danger" }),
    deletion,
  ];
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
      h("span", {}, h("code", {}, key), " ", h("small", {}, CHANGES[change] ?? change)),
    ),
    emitted.map(({ topic, payload }) => h("code", {}, `${topic} ${JSON.stringify(payload)}`)),
  );
}
