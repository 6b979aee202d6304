import { CallError } from "./errors.js";
import { host } from "./host.js";
import { argumentsText, kebab, parseResult, toBytes, toText } from "./json.js";
import { saveBeforeEffect } from "./state.js";

/** An object whose methods pass their names, as in WIT, and their arguments to `call`. */
export function methods(call) {
  // Not a thenable, so that a stub can be returned from an async function.
  const get = (_, name) =>
    typeof name === "string" && name !== "then" ? (...args) => call(kebab(name), toBytes(argumentsText(args))) : undefined;
  return new Proxy({}, { get });
}

function result(target, call) {
  saveBeforeEffect();
  let bytes;
  try {
    bytes = call();
  } catch (thrown) {
    const error = thrown?.payload ?? thrown;
    if (error?.tag === "problem") throw new CallError(target, error.val.code, error.val.detail);
    if (error?.tag !== "failed") throw thrown;
    throw new CallError(target, "function-error", `the method returned ${error.val}`, parseResult(error.val));
  }
  return bytes.length === 0 ? undefined : parseResult(toText(bytes));
}

export function remote(className, id) {
  const object = { class: className, id };
  return methods((method, payload) =>
    result(`${className}/${id}.${method}`, () => host("objects").invoke(object, method, payload)),
  );
}

export function functions(className) {
  return methods((name, payload) =>
    result(`${className}.${name}`, () => host("objects").call(className, name, payload)),
  );
}

export function message(className, id, due) {
  return send({ class: className, id }, due);
}

export function timer(key, due) {
  const self = host("context").self();
  if (!self) throw new Error("a function without an object has no timers");
  return send(self, due, key);
}

export function cancelTimer(key) {
  return host("messages").cancel(key);
}

export function expire(field, delay) {
  host("fields").expire(field, delay == null ? undefined : BigInt(Math.ceil(delay)));
}

function send(to, { delay, at } = {}, key) {
  const due = at
    ? { tag: "at", val: BigInt(at.getTime()) }
    : delay
      ? { tag: "delay", val: BigInt(Math.ceil(delay)) }
      : { tag: "now" };
  return methods((method, payload) => host("messages").send(to, method, payload, { due, key }));
}
