// API keys: who may do what.

import { get, parse, path, send } from "./api.js";
import {
  badge,
  button,
  confirmed,
  failure,
  field,
  h,
  notify,
  sequential,
  time,
  words,
} from "./dom.js";

const DAY_S = 24 * 3600;
/** How long the previous token of a rotated key stays valid. */
const GRACE_S = 3600;
const ACTIONS = [
  ["read", "Read objects, fields and events"],
  ["call", "Call methods"],
  ["write", "Call all methods without authorize, and write objects"],
  ["deploy", "Deploy classes and read their output"],
  ["admin", "Everything, in all classes"],
];

export async function keys({ signal }) {
  const list = h("ul", { class: "list" });
  const empty = h("p", { class: "empty" }, "There are no keys.");
  const secret = h("div", { "aria-live": "polite" });
  const refresh = sequential(async () => {
    const { items } = await get(path(["keys"]), signal);
    list.replaceChildren(...items.map((key) => keyItem(key, refresh, show)));
    empty.hidden = items.length > 0;
  });
  const show = ({ name, token }) => {
    const copy = button("Copy", async () => {
      await navigator.clipboard.writeText(token);
      notify("The key is in the clipboard.");
    });
    const hide = () => secret.replaceChildren();
    secret.replaceChildren(
      h(
        "div",
        { class: "answer good" },
        h(
          "p",
          {},
          "This is the secret of ",
          h("strong", {}, name),
          ". Store it now: it is not shown again.",
        ),
        h("code", { class: "token" }, token),
        // browsers offer the clipboard only to pages from HTTPS and from this machine
        h(
          "div",
          { class: "row" },
          navigator.clipboard && copy,
          h("button", { type: "button", onclick: hide }, "Done"),
        ),
      ),
    );
    secret.scrollIntoView({ block: "nearest" });
  };
  await refresh();
  return [h("h1", {}, "Keys"), secret, list, empty, newKey(refresh, show)];
}

function keyItem(
  { name, scopes, created_at_ms: created, expires_at_ms: expires, tokens },
  refresh,
  show,
) {
  const change = async (method, action, body) => {
    const response = await send(method, path(["keys", name, ...action]), { body });
    const text = await response.text();
    await refresh();
    return text && parse(text);
  };
  const rotate = (question, grace) => async () => {
    if (await confirmed(question, "Create a new secret")) {
      show(await change("POST", ["rotate"], { grace_s: grace }));
    }
  };
  const revoke = async () => {
    if (await confirmed(`Revoke ${name}? Its clients are rejected at once.`, "Revoke")) {
      await change("DELETE", []);
    }
  };
  const confirmKey = async () => {
    if (
      await confirmed(
        `Make ${name} valid? Its secret was created without authentication.`,
        "Confirm",
      )
    ) {
      await change("POST", ["confirm"]);
    }
  };
  return h(
    "li",
    {},
    h("strong", {}, name),
    scopes.map((scope) => badge(scope, scope === "admin" ? "warning" : "")),
    h("span", {}, "created ", time(created)),
    expires && h("span", {}, "expires ", time(expires)),
    tokens
      .filter(({ until_ms: until }) => until)
      .map(({ id, until_ms: until }) =>
        h("span", {}, "old secret ", h("code", {}, id), " valid until ", time(until)),
      ),
    h(
      "div",
      { class: "row" },
      tokens.some(({ unconfirmed }) => unconfirmed) && button("Confirm", confirmKey),
      button(
        "Rotate",
        rotate(
          `Create a new secret for ${name}? The present one stays valid for an hour.`,
          GRACE_S,
        ),
      ),
      button(
        "Replace now",
        rotate(`Create a new secret for ${name}? The present one is rejected at once.`, 0),
      ),
      button("Revoke", revoke, { class: "danger" }),
    ),
  );
}

/** A form that creates a key. */
function newKey(refresh, show) {
  const text = (attributes) =>
    h("input", { autocomplete: "off", spellcheck: "false", ...attributes });
  const name = text({ required: true, pattern: "[A-Za-z][A-Za-z0-9_\\-]{0,63}" });
  const classes = text({ placeholder: "such as Counter, Shop*" });
  const others = text({ placeholder: "such as http:https://api.example.com" });
  const days = h("input", { type: "number", min: 1, max: 3650 });
  const actions = ACTIONS.map(([action, label]) => [
    action,
    h("input", { type: "checkbox" }),
    label,
  ]);
  const result = h("div");
  const create = async (event) => {
    event.preventDefault();
    const chosen = actions.filter(([, box]) => box.checked).map(([action]) => action);
    const scopes = [
      ...chosen.flatMap((action) => scopesOf(action, words(classes.value))),
      ...words(others.value),
    ];
    const body = {
      name: name.value,
      scopes,
      expires_in_s: days.value ? days.value * DAY_S : undefined,
    };
    result.replaceChildren();
    try {
      show(parse(await (await send("POST", path(["keys"]), { body })).text()));
      form.reset();
      await refresh();
    } catch (error) {
      result.replaceChildren(failure(error));
    }
  };
  const form = h(
    "form",
    { onsubmit: create },
    field("Name", "letters, digits, _ and -", name),
    h(
      "fieldset",
      {},
      h("legend", {}, "The key can"),
      actions.map(([action, box, label]) =>
        h("label", { class: "check" }, box, h("code", {}, action), label),
      ),
    ),
    field("Only in these classes", "empty for all", classes),
    field("Further scopes", "separated by commas", others),
    field("Days until it expires", "empty for never", days),
    h("button", { class: "primary" }, "Create"),
    result,
  );
  return [h("h2", {}, "New key"), form];
}

/** `read:Counter` and `read:Shop*`, or `read` for all classes. `admin` always holds for all. */
const scopesOf = (action, classes) =>
  action === "admin" || !classes.length ? [action] : classes.map((name) => `${action}:${name}`);
