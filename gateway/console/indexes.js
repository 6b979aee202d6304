// The indexes of a class with their states.

import { get, path } from "./api.js";
import { badge, h, link, refresh, table, time, update } from "./dom.js";

/**
 * A deployment can add an index at any time, so the page reads the states this often. Each read
 * queries all partitions.
 */
const REFRESH_MS = 5000;
/** The colour and the meaning of each state. */
const STATES = {
  ready: ["good", "Queries can use it."],
  building: ["warning", "Queries fail until all partitions have built it."],
  unknown: ["bad", "Some partitions do not respond, or your key cannot read the class."],
};

export async function indexes({ name, signal }) {
  const element = h("div", { class: "selected" });
  const read = async () =>
    update(element, describe(name, await get(path(["classes", name]), signal)));
  await read();
  return [refresh(signal, REFRESH_MS, read), element];
}

function describe(name, { indexes: used, standby_indexes: standby = [], limits }) {
  // The description for a client that can only call the class has neither limits nor indexes.
  if (!limits) {
    return h(
      "p",
      { class: "answer warning" },
      `Your key cannot read the indexes of ${name}. It needs the scope read.`,
    );
  }
  if (!used.length && !standby.length) {
    return h(
      "p",
      { class: "empty" },
      "The class has no indexes. Its manifest declares them with [[class.index]].",
    );
  }
  return [
    table(
      "Indexes",
      ["Index", "Fields", "State"],
      [...used.map(usedRow), ...standby.map(standbyRow)],
    ),
    used.some(({ unique }) => unique) &&
      h("p", {}, "No two objects can have the same values in a unique index. Null is exempt."),
    h("p", {}, link("Find objects", "classes", name, "objects"), " by an index."),
  ];
}

function definition({ name, fields, words = [], unique }) {
  const shown = fields.map((field) => (words.includes(field) ? `words of ${field}` : field));
  return [[name, unique && [" ", badge("unique", "active")]], h("code", {}, shown.join(", "))];
}

function usedRow(index) {
  const [tone, meaning] = STATES[index.state] ?? ["warning", ""];
  return [...definition(index), [badge(index.state, tone), ` ${meaning}`]];
}

function standbyRow({ index, enforced, until_ms: until }) {
  const state = [
    badge(index.state === "building" ? "building, not in use" : "not in use", "warning"),
    " It belongs to an unfinished or failed deployment, or to the previous version. ",
    enforced && "It already refuses duplicates. ",
    "Unless a deployment continues with it, it is dropped at ",
    time(until),
    ".",
  ];
  return [...definition(index), state];
}
