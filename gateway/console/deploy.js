// Deploys a component that is dropped into the page, after it has shown what changes.

import { parse, path, send } from "./api.js";
import { failure, h, href, notify, table } from "./dom.js";

/** The first class of a manifest. */
const MANIFEST_NAME = /^\[?\[class\][^[]*?^name\s*=\s*["']([^"']+)["']/m;

/** A form that takes files also if they are dropped anywhere in the page, until `signal` aborts. */
export function deployForm({ signal }) {
  const files = new Map();
  const chosen = h("p", { role: "status" });
  const result = h("div", { "aria-live": "polite" });
  const clear = () => result.replaceChildren(); // it is about other input
  const name = h("input", {
    required: true,
    autocomplete: "off",
    spellcheck: "false",
    oninput: clear,
  });
  const force = h("input", { type: "checkbox", onchange: clear });
  const canary = h("input", { type: "number", min: 1, max: 99, oninput: clear });

  const add = async (added) => {
    clear();
    for (const file of added) {
      files.set(file.name.endsWith(".toml") ? "manifest" : "component", file);
    }
    chosen.textContent = [...files.values()]
      .map((file) => `${file.name} (${Math.ceil(file.size / 1024)} KiB)`)
      .join(", ");
    name.value ||= (await files.get("manifest")?.text())?.match(MANIFEST_NAME)?.[1] ?? "";
    if (files.has("component") && name.value) await check();
    else name.focus();
  };
  const upload = async (target, query) => {
    const body = new FormData();
    for (const [part, file] of files) body.append(part, file);
    return parse(
      await (await send("PUT", path(["classes", target], query), { body, signal })).text(),
    );
  };
  const run = async (state, action) => {
    result.replaceChildren(h("p", { role: "status" }, state));
    try {
      await action();
    } catch (error) {
      if (!signal.aborted) result.replaceChildren(failure(error));
    }
  };
  const check = () =>
    run("The component is being compiled…", async () => {
      if (!files.has("component")) throw new Error("Choose a component, which is a .wasm file.");
      const target = name.value.trim();
      const query = { force: force.checked || undefined, canary: canary.value };
      const preview = await upload(target, { ...query, dry_run: true });
      const deploy = () =>
        run("Deploying…", async () => {
          const { version } = await upload(target, query);
          notify(`Version ${version} of ${target} is deployed.`);
          location.hash = href("classes", target);
        });
      result.replaceChildren(...changes(preview, deploy));
    });

  const input = h("input", {
    type: "file",
    multiple: true,
    accept: ".wasm,.toml",
    onchange: () => add(input.files).catch(notify),
  });
  const drop = (event) => {
    event.preventDefault(); // the browser would open the file
    if (event.type === "drop" && event.dataTransfer.files.length) {
      add(event.dataTransfer.files).catch(notify);
    }
  };
  for (const event of ["dragover", "drop"]) window.addEventListener(event, drop, { signal });
  const submit = (event) => {
    event.preventDefault();
    check();
  };
  return h(
    "form",
    { onsubmit: submit },
    h(
      "label",
      { class: "drop" },
      h(
        "span",
        {},
        "Drop a component (.wasm) and its manifest (oprc.toml) into this page, or choose them",
      ),
      input,
    ),
    chosen,
    h("label", {}, h("span", {}, "Class"), name),
    h(
      "label",
      {},
      h("span", {}, "Canary ", h("small", {}, "percentage of the objects; empty for all")),
      canary,
    ),
    h("label", { class: "check" }, force, "Allow changes that break callers"),
    h("button", {}, "Show changes"),
    result,
  );
}

/** The changes of a deployment, and a button that deploys it. */
function changes({ class: name, version, changes: all }, deploy) {
  if (!all.length) {
    return [h("p", {}, `Version ${version} of ${name} has this component and manifest already.`)];
  }
  const isNew = all.every(({ before }) => before === null);
  // a new class has all limits, most with their defaults
  const shown = all.filter((change) => !isNew || !change.name.startsWith("limits."));
  const cell = (change, text) => {
    if (text === null) return "–";
    return h("code", { title: text }, change.name === "component" ? text.slice(0, 12) : text);
  };
  const rows = shown.map((change) => [
    change.name,
    cell(change, change.before),
    cell(change, change.after),
  ]);
  return [
    h("h3", {}, isNew ? `${name} is a new class` : `Changes of ${name}`),
    table("Changes", ["Part", "Now", `Version ${version}`], rows),
    h("button", { type: "button", class: "primary", onclick: deploy }, `Deploy version ${version}`),
  ];
}
