// Dead letters and durable turns: what needs an operator.

import { get, parse, path, send } from "./api.js";
import {
  badge,
  block,
  button,
  confirmed,
  count,
  facts,
  failure,
  h,
  json,
  link,
  notify,
  pages,
  time,
} from "./dom.js";

/** Larger numbers are shown as `100+`. */
const COUNT_MAX = 100;

/**
 * The page with all classes that have dead letters or durable turns. Classes that the user may not
 * read are left out.
 */
export function failures({ signal }) {
  const found = h("ul", { class: "list" });
  const state = h("p", { role: "status", "aria-busy": "true" }, "Searching…");
  const search = async () => {
    let searched = 0;
    let cursor;
    do {
      const { items, next } = await get(path(["classes"], { cursor }), signal);
      for (const { class: name } of items) {
        const failed = await failuresOf(name, signal);
        if (!failed) continue;
        searched += 1;
        if (failed.some(({ items: some }) => some.length)) found.append(classItem(name, failed));
      }
      cursor = next;
    } while (cursor);
    const result = found.childElementCount
      ? "These classes have dead letters or durable turns. Searched"
      : "There are no dead letters and no durable turns in";
    state.removeAttribute("aria-busy");
    state.textContent = `${result} ${count(searched, "class", "classes")}.`;
  };
  search().catch((error) => signal.aborted || state.replaceWith(failure(error)));
  return [
    h("h1", {}, "Failures"),
    state,
    found,
    h("p", {}, "The page of each ", link("class", "classes"), " lists its recent failed calls."),
  ];
}

/**
 * The first dead letters and durable turns of a class, or null if the user may not read them or the
 * class was removed.
 */
async function failuresOf(name, signal) {
  // Not `get`: its parser fails at a deeply nested payload, with which one class would hide the
  // failures of all others.
  const read = async (listing) =>
    (await send("GET", path(["classes", name, listing], { limit: COUNT_MAX }), { signal })).json();
  try {
    return await Promise.all([read("dead-letters"), read("locks")]);
  } catch (error) {
    if (error.status === 403 || error.status === 404) return null;
    throw error;
  }
}

function classItem(name, [letters, turns]) {
  const number = ({ items, next }, noun) =>
    count(items.length, noun).replace(" ", next ? "+ " : " ");
  return h(
    "li",
    {},
    h("strong", {}, link(name, "classes", name)),
    letters.items.length > 0 &&
      link(number(letters, "dead letter"), "classes", name, "dead-letters"),
    turns.items.length > 0 && link(number(turns, "durable turn"), "classes", name, "locks"),
  );
}

/** The dead letters of a class. */
export async function deadLetters({ name, signal, reload }) {
  const change = async (action, ids) => {
    const query = new URLSearchParams(ids.map((id) => ["id", id]));
    const response = await send(
      "POST",
      `${path(["classes", name, "dead-letters", action])}?${query}`,
    );
    const { count: changed } = parse(await response.text());
    notify(
      `${count(changed, "dead letter")} ${action === "retry" ? "will be retried" : "deleted"}.`,
    );
    await reload();
  };
  // without ids, the gateway changes all
  const actions = (all, ids, letter = {}) =>
    h(
      "div",
      { class: "row" },
      !letter.is_synchronous &&
        button(`Retry${all}`, async () => {
          const question =
            "This turn was released after it had effects. Run it again, and repeat them?";
          if (!letter.effects || (await confirmed(question, "Retry"))) await change("retry", ids);
        }),
      button(
        `Delete${all}`,
        async () => {
          const question = `Delete ${all ? "all dead letters" : "this dead letter"} of ${name}?`;
          if (await confirmed(question, "Delete")) await change("purge", ids);
        },
        { class: "danger" },
      ),
    );
  const load = (cursor) => get(path(["classes", name, "dead-letters"], { cursor }), signal);
  const row = (letter) =>
    h("li", {}, letterDetails(name, letter), actions("", [letter.id], letter));
  const list = h("ul", { class: "cards" });
  const empty = "No message or asynchronous call of this class has used up its attempts.";
  const found = await pages(load, row, { list, empty });
  return [list.childElementCount > 0 && actions(" all", []), found];
}

const objectLink = (name, object) => link(`${name}/${object}`, "classes", name, "objects", object);

function letterDetails(name, letter) {
  const { object, method, payload, sender, attempts, problem, dead_at_ms: dead, effects } = letter;
  const client = letter.is_synchronous ? "a client" : "asynchronous call";
  return [
    h(
      "h2",
      {},
      object === null ? method : [link(object, "classes", name, "objects", object), `.${method}`],
    ),
    h("p", {}, badge(problem.code, "bad"), ` ${problem.detail}`),
    problem.error !== undefined && json(problem.error),
    problem.backtrace && block(problem.backtrace),
    facts([
      ["Attempts", attempts],
      ["Last attempt", time(dead)],
      ["Sender", sender ? objectLink(sender.class, sender.object) : client],
    ]),
    h("details", {}, h("summary", {}, "Arguments"), json(payload)),
    Boolean(effects) && h("details", {}, h("summary", {}, "Effects"), json(effects)),
  ];
}

/** The durable turns of a class. */
export function objectLocks({ name, signal, reload }) {
  const load = (cursor) => get(path(["classes", name, "locks"], { cursor }), signal);
  const row = (turn) => h("li", {}, objectLock(name, turn, reload));
  return pages(load, row, {
    list: h("ul", { class: "cards" }),
    empty: "No turn holds an object of this class.",
  });
}

/** A turn that has locked an object. `changed` runs after it was retried or released. */
export function objectLock(name, turn, changed) {
  const {
    object,
    method,
    state,
    failed_runs: failed,
    problem,
    held_since_ms: since,
    called_by: caller,
  } = turn;
  const change = async (action, query) => {
    await send("POST", path(["classes", name, "locks", object, action], query));
    await changed();
  };
  const release = async () => {
    const consequence = "Its call fails, and what it did in other objects stands.";
    const question = `Give up ${object}.${method}? ${consequence}`;
    if (await confirmed(question, "Release the object")) await change("release");
  };
  return h(
    "div",
    {},
    h(
      "h2",
      {},
      link(object, "classes", name, "objects", object),
      ` is held by ${method} `,
      badge(state, state === "stuck" ? "bad" : "warning"),
    ),
    h(
      "p",
      {},
      "This call has effects on others, so no other call can change the object until it ends. " +
        "Release lets it fail; its effects stand.",
    ),
    problem && h("p", {}, badge(problem.code, "bad"), ` ${problem.detail}`),
    facts([
      ["Since", time(since)],
      ["Failed runs", failed],
      [
        "Waits for its result",
        caller
          ? caller.object
            ? objectLink(caller.class, caller.object)
            : caller.class
          : "a client",
      ],
    ]),
    h(
      "div",
      { class: "row" },
      button("Run again", () => change("retry")),
      button("Run again with the newest code", () => change("retry", { latest: true })),
      button("Release", release),
    ),
  );
}
