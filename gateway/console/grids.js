// Grids: which hosts store the objects of which classes.

import { get, path, send } from "./api.js";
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

const REFRESH_MS = 2000;
const NEW_GRID = { replicas: 3, selector: [], classes: [] };

const readGrids = async (signal) => (await get(path(["cluster", "grids"]), signal)).items;
const change = (method, name, body) => send(method, path(["cluster", "grids", name]), { body });

/** The list of grids, and a form that creates one. */
export async function grids({ signal, reload }) {
  const content = h("div");
  const read = async () => update(content, gridTable(await readGrids(signal)));
  await read();

  const name = textInput({ required: true, pattern: "[A-Za-z][A-Za-z0-9_\\-]{0,63}" });
  const partitions = h("input", { type: "number", required: true, min: 1, max: 256, value: 16 });
  const create = async (settings) => {
    await change("PUT", name.value, { ...settings, partitions: partitions.valueAsNumber });
    notify(`A class can now have grid = "${name.value}" in its manifest.`);
    await reload();
  };

  return [
    h("h1", {}, "Grids"),
    refresh(signal, REFRESH_MS, read),
    content,
    h("h2", {}, "New grid"),
    settingsForm(NEW_GRID, "Create", create, [
      field("Name", "letters, digits, _ and -", name),
      field("Partitions", "cannot change later", partitions),
    ]),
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
  const grid = await read();

  const save = async (settings) => {
    const { selector } = settings;
    const target = selector.length ? `the hosts with ${selector.join(", ")}` : "unreserved hosts";
    const moves = selector.toSorted().join() !== grid.selector.join();
    if (moves && !(await confirmed(`Move the objects of ${name} to ${target}?`, "Move"))) return;

    await change("PATCH", name, settings);
    notify(`${name} has changed.`);
    await reload();
  };
  const remove = async () => {
    if (!(await confirmed(`Remove the grid ${name}?`, "Remove"))) return;
    await change("DELETE", name);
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

function gridFacts({ partitions, deployed, hosts, leaving_hosts: leaving }) {
  const ids = (list) => list.map((id) => h("p", {}, h("code", {}, id)));
  return facts([
    ["Partitions", partitions],
    ["Deployed classes", deployed],
    ["Hosts", hosts.length ? ids(hosts) : badge("none", "bad")],
    leaving.length > 0 && ["Still has replicas on", ids(leaving)],
  ]);
}

const textInput = (attributes) =>
  h("input", { autocomplete: "off", spellcheck: "false", ...attributes });

/** A form with the settings that can change, below `moreFields`. `action` gets their values. */
function settingsForm(grid, label, action, moreFields = []) {
  const replicas = h("input", { type: "number", required: true, min: 1, max: 7, step: 2 });
  const selector = textInput({ placeholder: "such as tenant=acme" });
  const classes = textInput({ required: true, placeholder: "such as Order, Acme*" });
  replicas.value = grid.replicas;
  selector.value = grid.selector.join(", ");
  classes.value = grid.classes.join(", ");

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
    field("Replicas", "1, 3, 5 or 7", replicas),
    field("Selector", "labels that its hosts must have; empty for all unreserved hosts", selector),
    field("Classes", "that may be deployed to it", classes),
    submitter,
    result,
  );
}
