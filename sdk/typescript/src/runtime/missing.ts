import type { Members } from "../json.js";

/** The error for a part of the web platform or of Node.js that components do not have. */
export const notAvailable = (name: string): Error =>
  Object.assign(new Error(`${name} is not available in oprc`), { name: "NotSupportedError" });

/** The error of an `import()` whose name is computed. It has the `code` that Node.js uses. */
export function missingModule(name: string): Error {
  const reason = "a component has only the modules whose names are literals in its code";
  const error = new Error(`Cannot find module '${name}': ${reason}`);
  return Object.assign(error, { code: "ERR_MODULE_NOT_FOUND" });
}

/**
 * Returns a stand-in for a function or class. Packages can load and extend it, but it throws when
 * it is called.
 */
export function missing(name: string): () => never {
  return function () {
    throw notAvailable(name);
  };
}

/**
 * Adds stand-ins to a module of Node.js, for those of its `functions` and `objects` that it lacks.
 */
export function completed(
  name: string,
  module: Members,
  functions: string[],
  objects: string[],
): Members {
  for (const member of functions) {
    if (!(member in module)) module[member] = missing(`${name}.${member}`);
  }
  for (const member of objects) {
    const get = (_: object, key: string | symbol) => missing(`${name}.${member}.${String(key)}`);
    if (!(member in module)) module[member] = new Proxy({}, { get });
  }
  return module;
}
