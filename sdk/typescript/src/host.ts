import type { Imports } from "./imports.js";

/** A test provides only the functions that it reaches. */
type ProvidedImports = { [Name in keyof Imports]?: Partial<Imports[Name]> };

/**
 * The interfaces of the package `oprc:odgm`, and those of WASI. In a unit test, messages, events,
 * tasks, signals, deletion and the expiry of fields have no effect, queries and calls of other
 * objects fail, and the configuration is the environment of the process.
 */
let imports: ProvidedImports = {
  config: { get: (name) => globalThis.process?.env[name] },
  connections: { list: () => [], sendText() {}, sendBytes() {}, close() {} },
  context: {
    self: () => ({ class: "UnitTest", id: "test" }),
    invocationId: () => "test",
    user: () => undefined,
    callingClass: () => undefined,
    hasClientLeft: () => false,
    deadline: () => 10_000n,
    headers: () => [],
    abort(_kind, message) {
      throw new TypeError(message);
    },
  },
  events: { emit() {} },
  fields: { expire() {}, clear() {}, erase() {} },
  messages: { send() {}, request() {}, cancel: () => false },
  objects: {
    invoke: unavailable,
    call: unavailable,
    runQuery() {
      throw new Error("a unit test cannot run a query; test this method with oprc-sdk/testing");
    },
  },
  tasks: { start() {}, cancel() {}, current: () => undefined },
  workflows: { signal() {}, cancel() {} },
};

function unavailable(): never {
  throw new Error("a unit test cannot call other objects; replace the method that makes the call");
}

export function setHost(interfaces: ProvidedImports): void {
  imports = interfaces;
}

/** Adds interfaces that only some components have. */
export function extendHost(interfaces: ProvidedImports): void {
  Object.assign(imports, interfaces);
}

/**
 * The build runs the top level of all modules, and each instance starts from a snapshot of the
 * result.
 */
export const phase: {
  isBuild: boolean;
  isWorkflow: boolean;
  /** The first error of `requireCall`, which a package may have caught. */
  refusal?: Error;
} = { isBuild: false, isWorkflow: false };

/** Throws during the build, because `what` needs a call. */
export function requireCall(what: string): void {
  if (phase.isBuild) {
    const error = new Error(
      `use ${what} in a method: the top level of a module runs only once, during the build`,
    );
    phase.refusal ??= error;
    throw error;
  }
}

/**
 * Ends the turn of a workflow that uses `what`. It does not throw, because the workflow could take
 * that for the failure of a step.
 */
export function forbidInWorkflow(what: string, remedy: string): void {
  if (phase.isWorkflow) {
    host("runtime").fail(
      new Error(
        `a workflow cannot use ${what}, which each of its turns would repeat; use ${remedy}`,
      ),
    );
  }
}

/** Returns an interface, such as `fields`. */
export function host<Name extends keyof Imports>(name: Name): Imports[Name] {
  if (phase.isBuild) requireCall(name === "config" ? "config()" : name);
  return imports[name] as Imports[Name];
}
