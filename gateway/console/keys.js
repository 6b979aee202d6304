// API keys: who may do what.

import { key as ownKey, get, path } from "./api.js";
import { badge, button, confirmed, h, notify, sequential, time } from "./dom.js";
import { LIMITS, keyForm } from "./key-form.js";
import { writeAdmin } from "./write.js";

/** How long the previous token of a rotated key stays valid. */
const GRACE_S = 3600;
/** The gateway stores only the hash of a secret, so it cannot send a secret again. */
const LOST = "the response with the secret was lost.";

/** Reads the key with this name; undefined if there is none. */
const readKey = async (name) => (await get(path(["keys"]))).items.find((key) => key.name === name);

export async function keys({ signal }) {
  const list = h("ul", { class: "list" });
  const empty = h("p", { class: "empty" }, "There are no keys.");
  const secret = h("div", { "aria-live": "polite" });
  const refresh = sequential(async () => {
    const { items } = await get(path(["keys"]), signal);
    list.replaceChildren(...items.map((key) => keyItem(key, changed, show, showLoss)));
    empty.hidden = items.length > 0;
  });
  // The failure of this read must not hide the outcome of a change.
  const changed = () => refresh().catch(notify);
  const showLoss = (text) => {
    secret.replaceChildren(h("p", { class: "answer warning" }, text));
    secret.scrollIntoView({ block: "nearest" });
  };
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
  const create = async (body) => {
    const { name, scopes } = body;
    const isAsSeen = async () => {
      if (await readKey(name)) throw new Error(`The key ${name} exists. Choose another name.`);
      return true;
    };
    const hasTakenEffect = async () => (await readKey(name))?.scopes.join() === scopes.join();
    try {
      const response = await writeAdmin("POST", path(["keys"]), { body, isAsSeen, hasTakenEffect });
      if (response) show(await response.json());
      else showLoss(`The key ${name} is created, but ${LOST} Use "Replace now" to get a secret.`);
    } finally {
      await changed();
    }
  };
  await refresh();
  return [h("h1", {}, "Keys"), secret, list, empty, h("h2", {}, "New key"), keyForm(create)];
}

function keyItem(
  { name, scopes, created_at_ms: created, expires_at_ms: expires, limits, tokens },
  changed,
  show,
  showLoss,
) {
  const [{ id: current }] = tokens;
  const isExpired = expires !== null && expires <= Date.now();
  const older = tokens.filter(({ until_ms: until }) => until > Date.now());
  // `isDone` gets the key as it is after a lost response.
  const change = (method, action, isDone, body) =>
    writeAdmin(method, path(["keys", name, ...action]), {
      body,
      subject: `the key ${name}`,
      isAsSeen: async () => (await readKey(name))?.tokens[0].id === current,
      hasTakenEffect: async () => isDone(await readKey(name)),
    });
  const ask = (question, verb, action) => async () => {
    if (await confirmed(question, verb)) await action().finally(changed);
  };
  const rotate = (question, grace) =>
    ask(question, "Create a new secret", async () => {
      const isRotated = (key) => key !== undefined && key.tokens[0].id !== current;
      const body = { grace_s: grace, replaces: current };
      const response = await change("POST", ["rotate"], isRotated, body);
      if (!response) {
        const warning = grace ? " That also ends the grace period of the old secret." : "";
        showLoss(`The key ${name} has a new secret, but ${LOST} Replace it again.${warning}`);
        return;
      }
      const rotated = await response.json();
      // This tab stays signed in when its own secret is replaced.
      if (ownKey.get()?.startsWith(current)) ownKey.set(rotated.token);
      show(rotated);
    });
  const revoke = ask(`Revoke ${name}? Its clients are rejected at once.`, "Revoke", () =>
    change("DELETE", [], (key) => !key),
  );
  const confirmKey = ask(
    `Make ${name} valid? Its secret was created without authentication.`,
    "Confirm",
    () => change("POST", ["confirm"], (key) => key?.tokens.every((token) => !token.unconfirmed)),
  );
  const olderEnds = older.length ? " The old secret before it is rejected at once." : "";
  return h(
    "li",
    {},
    h("strong", {}, name),
    isExpired && badge("expired", "bad"),
    scopes.map((scope) => badge(scope, scope === "admin" ? "warning" : "")),
    Object.entries(limits).map(([limit, value]) =>
      h("span", {}, `${LIMITS.get(limit)}: ${JSON.stringify(value)}`),
    ),
    h("span", {}, "created ", time(created)),
    expires && h("span", {}, isExpired ? "expired " : "expires ", time(expires)),
    !isExpired &&
      older.map(({ id, until_ms: until }) =>
        h("span", {}, "old secret ", h("code", {}, id), " valid until ", time(until)),
      ),
    h(
      "div",
      { class: "row" },
      // A new secret does not extend the lifetime of its key.
      !isExpired && [
        tokens.some(({ unconfirmed }) => unconfirmed) && button("Confirm", confirmKey),
        button(
          "Rotate",
          rotate(
            `Create a new secret for ${name}? The present one stays valid for an hour.${olderEnds}`,
            GRACE_S,
          ),
        ),
        button(
          "Replace now",
          rotate(`Create a new secret for ${name}? The present one is rejected at once.`, 0),
        ),
      ],
      button("Revoke", revoke, { class: "danger" }),
    ),
  );
}
