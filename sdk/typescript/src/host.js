/**
 * The interfaces of the package `oprc:odgm`, and those of WASI. In a unit test, messages, events and the expiry of fields
 * have no effect, calls of other objects fail, and the configuration is the environment of the process.
 */
let imports = {
  config: { get: (name) => globalThis.process?.env[name] },
  context: {
    self: () => ({ class: "UnitTest", id: "test" }),
    invocationId: () => "test",
    caller: () => undefined,
    callingClass: () => undefined,
    deadline: () => 10_000n,
    headers: () => [],
  },
  events: { emit() {} },
  fields: { expire() {} },
  messages: { send() {}, cancel: () => false },
  objects: { invoke: unavailable, call: unavailable, find: unavailable, signature: () => undefined },
};

function unavailable() {
  throw new Error("a unit test cannot call other objects; replace the method that makes the call");
}

export function setHost(interfaces) {
  imports = interfaces;
}

/** The build runs the top level of all modules, and each instance starts from a snapshot of the result. */
export const phase = { isBuild: false };

/** Throws during the build, because `what` needs a call. */
export function requireCall(what) {
  if (phase.isBuild) throw new Error(`use ${what} in a method: the top level of a module runs only once, during the build`);
}

/** Returns an interface, such as `fields`. */
export function host(name) {
  if (phase.isBuild) requireCall(name === "config" ? "config()" : name);
  return imports[name];
}
