// Builds elements. Text from the server is always inserted as text, never as HTML.

import { ApiError, NoResponse } from "./api.js";
import { timeText } from "./times.js";

/** Time for which a notice is shown. */
const NOTICE_MS = 8000;
/** A text with more characters or lines may not fit into its block. */
const [BLOCK_CHARS_MAX, BLOCK_LINES_MAX] = [200, 8];

/**
 * Creates an element. Functions among `attributes`, such as `onclick`, become listeners. Children
 * can be nested arrays, or null.
 */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name.slice(2), value);
    else if (value === true) element.setAttribute(name, "");
    else if (value != null && value !== false) element.setAttribute(name, value);
  }
  element.append(...nodes(children));
  return element;
}

const nodes = (children) =>
  children.flat(Infinity).filter((child) => child != null && child !== false);

/**
 * Gives `element` other children, but keeps those of its elements that stay: with focus, selection
 * and scroll position. Listeners of the new elements are lost.
 */
export function update(element, ...children) {
  const next = h("div", {}, children);
  sync(element, next);
}

function sync(old, next) {
  const olds = [...old.childNodes];
  const nexts = [...next.childNodes];
  nexts.forEach((node, index) => {
    const present = olds[index];
    if (!present) {
      old.append(node);
    } else if (present.nodeName !== node.nodeName) {
      present.replaceWith(node);
    } else if (node.nodeType === Node.TEXT_NODE) {
      if (present.data !== node.data) present.data = node.data;
    } else {
      for (const { name } of [...present.attributes]) {
        if (!node.hasAttribute(name)) present.removeAttribute(name);
      }
      for (const { name, value } of node.attributes) {
        if (present.getAttribute(name) !== value) present.setAttribute(name, value);
      }
      sync(present, node);
    }
  });
  for (const surplus of olds.slice(nexts.length)) surplus.remove();
}

/** The address of a page of the console. */
export const href = (...names) => `#/${names.map(encodeURIComponent).join("/")}`;

/** A link to a page of the console. */
export const link = (text, ...names) => h("a", { href: href(...names) }, text);

/** A short state in a colour: `good`, `warning`, `bad` or none. */
export const badge = (text, tone = "") => h("span", { class: `badge ${tone}` }, text);

/** A time in milliseconds since the Unix epoch. */
export function time(ms) {
  // A timer can be due after the last day that a `Date` has. `parse` keeps such a number as raw
  // JSON if it is not exact.
  const date = new Date(ms?.rawJSON ? NaN : ms);
  if (Number.isNaN(date.getTime())) return h("span", {}, "after the year 275760");
  return h("time", { datetime: date.toISOString() }, timeText(date.getTime()));
}

/** `1 class`, `2 classes`. */
export const count = (number, one, many = `${one}s`) =>
  `${number.toLocaleString()} ${number === 1 ? one : many}`;

/** Preformatted text. A long one scrolls, so the keyboard must reach it. */
export function block(text) {
  const isLong = text.length > BLOCK_CHARS_MAX || text.split("\n").length > BLOCK_LINES_MAX;
  return h("pre", { tabindex: isLong && 0 }, text);
}

/** A value as indented JSON. */
export const json = (value) => block(JSON.stringify(value, null, 2));

/** A table that scrolls sideways on small screens. Each row is an array of cells. */
export function table(label, columns, rows) {
  const head = h(
    "tr",
    {},
    columns.map((column) => h("th", { scope: "col" }, column)),
  );
  const body = h(
    "tbody",
    {},
    rows.map((cells) =>
      h(
        "tr",
        {},
        cells.map((cell) => h("td", {}, cell)),
      ),
    ),
  );
  return h(
    "div",
    { class: "scroll", role: "region", "aria-label": label, tabindex: 0 },
    h("table", {}, h("thead", {}, head), body),
  );
}

/** An input with its label, and a hint beside the label. */
export const field = (label, hint, input) =>
  h("label", {}, h("span", {}, label, " ", h("small", {}, hint)), input);

/** The items of an input that spaces or commas separate. */
export const words = (text) => text.split(/[\s,]+/).filter(Boolean);

