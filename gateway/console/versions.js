// @ts-check
// The versions of a class, with their rollback and the promotion of a canary. The preview of each
// change names the classes that were deployed together with the class.

import { get, path } from "./api.js";
import { consentControls } from "./consent.js";
import { formDialog } from "./dialog.js";
import { badge, button, h, pages, table, time } from "./dom.js";
import { may, missingScope } from "./permissions.js";
import { changeReleases } from "./releases.js";

/** @typedef {import("./releases.js").Release} Release */
/** @typedef {import("./releases.js").Version} Version */

/**
 * What happens to one class. It stays as it is without a `target`, and `why` can say why.
 * @typedef {{ release: Release, target?: Version, why?: string }} Step
 */

/**
 * @typedef {object} Plan
 * @property {"rollback" | "promote"} action
 * @property {Step & { target: Version }} own
 * @property {Step[]} companions The classes that were deployed together with the class.
 */

/**
 * The beginning of a component's hash, as in the output of `oprc`.
 * @param {string} hash
 */
export const digest = (hash) => h("code", { title: hash }, hash.slice(0, 12));

/**
 * The part of a class's page.
 * @param {{ name: string, signal: AbortSignal, reload: () => Promise<void> }} page
 */
export async function versions({ name, signal, reload }) {
  const release = await get(path(["classes", name]), signal);
  const mayDeploy = may(release, "deploy");
  const { version, canary } = release;
  /** @type {(label: string, action: Plan["action"], target: Version) => unknown} */
  const offer = (label, action, target) =>
    mayDeploy &&
    button(label, async () => {
      const plan = await planChange(action, release, target, signal);
      if ((await preview(plan, signal)) && !signal.aborted) await reload();
    });
  /** @param {Version} item */
  const row = (item) =>
    h(
      "li",
      {},
      h("strong", {}, `Version ${item.version}`),
      time(item.deployed_at_ms),
      digest(item.digest),
      item.version === version && badge("current", "good"),
      item.version !== version &&
        !canary &&
        offer(`Roll back to version ${item.version}`, "rollback", item),
    );
  /** @param {string} [cursor] */
  const load = (cursor) => get(path(["classes", name, "versions"], { cursor }), signal);
  return [
    canary &&
      h(
        "div",
        { class: "answer warning" },
        h(
          "p",
          {},
          `The canary, version ${canary.version}, serves ${canary.share} % of the objects since `,
          time(canary.deployed_at_ms),
          ".",
        ),
        h(
          "div",
          { class: "row" },
          offer("Promote", "promote", canary),
          offer(`Roll back to version ${version}`, "rollback", release),
        ),
      ),
    await pages(load, row, { empty: "No versions" }),
    !mayDeploy && missingScope(release, "deploy", "roll back or promote a version"),
  ];
}

/**
 * The items of all pages of a listing of classes or versions.
 * @param {string[]} names
 * @param {AbortSignal} signal
 * @returns {Promise<Release[]>}
 */
async function readAll(names, signal) {
  const items = [];
  let cursor;
  do {
    const page = await get(path(names, { cursor }), signal);
    items.push(...page.items);
    cursor = page.next;
  } while (cursor);
  return items;
}

/**
 * Finds the companions of a class: all versions that one request deploys have the same time.
 * @param {Plan["action"]} action
 * @param {Release} release
 * @param {Version} target
 * @param {AbortSignal} signal
 * @returns {Promise<Plan>}
 */
async function planChange(action, release, target, signal) {
  const own = { release, target };
  const others = (await readAll(["classes"], signal)).filter((it) => it.class !== release.class);
  if (release.canary) {
    const at = release.canary.deployed_at_ms;
    const companions = others
      .filter(({ canary }) => canary?.deployed_at_ms === at)
      .map((it) => ({ release: it, target: action === "promote" ? it.canary : it }));
    return { action, own, companions };
  }

  /** @param {Release} of */
  const previous = async (of) =>
    (await readAll(["classes", of.class, "versions"], signal)).findLast(
      ({ version }) => version < of.version,
    );
  // The gateway rolls several classes back together only to their previous versions.
  const undoesLast = (await previous(release))?.version === target.version;
  /** @type {(companion: Release) => Promise<Step>} */
  const step = async (companion) => {
    if (!undoesLast) return { release: companion };
    if (companion.canary) return { release: companion, why: "it has a canary" };
    const earlier = await previous(companion);
    return { release: companion, target: earlier, why: earlier ? "" : "it has no earlier version" };
  };
  const together = others.filter((it) => it.deployed_at_ms === release.deployed_at_ms);
  return { action, own, companions: await Promise.all(together.map(step)) };
}

/**
 * Shows what a change does to each class, and sends it if the user agrees. Returns whether the user
 * has tried the change, so that the page may be out of date.
 * @param {Plan} plan
 * @param {AbortSignal} signal
 */
async function preview({ action, own, companions }, signal) {
  const label = action === "promote" ? "Promote" : "Roll back";
  const name = own.release.class;
  const movable = companions.filter(({ target }) => target);
  const effects = h("div");
  const show = () => {
    const shown = companions.map((it) => (together.checked ? it : { ...it, target: undefined }));
    effects.replaceChildren(
      table("Preview", ["Class", "Now", "After"], [own, ...shown].map(cells)),
    );
  };
  const together = h("input", { type: "checkbox", checked: true, oninput: show });
  show();

  const consent = consentControls(
    action === "promote"
      ? ["accept", "pause_workflows", "fail_messages"]
      : ["accept", "pause_workflows", "fail_messages", "lose_state"],
  );
  const options = h(
    "details",
    {},
    h("summary", {}, "Accept what it breaks"),
    h("div", {}, consent.elements),
  );
  let isTried = false;
  const send = async () => {
    isTried = true;
    const steps = together.checked ? [own, ...movable] : [own];
    const body = {
      classes: steps.map(({ release }) => release.class),
      // With a version, the request has the same effect if the browser sends it twice.
      to: action === "rollback" && steps.length === 1 ? own.target.version : undefined,
      ...consent.read(),
    };
    await changeReleases(path(["deployments", action]), body, steps.map(change)).catch((error) => {
      options.open ||= error.status === 409;
      throw error;
    });
  };
  const content = [
    companions.length > 0 &&
      h(
        "p",
        { class: "answer warning" },
        `${name} was deployed together with ${list(companions)}.`,
      ),
    movable.length > 0 &&
      h("label", { class: "check" }, together, `${label} ${list(movable)} at the same moment`),
    effects,
    action === "rollback" &&
      h("p", {}, "A rollback restores the code and the manifest. It changes no object."),
    options,
  ];
  await formDialog({ title: `${label} ${name}`, content, label, action: send, signal });
  return isTried;
}

/** @param {Step[]} steps */
const list = (steps) => new Intl.ListFormat("en").format(steps.map((it) => it.release.class));

/** @param {Step} step */
function cells({ release: { class: name, version, canary }, target, why }) {
  const after = target
    ? [`the code of version ${target.version} `, digest(target.digest)]
    : [badge("stays", "warning"), why && ` ${why}`];
  return [name, `version ${version}${canary ? `, canary ${canary.version}` : ""}`, after];
}

/**
 * @param {Step} step
 * @returns {import("./releases.js").Change}
 */
const change = ({ release, target }) => ({
  name: release.class,
  seen: release,
  // The end of a canary and a promotion keep the number of the target. A rollback gets a new one.
  isDone: ({ version, digest: hash, canary }) =>
    !canary &&
    hash === target?.digest &&
    (release.canary ? version === target.version : version > release.version),
});
