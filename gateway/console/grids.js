// Grids: which hosts store the objects of which classes.

import { get, path } from "./api.js";
import {
  badge,
  button,
  confirmed,
  count,
  exclusively,
  facts,
  failure,
  field,
  h,
  href,
  link,
  notify,
  refresh,
  table,
  update,
  words,
} from "./dom.js";
import { ChangedMeanwhile, writeAdmin } from "./write.js";

const REFRESH_MS = 2000;
/** With this many replicas, a grid survives the loss of a host. */
const TOLERANT_REPLICAS = 3;

const readGrids = async (signal) => (await get(path(["cluster", "grids"]), signal)).items;
const readGrid = async (name) => (await readGrids()).find((item) => item.name === name);

/** The settings that can change, as a text to compare; undefined if there is no such grid. */
const settingsOf = (grid) =>
  grid && JSON.stringify([grid.replicas, ...[grid.selector, grid.classes].map(asSet)]);
const asSet = (list) => [...new Set(list)].sort();

/** Gives a grid the settings `wanted` if it still has those of `seen`. Undefined is no grid. */
function change(method, name, seen, wanted) {
  const has = async (grid) => settingsOf(await readGrid(name)) === settingsOf(grid);
  return writeAdmin(method, path(["cluster", "grids", name]), {
    body: wanted,
    subject: `the grid ${name}`,
    isAsSeen: () => has(seen),
    hasTakenEffect: () => has(wanted),
  });
}

/** The replicas for a new grid: one, unless enough `hosts` match its selector. */
function defaultReplicas(hosts, selector) {
  const matches = ({ state, labels = [], reserved_for: reserved }) =>
    state !== "draining" &&
    selector.every((label) => labels.includes(label)) &&
    (!reserved || selector.includes(reserved));
  return hosts.filter(matches).length >= TOLERANT_REPLICAS ? TOLERANT_REPLICAS : 1;
}

/** The list of grids, and a form that creates one. */
export async function grids({ signal, reload }) {
  const content = h("div");
  const read = async () => update(content, gridTable(await readGrids(signal)));
  const [{ hosts }] = await Promise.all([get(path(["cluster"]), signal), read()]);

  const name = textInput({ required: true, pattern: "[A-Za-z][A-Za-z0-9_\\-]{0,63}" });
  const partitions = h("input", { type: "number", required: true, min: 1, max: 256, value: 16 });
  const create = async (settings) => {
    if (await readGrid(name.value)) throw new Error(`The grid ${name.value} exists already.`);
    const wanted = { ...settings, partitions: partitions.valueAsNumber };
    await change("PUT", name.value, undefined, wanted);
    notify(`A class can now have grid = "${name.value}" in its manifest.`);
    await reload();
  };

  return [
    h("h1", {}, "Grids"),
    refresh(signal, REFRESH_MS, read),
    content,
    h("h2", {}, "New grid"),
    settingsForm({ selector: [], classes: [] }, "Create", create, {
      moreFields: [
        field("Name", "letters, digits, _ and -", name),
        field("Partitions", "cannot change later", partitions),
      ],
      replicasFor: (selector) => defaultReplicas(hosts, selector),
    }),
  ];
}

