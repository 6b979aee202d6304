import { CallError, named, ValueError } from "./errors.js";
import { host } from "./host.js";
import { parse, plain, stringify, toBytes, toText } from "./json.js";
import { noteWrite, saveBeforeEffect } from "./state.js";
import { fromJson, parseSignature, toJson } from "./wit.js";

/** An object whose methods pass their names and their arguments to `call`. */
export function methods(call) {
  // Not a thenable, so that a stub can be returned from an async function.
  const get = (_, name) => (typeof name === "string" && name !== "then" ? (...args) => call(name, args) : undefined);
  return new Proxy({}, { get });
}

/** Converts the arguments and the outcome of one call, by the signature of the method. */
export class Call {
  #signature;

  /** Without `signature`, the values are plain JSON: the class has the generic handler, or is not deployed yet. */
  constructor(name, signature, args) {
    this.#signature = signature ? parseSignature(signature) : undefined;
    /** The name in WIT. */
    this.method = this.#signature?.name ?? name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
    this.payload = toBytes(stringify(named(name, () => this.#arguments(args))));
  }

  /** The result has bytes that are not JSON, unless the caller asks for that. */
  get returnsBytes() {
    return this.#signature?.ok?.kind === "bytes";
  }

  result(text) {
    return text === "" ? undefined : this.#value(this.#signature?.ok, parse(text));
  }

  error(json) {
    return this.#value(this.#signature?.err, json);
  }

  #value(type, json) {
    return type ? fromJson(type, json) : json;
  }

  #arguments(args) {
    const params = this.#signature?.params;
    if (!params) return plain(args);
    if (args.length > params.length) throw new ValueError(`expected ${params.length} arguments, found ${args.length}`);
    return params.map(([name, type], index) => named(`(${name})`, () => toJson(type, args[index])));
  }
}

/** The methods of a class, which pass a {@link Call} to `send`. */
const methodsOf = (className, send) =>
  methods((name, args) => send(new Call(name, host("objects").signature(className, name), args)));

function result(target, call, invoke) {
  saveBeforeEffect();
  let bytes;
  try {
    bytes = invoke(call.method, call.payload);
  } catch (thrown) {
    const error = thrown?.payload ?? thrown;
    const callee = `${target}.${call.method}`;
    if (error?.tag === "problem") throw new CallError(callee, error.val.code, error.val.detail);
    if (error?.tag !== "failed") throw thrown;
    throw new CallError(callee, "function-error", `the method returned ${error.val}`, call.error(parse(error.val)));
  }
  return call.returnsBytes ? bytes : call.result(toText(bytes));
}

export function remote(className, id) {
  const invoke = (method, payload) => host("objects").invoke({ class: className, id }, method, payload);
  return methodsOf(className, (call) => result(`${className}/${id}`, call, invoke));
}

export function functions(className) {
  const invoke = (name, payload) => host("objects").call(className, name, payload);
  return methodsOf(className, (call) => result(className, call, invoke));
}

export function message(className, id, due) {
  return send({ class: className, id }, due);
}

export function timer(key, due) {
  const self = host("context").self();
  if (!self) throw new Error("a function without an object has no timers");
  noteWrite();
  return send(self, due, key);
}

export function cancelTimer(key) {
  return host("messages").cancel(key);
}

export function expire(field, delay) {
  noteWrite();
  host("fields").expire(field, delay == null ? undefined : milliseconds(delay));
}

/** QuickJS would wrap a negative number to a time in the far future. NaN throws. */
const milliseconds = (time) => BigInt(Math.ceil(Math.min(Math.max(time, 0), Number.MAX_SAFE_INTEGER)));

function send(to, { delay, at } = {}, key) {
  const due = at
    ? { tag: "at", val: milliseconds(at.getTime()) }
    : delay === undefined || delay <= 0
      ? { tag: "now" }
      : { tag: "delay", val: milliseconds(delay) };
  return methodsOf(to.class, (call) => host("messages").send(to, call.method, call.payload, { due, key }));
}
