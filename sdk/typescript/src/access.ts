// Reports the use of state outside a step to the host, with its source line.
//
// Between steps, the SDK caches nothing of the state. So each use reaches the fields, a replayed
// step has nothing to encode, and an object that has left a step is no longer part of the state.
import { host } from "./host.js";
import type { FieldStore } from "./imports.js";

/**
 * - `allowed`: in a step, and wherever no workflow runs.
 * - `watched`: between steps.
 * - `reported`: the workflow has used its state outside a step, so it cannot wait any more.
 */
let access: "allowed" | "watched" | "reported" = "allowed";

/** The workflow's own code begins. */
export function watchAccess(): void {
  access = "watched";
}

/** The code is about to use something that can change between turns. */
export function noteAccess(what: string): void {
  if (access !== "watched") return;
  access = "reported";
  host("workflows").noteAccess(host("runtime").locate(what));
}

/**
 * Runs the body of a step, and then `unload`. After a report the state stays loaded, because the
 * code may hold parts of it, like any method.
 */
export function withAccess<T>(body: () => T, unload: () => void): T {
  if (access !== "watched") return body();
  access = "allowed";
  const result = body();
  unload();
  access = "watched";
  return result;
}

/** The fields of a workflow's object. */
export function watchedFields(fields: FieldStore): FieldStore {
  const noted = (key: string) => {
    if (access === "watched") noteAccess(`this.${key.split("/")[0]}`);
    return key;
  };
  return {
    getText: (key) => fields.getText(noted(key)),
    missing: (keys) => fields.missing(keys.map(noted)),
    setText: (key, value) => fields.setText(noted(key), value),
    initialize: (key, value) => fields.initialize(noted(key), value),
    delete: (key) => fields.delete(noted(key)),
    getJson: (prefix, keys) => fields.getJson(noted(prefix), keys),
    scanJson: (prefix, ...range) => fields.scanJson(noted(prefix), ...range),
    collectionSize: (name) => fields.collectionSize(noted(name)),
    clearCollection: (name) => fields.clearCollection(noted(name)),
  };
}
