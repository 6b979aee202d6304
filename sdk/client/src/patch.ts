// Makes the next JSON of a live method of the last one. Unchanged parts keep their identity.
import { Digits } from "./json.js";

/** The operations of JSON Patch (RFC 6902) that the gateway sends. */
export interface Operation {
  op: "add" | "remove" | "replace";
  path: string;
  value?: unknown;
}

type Container = Record<string, unknown> | unknown[];

const isContainer = (json: unknown): json is Container => typeof json === "object" && json !== null;

/** Returns a changed copy. It shares all that no operation concerns. */
export function applyPatch(json: unknown, patch: Operation[]): unknown {
  const copies = new Set<unknown>();
  const writable = (part: unknown) => {
    const copy = copies.has(part)
      ? part
      : Array.isArray(part)
        ? [...part]
        : { ...(part as object) };
    copies.add(copy);
    return copy as Container;
  };

  // The empty name stands for the whole value, with which each pointer begins.
  const root = { "": json };
  for (const { op, path, value } of patch) {
    const names = path.split("/").map((it) => it.replaceAll("~1", "/").replaceAll("~0", "~"));
    const last = names.pop()!;
    let parent: Container = root;
    for (const name of names) parent = set(parent, name, writable(Reflect.get(parent, name)));

    if (!Array.isArray(parent) || op === "replace") {
      if (op === "remove") Reflect.deleteProperty(parent, last);
      else set(parent, last, value);
    } else if (op === "add") parent.splice(Number(last), 0, value);
    else parent.splice(Number(last), 1);
  }
  return root[""];
}

/** Not an assignment, for which the name `__proto__` is special. */
function set<T>(parent: Container, name: string, value: T): T {
  const attributes = { writable: true, enumerable: true, configurable: true };
  Object.defineProperty(parent, name, { ...attributes, value });
  return value;
}

/** Returns `json`, in which each part that equals the same part of `old` is that one. */
export function withPartsOf(old: unknown, json: unknown): unknown {
  if (old instanceof Digits || json instanceof Digits) {
    return old instanceof Digits && json instanceof Digits && old.text === json.text ? old : json;
  }
  if (!isContainer(old) || !isContainer(json)) return json;
  if (Array.isArray(old) !== Array.isArray(json)) return json;

  const [oldNames, names] = [Object.keys(old), Object.keys(json)];
  let isEqual = oldNames.length === names.length;
  for (const [index, name] of names.entries()) {
    const before = Object.hasOwn(old, name) ? Reflect.get(old, name) : undefined;
    const part = set(json, name, withPartsOf(before, Reflect.get(json, name)));
    isEqual &&= oldNames[index] === name && Object.is(part, before);
  }
  return isEqual ? old : json;
}
