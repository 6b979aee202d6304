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

/** Returns an interface, such as `fields`. */
export const host = (name) => imports[name];
