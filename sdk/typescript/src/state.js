import { FieldList } from "./field_list.js";
import { FieldMap } from "./field_map.js";
import { storedText, toBytes, toText } from "./json.js";

/** Stores the changed properties of the running method. */
let saveRunning;

/** Runs `method`, during which {@link saveBeforeEffect} calls `save`. */
export function saving(save, method) {
  saveRunning = save;
  try {
    return method();
  } finally {
    saveRunning = undefined;
  }
}

/** A write that exceeds a limit must fail before a call or request, because their effects stand if the method fails. */
export const saveBeforeEffect = () => saveRunning?.();

/**
 * Sets the properties of `instance` to the stored values. Its own values are the defaults, and their types decide how a
 * field is read. Returns a function that stores what has changed.
 */
export function load(instance, fields) {
  const names = [];
  for (const [name, value] of Object.entries(instance)) {
    if (value instanceof FieldMap) FieldMap.attach(value, name, fields);
    else if (value instanceof FieldList) FieldList.attach(value, name, fields);
    else names.push(name);
  }
  const defaults = new Map(names.map((name) => [name, instance[name]]));
  const stored = names.length > 0 ? fields.getMany(names) : [];
  names.forEach((name, index) => {
    if (stored[index]) instance[name] = parse(toText(stored[index]), defaults.get(name));
  });
  const before = new Map(names.map((name) => [name, text(name, instance[name], defaults.get(name))]));
  // a misspelled property would not be stored
  Object.preventExtensions(instance);

  return function save() {
    for (const name of names) {
      const now = text(name, instance[name], defaults.get(name));
      if (now === before.get(name)) continue;
      if (now === undefined) fields.delete(name);
      else fields.set(name, toBytes(now));
      before.set(name, now);
    }
  };
}

const parse = (stored, initial) => (typeof initial === "bigint" ? BigInt(stored) : JSON.parse(stored));

function text(name, value, initial) {
  if (typeof value !== "bigint") return storedText(name, value);
  if (typeof initial === "bigint") return value.toString();
  throw new TypeError(`${name}: a property for a bigint needs an initial value such as 0n`);
}
