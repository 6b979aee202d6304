// The indexes of a class with their states.

import { get, path } from "./api.js";
import { badge, h, link, refresh, table, update } from "./dom.js";

/**
 * While an index is not ready, the page reads the states this often. Each read queries all
 * partitions.
 */
const REFRESH_MS = 2000;
/** The colour and the meaning of each state. */
const STATES = {
  ready: ["good", "Queries can use it."],
  building: ["warning", "Queries fail until all partitions have built it."],
  unknown: ["bad", "Some partitions do not respond, or your key cannot read the class."],
};

export async function indexes({ name, signal }) {
  const read = async () => (await get(path(["classes", name]), signal)).indexes;
  let all = await read();
  if (!all.length) {
    return h(
      "p",
      { class: "empty" },
      "The class has no indexes. Its manifest declares them with [[class.index]].",
    );
  }
  const row = ({ name: index, fields, words = [], state }) => {
    const [tone, meaning] = STATES[state] ?? ["warning", ""];
    const shown = fields.map((field) => (words.includes(field) ? `words of ${field}` : field));
    return [index, h("code", {}, shown.join(", ")), [badge(state, tone), ` ${meaning}`]];
  };
  const content = () => table("Indexes", ["Index", "Fields", "State"], all.map(row));
  const element = h("div", {}, content());
  const trouble = refresh(signal, REFRESH_MS, async () => {
    if (all.every(({ state }) => state === "ready")) return;
    all = await read();
    update(element, content());
  });
  return [
    trouble,
    element,
    h("p", {}, link("Find objects", "classes", name, "objects"), " by an index."),
  ];
}
