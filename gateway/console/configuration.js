// @ts-check
// The configuration and the secrets of a class, above the stopped work that waits for a correction.
// No response contains a secret, and the page holds a typed secret only while its dialog is open.

import { get, path } from "./api.js";
import { formDialog } from "./dialog.js";
import { button, confirmed, field, h, notify, sequential, table, time } from "./dom.js";
import { stoppedWork } from "./work.js";
import { writeAdmin } from "./write.js";

/**
 * A value or a secret. `changed_at_ms` is null for a default from the manifest.
 * @typedef {{ name: string, value?: string, changed_at_ms: number | null }} Entry
 */
/** @typedef {{ route: string, heading: string, noun: string, isSecret: boolean }} Kind */

/** @type {Kind[]} */
const KINDS = [
  { route: "config", heading: "Values", noun: "value", isSecret: false },
  { route: "secrets", heading: "Secrets", noun: "secret", isSecret: true },
];
/** The browser must neither store the input nor send it to a spelling service. */
const INPUT = { autocomplete: "off", spellcheck: "false", autofocus: true };

/**
 * The part of a class's page. The parameter `work` names the class whose stopped work is shown: a
 * workflow can pause because a class that it calls has a wrong value.
 * @param {{ name: string, query: URLSearchParams, signal: AbortSignal }} page
 */
export async function configuration({ name, query, signal }) {
  const sections = await Promise.all(KINDS.map((kind) => section(name, kind, signal)));
  return [
    h("p", {}, "A change needs no deployment. Each call that begins afterwards sees it."),
    sections,
    await stoppedWork(query.get("work") ?? name, signal),
  ];
}

/**
 * The table of one kind with its buttons.
 * @param {string} name
 * @param {Kind} kind
 * @param {AbortSignal} signal
 */
async function section(name, kind, signal) {
  const { heading, noun, isSecret } = kind;
  const content = h("div");
  const read = sequential(async () => {
    const entries = await readEntries(name, kind, signal);
    const columns = isSecret ? ["Name", "Set", "Actions"] : ["Name", "Value", "Set", "Actions"];
    content.replaceChildren(
      entries.length
        ? table(heading, columns, entries.map(row))
        : h("p", { class: "empty" }, `The class has no ${noun}s.`),
    );
  });
  /** @param {Entry} [entry] */
  const edit = async (entry) => {
    await editDialog(name, kind, entry, signal);
    await read();
    add.focus(); // the row of the pressed button is replaced
  };
  /** @param {Entry} entry */
  const remove = async (entry) => {
    const effect = isSecret ? "It cannot be restored." : "A default of the manifest applies again.";
    if (!(await confirmed(`Remove the ${noun} ${entry.name}? ${effect}`, "Remove"))) return;
    await change(name, kind, entry.name, entry, null).finally(read);
    notify(`${entry.name} is removed.`);
    add.focus();
  };
  /** @param {Entry} entry */
  const row = (entry) => {
    /** @type {(label: string, action: (entry: Entry) => Promise<void>) => HTMLElement} */
    const verb = (label, action) =>
      button(label, () => action(entry), { "aria-label": `${label} ${entry.name}` });
    const isSet = entry.changed_at_ms !== null;
    return [
      h("code", {}, entry.name),
      ...(isSecret ? [] : [h("code", { class: "setting" }, entry.value)]),
      isSet ? time(entry.changed_at_ms) : "in the manifest",
      h(
        "div",
        { class: "row" },
        verb(isSecret ? "Replace" : "Edit", edit),
        isSet && verb("Remove", remove),
      ),
    ];
  };
  const add = button(`Add a ${noun}`, () => edit());
  await read();
  return [h("h2", {}, heading), content, h("div", { class: "row" }, add)];
}

/**
 * @param {string} name
 * @param {Kind} kind
 * @param {AbortSignal} [signal]
 * @returns {Promise<Entry[]>}
 */
const readEntries = async (name, { route }, signal) =>
  (await get(path(["classes", name, route]), signal)).items;

/**
 * Asks for a new value of `entry`, or for a new entry, and stores it.
 * @param {string} name
 * @param {Kind} kind
 * @param {Entry | undefined} entry
 * @param {AbortSignal} signal
 */
function editDialog(name, kind, entry, signal) {
  const { noun, isSecret } = kind;
  const key = h("input", { ...INPUT, required: true });
  // An `input` would drop the line breaks of a key in PEM.
  const value = h("textarea", { ...INPUT, class: isSecret && "secret", required: isSecret });
  value.value = entry?.value ?? "";
  // A text area turns CRLF into LF, so an untouched value is written as it was read.
  const shown = value.value;
  const action = async () => {
    const target = entry?.name ?? key.value.trim();
    if (!entry && (await readEntries(name, kind)).some((it) => it.name === target)) {
      throw new Error(`The ${noun} ${target} exists already. Nothing was written.`);
    }
    const untouched = value.value === shown ? entry?.value : undefined;
    await change(name, kind, target, entry, untouched ?? withoutEnteredBreak(value.value));
    notify(`${target} is set.`);
  };
  return formDialog({
    title: entry ? `The ${noun} ${entry.name} of ${name}` : `A new ${noun} of ${name}`,
    content: [
      !entry && field("Name", "", key),
      field("Value", isSecret ? "is never shown again" : "", value),
    ],
    label: "Save",
    action,
    signal,
  });
}

/**
 * A single line loses the break that the Enter key or the clipboard has added, as in
 * `oprc class secret set`. A document keeps all its line breaks.
 * @param {string} text
 */
const withoutEnteredBreak = (text) => text.replace(/^([^\n]*)\n$/, "$1");

/**
 * Sets the entry `key`, or removes it for null, unless it differs from `seen`.
 * @param {string} name
 * @param {Kind} kind
 * @param {string} key
 * @param {Entry | undefined} seen
 * @param {string | null} value
 */
function change(name, kind, key, seen, value) {
  const present = async () => (await readEntries(name, kind)).find((it) => it.name === key);
  const isRemoved = async () => ((await present())?.changed_at_ms ?? null) === null;
  const isSet = async () => (await present())?.value === value;
  return writeAdmin("PATCH", path(["classes", name, kind.route]), {
    body: { [key]: value },
    subject: `the ${kind.noun} ${key}`,
    isAsSeen: async () => JSON.stringify(await present()) === JSON.stringify(seen),
    // A secret cannot be read back.
    hasTakenEffect: value === null ? isRemoved : kind.isSecret ? undefined : isSet,
  });
}
