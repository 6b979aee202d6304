// @ts-check
// The form for a new API key. It refuses a restriction that the key would not have.

import { failure, field, h, words } from "./dom.js";
import { submitOnce } from "./write.js";

const DAY_S = 24 * 3600;
const ACTIONS = new Map([
  ["read", "Read objects, fields and events"],
  ["call", "Call methods"],
  ["write", "Call all methods without authorize, and write objects"],
  ["deploy", "Deploy classes and read their output"],
  ["admin", "Everything, in all classes"],
]);
/** The labels of the limits of a key, by their names in the API. */
export const LIMITS = new Map([
  ["rate", "Calls per second"],
  ["burst", "Calls in a burst"],
  ["concurrency", "Concurrent calls"],
  ["payload_kib", "KiB per request"],
]);
/** The scopes that hold in all classes. */
const UNRESTRICTED = /^(admin|metrics|(read|call|write|deploy)(:\*)?)$/;

/**
 * @typedef {object} KeyRequest
 * @property {string} name
 * @property {string[]} scopes
 * @property {number} [expires_in_s]
 * @property {Record<string, number>} limits
 */

/** @param {Record<string, unknown>} attributes */
const input = (attributes) =>
  /** @type {HTMLInputElement} */ (
    h("input", { autocomplete: "off", spellcheck: "false", ...attributes })
  );

/**
 * The scopes for the chosen actions in the entered classes, followed by the `further` scopes.
 * Throws unless the restriction to these classes takes effect.
 * @param {string[]} actions
 * @param {string} restriction The text of the input for the classes.
 * @param {string[]} further
 */
function scopesOf(actions, restriction, further) {
  if (!restriction.trim()) return [...actions, ...further];

  /** @type {string[]} */
  const classes = words(restriction);
  if (!classes.length) throw new Error("No key was created: the list of classes names no class.");
  const unrestricted = actions.includes("admin")
    ? "admin"
    : further.find((scope) => UNRESTRICTED.test(scope));
  if (unrestricted) {
    throw new Error(
      `No key was created: the scope ${unrestricted} holds in all classes, so it cannot be ` +
        `restricted to ${classes.join(", ")}. Remove the scope, or the classes.`,
    );
  }
  if (!actions.length) {
    throw new Error("No key was created: choose what the key can do in these classes.");
  }
  return [...actions.flatMap((action) => classes.map((name) => `${action}:${name}`)), ...further];
}

/**
 * The form keeps its entries if `create` fails.
 * @param {(request: KeyRequest) => Promise<void>} create
 */
export function keyForm(create) {
  const name = input({ required: true, pattern: "[A-Za-z][A-Za-z0-9_\\-]{0,63}" });
  const classes = input({ placeholder: "such as Counter, Shop*" });
  const further = input({ placeholder: "such as http:https://api.example.com" });
  const days = input({ type: "number", min: 1, max: 3650 });
  const boxes = [...ACTIONS.keys()].map((value) => input({ type: "checkbox", value }));
  const limits = [...LIMITS.keys()].map((limit) => input({ type: "number", min: 1, name: limit }));
  const result = h("div");
  const read = () => {
    const actions = boxes.filter((box) => box.checked).map((box) => box.value);
    const given = limits.filter((limit) => limit.value);
    return {
      name: name.value,
      scopes: scopesOf(actions, classes.value, words(further.value)),
      expires_in_s: days.value ? days.valueAsNumber * DAY_S : undefined,
      limits: Object.fromEntries(given.map((limit) => [limit.name, limit.valueAsNumber])),
    };
  };
  const submit = async () => {
    result.replaceChildren();
    try {
      await create(read());
      form.reset();
    } catch (error) {
      result.replaceChildren(failure(error));
    }
  };
  const form = h(
    "form",
    { onsubmit: submitOnce(submit) },
    field("Name", "letters, digits, _ and -", name),
    h(
      "fieldset",
      {},
      h("legend", {}, "The key can"),
      boxes.map((box) =>
        h("label", { class: "check" }, box, h("code", {}, box.value), ACTIONS.get(box.value)),
      ),
    ),
    field("Only in these classes", "empty for all", classes),
    field("Further scopes", "separated by commas", further),
    field("Days until it expires", "empty for never", days),
    h(
      "fieldset",
      {},
      h("legend", {}, "Limits at each gateway ", h("small", {}, "empty for none")),
      h(
        "div",
        { class: "row" },
        limits.map((limit) => field(LIMITS.get(limit.name), "", limit)),
      ),
    ),
    h("button", { class: "primary" }, "Create"),
    result,
  );
  return form;
}