/** The hosts of one grid, and a form that changes it. */
export async function gridPage({ name, signal, reload }) {
  const content = h("div", { class: "panel" });
  const read = async () => {
    const found = (await readGrids(signal)).find((item) => item.name === name);
    if (!found) throw new Error(`There is no grid ${name}.`);
    update(content, gridFacts(found));
    return found;
  };
  /** The settings on which the user has based the form. */
  let grid = await read();
  const write = async (method, wanted) => {
    try {
      await change(method, name, grid, wanted);
    } catch (error) {
      if (!(error instanceof ChangedMeanwhile)) throw error;
      grid = await read();
      const advice = "Its current settings are shown above. Try again to go ahead anyway.";
      throw new Error(`${error.message} ${advice}`, { cause: error });
    }
  };

  const save = async (settings) => {
    const { selector } = settings;
    const target = selector.length ? `the hosts with ${selector.join(", ")}` : "unreserved hosts";
    const moves = selector.toSorted().join() !== grid.selector.join();
    if (moves && !(await confirmed(`Move the objects of ${name} to ${target}?`, "Move"))) return;

    await write("PATCH", settings);
    notify(`${name} has changed.`);
    await reload();
  };
  const remove = async () => {
    if (!(await confirmed(`Remove the grid ${name}?`, "Remove"))) return;
    await write("DELETE");
    location.hash = href("grids");
  };

  return [
    h("h1", {}, `Grid ${name}`),
    refresh(signal, REFRESH_MS, read),
    content,
    h("h2", {}, "Settings"),
    settingsForm(grid, "Save", save),
    h("h2", {}, "Remove"),
    h("p", {}, "A grid can be removed once all its classes are purged."),
    button("Remove", remove, { class: "danger" }),
  ];
}

function gridTable(items) {
  if (!items.length) return h("p", { class: "empty" }, "There are no grids.");

  const row = (grid) => {
    const leaving = grid.leaving_hosts.length;
    return [
      link(grid.name, "grids", grid.name),
      grid.partitions,
      grid.replicas,
      grid.selector.join(", ") || "all unreserved hosts",
      grid.classes.join(", "),
      grid.deployed,
      [
        grid.hosts.length,
        leaving > 0 && [" ", badge(`still on ${count(leaving, "other")}`, "warning")],
      ],
    ];
  };
  const columns = ["Grid", "Partitions", "Replicas", "Selector", "Classes", "Deployed", "Hosts"];
  return table("Grids", columns, items.map(row));
}

function gridFacts(grid) {
  const { partitions, deployed, hosts, leaving_hosts: leaving } = grid;
  const ids = (list) => list.map((id) => h("p", {}, h("code", {}, id)));
  return facts([
    ["Partitions", partitions],
    ["Replicas", grid.replicas],
    ["Selector", grid.selector.join(", ") || "all unreserved hosts"],
    ["Classes", grid.classes.join(", ")],
    ["Deployed classes", deployed],
    ["Hosts", hosts.length ? ids(hosts) : badge("none", "bad")],
    leaving.length > 0 && ["Still has replicas on", ids(leaving)],
  ]);
}

const textInput = (attributes) =>
  h("input", { autocomplete: "off", spellcheck: "false", ...attributes });

/**
 * A form with the settings that can change, below `moreFields`. `action` gets their values. With
 * `replicasFor`, the replicas follow the selector until the user enters a number.
 */
function settingsForm(grid, label, action, { moreFields, replicasFor } = {}) {
  const replicas = h("input", { type: "number", required: true, min: 1, max: 7, step: 2 });
  const selector = textInput({ placeholder: "such as tenant=acme" });
  const classes = textInput({ required: true, placeholder: "such as Order, Acme*" });
  replicas.defaultValue = grid.replicas ?? replicasFor(grid.selector);
  selector.value = grid.selector.join(", ");
  classes.value = grid.classes.join(", ");
  const suggest = () => (replicas.defaultValue = replicasFor(words(selector.value)));
  if (replicasFor) selector.addEventListener("input", suggest);

  const submitter = h("button", { class: "primary" }, label);
  const result = h("div");
  const submit = async (event) => {
    event.preventDefault();
    result.replaceChildren();
    const settings = {
      replicas: replicas.valueAsNumber,
      selector: words(selector.value),
      classes: words(classes.value),
    };
    try {
      await exclusively(submitter, () => action(settings));
    } catch (error) {
      result.replaceChildren(failure(error));
    }
  };

  return h(
    "form",
    { onsubmit: submit },
    moreFields,
    field("Replicas", "1, 3, 5 or 7, each on its own host; 3 survive the loss of a host", replicas),
    field("Selector", "labels that its hosts must have; empty for all unreserved hosts", selector),
    field("Classes", "that may be deployed to it", classes),
    submitter,
    result,
  );
}