/** Names and their values. */
export const facts = (entries) =>
  h(
    "dl",
    {},
    entries
      .filter(Boolean)
      .map(([name, ...value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value))),
  );

/**
 * Runs `action`, unless the button `element` still runs an earlier one. With the attribute
 * `disabled`, it would lose the focus.
 */
export async function exclusively(element, action) {
  if (element.ariaDisabled) return;
  element.ariaDisabled = "true";
  try {
    await action();
  } finally {
    element.ariaDisabled = null;
  }
}

/** A button that runs `action`, and shows its failure. It cannot be pressed again meanwhile. */
export function button(text, action, attributes = {}) {
  const run = () => exclusively(element, action).catch(notify);
  const element = h("button", { type: "button", onclick: run, ...attributes }, text);
  return element;
}

/**
 * Returns a function that runs `action` after its earlier runs have ended. So the page shows the
 * result of the last one.
 */
export function sequential(action) {
  let last = Promise.resolve();
  return () => (last = last.then(action, action));
}

/**
 * Runs `action` again and again with pauses of `ms`, unless the page is hidden. Returns an element
 * that shows its failure.
 */
export function refresh(signal, ms, action) {
  const trouble = h("div");
  // the banner of the console reports a lost gateway
  const report = (error) => update(trouble, !(error instanceof NoResponse) && failure(error));
  const repeat = async () => {
    if (signal.aborted) return;
    if (!document.hidden) await action().then(() => trouble.replaceChildren(), report);
    setTimeout(repeat, ms);
  };
  setTimeout(repeat, ms);
  return trouble;
}

/** Asks before something that cannot be undone. Returns whether the user agrees. */
export function confirmed(question, action) {
  const form = h(
    "form",
    { method: "dialog" },
    h("p", {}, question),
    h(
      "div",
      { class: "row" },
      h("button", { value: "yes", class: "danger" }, action),
      h("button", { value: "", autofocus: true }, "Cancel"),
    ),
  );
  const dialog = h("dialog", { "aria-label": question }, form);
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => {
      dialog.remove();
      resolve(dialog.returnValue === "yes");
    });
  });
}

/** Shows a message, or an error, for some seconds. */
export function notify(message) {
  if (message.name === "AbortError") return; // the user has left the page
  const failed = message instanceof Error;
  const notice = h(
    "div",
    { class: `notice ${failed ? "bad" : "good"}` },
    failed ? problem(message) : message,
  );
  document.getElementById("notices").append(notice);
  setTimeout(() => notice.remove(), NOTICE_MS);
}

/** What the gateway says about a failed request. */
export function problem(error) {
  if (!(error instanceof ApiError)) return h("p", {}, error.message);
  const { code, error: own, backtrace, output } = error.problem;
  const { hint } = error;
  return [
    h("p", {}, h("strong", {}, error.message), " ", code && badge(code)),
    own !== undefined && json(own),
    backtrace && block(backtrace),
    output && h("details", {}, h("summary", {}, "Output"), block(output.join("\n"))),
    hint !== "" &&
      h(
        "p",
        {},
        hint.split("`").map((part, at) => (at % 2 ? h("code", {}, part) : part)),
      ),
  ];
}

/** A panel with the failure of a request. */
export const failure = (error) => h("div", { class: "answer bad", role: "alert" }, problem(error));

/**
 * The elements of a listing with a button for its next page. `load` returns a page of the API for a
 * cursor, and `row` the element of an item. They become children of `list`. `empty` is shown if
 * there are none.
 */
export async function pages(load, row, { list = h("ul", { class: "list" }), empty }) {
  const more = button("Show more", () => append(next));
  let next;
  const append = async (cursor) => {
    let page = await load(cursor);
    // A filtered listing can have an empty page before its matches.
    while (!page.items.length && page.next !== null) page = await load(page.next);
    list.append(...page.items.map(row));
    next = page.next;
    more.hidden = next === null;
  };
  await append();
  if (!list.childElementCount) return [h("p", { class: "empty" }, empty)];
  return [list, more];
}
