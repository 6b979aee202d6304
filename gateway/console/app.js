// Shows the page that the address names, and asks for a key if the gateway needs one.

import { NoResponse, connection, key } from "./api.js";
import { audit } from "./audit.js";
import { classPage, classes } from "./classes.js";
import { clusterPage } from "./cluster.js";
import { failure, h } from "./dom.js";
import { gridPage, grids } from "./grids.js";
import { keys } from "./keys.js";
import { object } from "./object.js";
import { overview } from "./overview.js";
import { workflowPage } from "./timeline.js";

const main = document.getElementById("main");
const banner = document.getElementById("connection");
const signOut = document.getElementById("sign-out");
/** Ends the streams and requests of the page. */
let leaving = new AbortController();
/** Whether the page is to be loaded again when the gateway responds. */
let awaitsGateway = false;
/** Whether the user has just entered the key, so that no page has loaded with it yet. */
let isNewKey = false;

const SECTIONS = new Map([
  ["", overview],
  ["classes", classes],
  ["cluster", clusterPage],
  ["grids", grids],
  ["keys", keys],
  ["audit", audit],
]);

/** The content of the page with this address, such as `#/classes/Counter/objects/alice`. */
function load(address, page) {
  const [section = "", name, part, id, below, workflow] = address
    .split("/")
    .slice(1)
    .map(decodeURIComponent);
  markSection(section);
  if (section === "classes" && below === "workflows" && workflow) {
    return workflowPage({ ...page, name, id, workflow });
  }
  if (section === "classes" && part === "objects" && id) return object({ ...page, name, id });
  if (section === "classes" && name) return classPage({ ...page, name, part });
  if (section === "grids" && name) return gridPage({ ...page, name });
  if (!SECTIONS.has(section)) throw new Error("The console has no such page.");
  return SECTIONS.get(section)(page);
}

/** Shows the page of the address. */
function show() {
  const [address, search] = location.hash.split("?");
  return display((signal) =>
    load(address, { signal, query: new URLSearchParams(search), reload: show }),
  );
}

/** Ends the present page, and shows the next. `create` gets its signal, and returns its content. */
async function display(create) {
  leaving.abort();
  leaving = new AbortController();
  const { signal } = leaving;
  main.setAttribute("aria-busy", "true");
  awaitsGateway = false;
  let content;
  try {
    content = await create(signal);
  } catch (error) {
    if (signal.aborted) return;
    awaitsGateway = error instanceof NoResponse;
    content = error.status === 401 ? signIn(error) : unavailable(error);
  }
  if (signal.aborted) return;
  isNewKey = false;
  main.replaceChildren(h("div", {}, content));
  main.removeAttribute("aria-busy");
  (main.querySelector("[autofocus]") ?? main).focus({ preventScroll: true });
  signOut.hidden = !key.get();
  document.title = `${main.querySelector("h1").textContent} – oprc`;
}

const unavailable = (error) => [
  h("h1", {}, "This page is not available"),
  failure(error),
  h("button", { type: "button", onclick: show }, "Try again"),
];

function markSection(section) {
  for (const link of document.querySelectorAll("#sections a")) {
    if (link.hash === `#/${section}`) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
}

/** Asks for a key after the gateway has rejected a request without a valid one. */
function signIn(error) {
  // not a password field: the browser must not store the key
  const token = h("input", {
    class: "secret",
    required: true,
    autocomplete: "off",
    spellcheck: "false",
    autofocus: true,
  });
  const submit = (event) => {
    event.preventDefault();
    key.set(token.value.trim());
    isNewKey = true;
    show();
  };
  const ended = new Error(
    "You are signed out, because your token has expired or was revoked. " +
      "Sign in again to return to this page.",
  );
  const rejected = key.get() && failure(isNewKey ? error : ended);
  key.remove();
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  return [
    h("h1", {}, "Sign in"),
    h(
      "p",
      {},
      "This gateway needs an API key or a JWT. Only this tab stores it, until you close the tab.",
    ),
    rejected,
    h(
      "form",
      { onsubmit: submit },
      h("label", {}, h("span", {}, "Key"), token),
      h("button", { class: "primary" }, "Sign in"),
    ),
  ];
}

signOut.addEventListener("click", () => {
  key.remove();
  show();
});
connection.addEventListener("lost", () => {
  banner.textContent =
    "The gateway does not respond, so this page may be out of date. Reconnecting…";
});
connection.addEventListener("found", () => {
  banner.textContent = "";
  if (awaitsGateway) show();
});
connection.addEventListener("rejected", ({ detail: { token, error } }) => {
  // A late response can be about a token that the user has replaced since.
  if (token && token === key.get()) display(() => signIn(error));
});
window.addEventListener("hashchange", () => {
  scrollTo(0, 0);
  show();
});
show();
