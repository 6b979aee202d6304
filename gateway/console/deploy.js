// Deploys a project that is dropped into the page, after it has shown what changes.

import { ApiError, parse, path, send } from "./api.js";
import { badge, failure, h, href, notify, table } from "./dom.js";
import { entryPoints } from "./exposure.js";

/** A form that takes files also if they are dropped anywhere in the page, until `signal` aborts. */
export function deployForm({ signal }) {
  let manifest;
  let components = [];
  const chosen = h("p", { role: "status" });
  const result = h("div", { "aria-live": "polite" });
  const clear = () => result.replaceChildren(); // it is about other input
  const textInput = () => h("input", { autocomplete: "off", spellcheck: "false", oninput: clear });
  const name = textInput();
  const accept = textInput();
  const loseState = textInput();
  const force = h("input", { type: "checkbox", onchange: clear });
  const pauseWorkflows = h("input", { type: "checkbox", onchange: clear });
  const failMessages = h("input", { type: "checkbox", onchange: clear });
  const canary = h("input", { type: "number", min: 1, max: 99, oninput: clear });

  const add = async (added) => {
    clear();
    const isManifest = (file) => file.name.endsWith(".toml");
    manifest = [...added].find(isManifest) ?? manifest;
    const others = [...added].filter((file) => !isManifest(file));
    if (others.length) components = others;
    chosen.textContent = [manifest ?? [], components]
      .flat()
      .map((file) => `${file.name} (${Math.ceil(file.size / 1024)} KiB)`)
      .join(", ");
    if (components.length && (manifest || name.value)) await check();
    else name.focus();
  };
  const upload = async (query) => {
    const body = new FormData();
    if (manifest) body.append("manifest", manifest);
    for (const file of components) body.append("component", file);
    const response = await send("POST", path(["deployments"], query), { body, signal });
    return parse(await response.text());
  };
  const run = async (state, action) => {
    result.replaceChildren(h("p", { role: "status" }, state));
    try {
      await action();
    } catch (error) {
      if (!signal.aborted) result.replaceChildren(failure(error));
    }
  };
  const deploy = (query) =>
    run("Deploying…", async () => {
      const { classes } = await upload(query);
      notify(classes.map((it) => `Version ${it.version} of ${it.class} is deployed.`).join(" "));
      location.hash = href("classes", classes[0].class);
    });
  const check = () =>
    run("Compiling…", async () => {
      if (!components.length) throw new Error("Choose a component, which is a .wasm file.");
      if (!manifest && !name.value) throw new Error("Name the class, or choose a manifest.");
      const query = {
        class: name.value.trim(),
        // The flags of a hint can be pasted as they are.
        accept: accept.value.split(/[\s,]+/).filter((word) => word !== "--accept"),
        force: force.checked || undefined,
        pause_workflows: pauseWorkflows.checked || undefined,
        fail_messages: failMessages.checked || undefined,
        lose_state: loseState.value.split(",").map((field) => field.trim()),
        canary: canary.value,
      };
      const plan = await upload({ ...query, dry_run: true });
      result.replaceChildren(
        ...plan.classes.flatMap((it) => [...changes(it), ...entryPoints(it)]),
        ...(plan.warnings ?? []).map((text) => h("p", {}, badge("warning", "warning"), " ", text)),
        ...verdict(plan, () => deploy(query)),
      );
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
        "Drop all components (.wasm) and their manifest (oprc.toml) into this page, or choose them",
      ),
      input,
    ),
    chosen,
    h("label", {}, h("span", {}, "Class ", h("small", {}, "empty for all of the manifest")), name),
    h(
      "label",
      {},
      h("span", {}, "Canary ", h("small", {}, "percentage of the objects; empty for all")),
      canary,
    ),
    h(
      "label",
      {},
      h("span", {}, "Accepted changes ", h("small", {}, "their names in the hint of a refusal")),
      accept,
    ),
    h("label", { class: "check" }, force, "Allow all changes that break callers"),
    h("label", { class: "check" }, pauseWorkflows, "Allow changes that pause waiting workflows"),
    h("label", { class: "check" }, failMessages, "Allow changes that reject waiting messages"),
    h(
      "label",
      {},
      h("span", {}, "Fields that may lose their values ", h("small", {}, "Order.total, Order.due")),
      loseState,
    ),
    h("button", {}, "Show changes"),
    result,
  );
}

/** Why a deployment would be refused, or else a button that deploys it. */
function verdict({ classes, refusal }, deploy) {
  if (refusal) return [failure(new ApiError(refusal.status, refusal))];
  const changed = classes.filter((it) => it.changes.length);
  if (!changed.length) return [];
  const subject =
    changed.length > 1 ? `${changed.length} classes` : `version ${changed[0].version}`;
  return [h("button", { type: "button", class: "primary", onclick: deploy }, `Deploy ${subject}`)];
}

/** What a deployment changes in one class. */
function changes({ class: name, version, changes: all }) {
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
    table(`Changes of ${name}`, ["Part", "Now", `Version ${version}`], rows),
  ];
}
