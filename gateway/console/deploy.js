// Deploys a project that is dropped into the page, after it has shown what changes.

import { ApiError, parse, path, send } from "./api.js";
import { chosenFiles } from "./chosen-files.js";
import { consentControls, forConsole, withConsoleHint } from "./consent.js";
import { badge, failure, h, href, notify, table } from "./dom.js";
import { entryPoints } from "./exposure.js";
import { changeReleases, readRelease } from "./releases.js";

/** A form that takes files also if they are dropped anywhere in the page, until `signal` aborts. */
export function deployForm({ signal }) {
  const result = h("div", { "aria-live": "polite" });
  const clear = () => result.replaceChildren(); // it is about other input
  const name = h("input", { autocomplete: "off", spellcheck: "false", oninput: clear });
  const canary = h("input", { type: "number", min: 1, max: 99, oninput: clear });
  const consent = consentControls(
    ["accept", "force", "pause_workflows", "fail_messages", "lose_state"],
    clear,
  );
  const files = chosenFiles(signal, () => {
    clear();
    if (!files.components().length) return;
    if (files.manifest() || name.value) check();
    else name.focus();
  });

  const deploy = async (query, body, requested) => {
    const state = h("p", { role: "status" }, "Deploying…");
    result.replaceChildren(state);
    try {
      await changeReleases(path(["deployments"], query), body, requested);
      if (!signal.aborted) location.hash = href("classes", requested[0].name);
    } catch (error) {
      if (state.isConnected) state.replaceWith(failure(error));
      else notify(error);
    }
  };
  const preview = async () => {
    const [manifest, components] = [files.manifest(), files.components()];
    if (!components.length) throw new Error("Choose a component, which is a .wasm file.");
    if (!manifest && !name.value) throw new Error("Name the class, or choose a manifest.");
    const body = new FormData();
    if (manifest) body.append("manifest", manifest);
    for (const file of components) body.append("component", file);
    const query = { class: name.value.trim(), canary: canary.value, ...consent.read() };

    const url = path(["deployments"], { ...query, dry_run: true });
    const plan = parse(await (await send("POST", url, { body, signal })).text());
    const requested = await Promise.all(plan.classes.map((it) => request(it, query.canary)));
    return [
      ...plan.classes.flatMap((it) => [...changes(it), ...entryPoints(it)]),
      ...(plan.warnings ?? []).map((text) =>
        h("p", {}, badge("warning", "warning"), " ", forConsole(text)),
      ),
      ...verdict(plan, () => deploy(query, body, requested)),
    ];
  };
  const check = async () => {
    // Other input takes this element out of the page, and with it the place of a late preview.
    const state = h("p", { role: "status" }, "Compiling…");
    result.replaceChildren(state);
    state.replaceWith(...(await preview().catch((error) => [failure(withConsoleHint(error))])));
  };

  const submit = (event) => {
    event.preventDefault();
    check();
  };
  return h(
    "form",
    { onsubmit: submit },
    files.elements,
    h("label", {}, h("span", {}, "Class ", h("small", {}, "empty for all of the manifest")), name),
    h(
      "label",
      {},
      h("span", {}, "Canary ", h("small", {}, "percentage of the objects; empty for all")),
      canary,
    ),
    consent.elements,
    h("button", {}, "Show changes"),
    result,
  );
}

/** The `Change` of releases.js for the preview of one class. `share` is empty without a canary. */
async function request({ class: name, version, changes: all }, share) {
  const seen = await readRelease(name);
  const digest = all.find((change) => change.name === "component")?.after ?? seen?.digest;
  const isPlanned = (deployed) => deployed?.version === version && deployed.digest === digest;
  const isDone = (release) =>
    share && all.length
      ? isPlanned(release.canary) && release.canary.share === Number(share)
      : isPlanned(release);
  return { name, seen, isDone };
}

/** Why a deployment would be refused, or else a button that deploys it. */
function verdict({ classes, refusal }, deploy) {
  if (refusal) return [failure(withConsoleHint(new ApiError(refusal.status, refusal)))];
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
