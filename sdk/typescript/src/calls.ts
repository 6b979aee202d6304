import { Declaration } from "./declaration.js";
import { CallError, named, ValueError } from "./errors.js";
import { host } from "./host.js";
import { parse, plain, stringify, toBytes, toText } from "./json.js";
import { kebab } from "./names.js";
import { noteWrite, saveBeforeEffect } from "./state.js";
import { own } from "./values.js";
import { fromJson, parseSignature, toJson } from "./wit.js";

/** Empty in a unit test. */
let project = new Declaration();
/** The constructors of its classes, by name. */
let constructors = {};

export function setDeclaration(declaration, classes) {
  project = declaration;
  constructors = classes;
}

/** The name that a class has in the project. The only class of a component can be deployed under any name. */
function declaredName(className) {
  const names = Object.keys(project.classes);
  return names.length === 1 && className === (host("context").self() ?? host("tasks").current()?.owner)?.class ? names[0] : className;
}

/** An object whose methods pass their names and their arguments to `call`. */
export function methods(call) {
  // Not a thenable, so that a stub can be returned from an async function.
  const get = (_, name) => (typeof name === "string" && name !== "then" ? (...args) => call(name, args) : undefined);
  return new Proxy({}, { get });
}

/** Converts the arguments and the outcome of one call, by the signature of the method. */
export class Call {
  #signature;

  /** `signature` is the text of the host. It has none if the class has the generic handler, or is not deployed yet. */
  constructor(declaration, className, name, signature, args) {
    const parsed = signature ? parseSignature(signature) : own(own(declaration.classes, className)?.methods, name)?.signature;
    // without one, the values are plain JSON
    this.#signature = parsed && declaration.join(parsed, declaration.types(className, name));
    /** The name in WIT. */
    this.method = parsed?.name ?? name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
    this.payload = toBytes(stringify(named(name, () => this.#arguments(args))));
  }

  /** The result has bytes that are not JSON, unless the caller asks for that. */
  get returnsBytes() {
    return this.#signature?.ok?.kind === "bytes";
  }

  result(text) {
    return text === "" ? undefined : named(`the result of ${this.method}`, () => this.#value(this.#signature?.ok, parse(text)));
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
    if (this.#signature.hasRest) args = params.map((_, index) => (index < params.length - 1 ? args[index] : args.slice(index)));
    if (args.length > params.length) throw new ValueError(`expected ${params.length} arguments, found ${args.length}`);
    return params.map(([name, type], index) => named(`(${name})`, () => toJson(type, args[index])));
  }
}

/** The methods of a class, which pass a {@link Call} to `send`. */
export function methodsOf(className, send) {
  return methods((name, args) => {
    const signature = host("objects").signature(className, name) ?? host("objects").signature(className, kebab(name));
    const declared = declaredName(className);
    const exported = own(project.classes, declared)?.methods;
    // The host would accept a message or timer, and fail only when it is due.
    if (!signature && exported && !own(exported, name)) {
      throw new TypeError(`${className}.${name} cannot be called: it must be a public method, and be listed in wit/world.wit if that exists`);
    }
    return send(new Call(project, declared, name, signature, args));
  });
}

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

/** The object of the running method, which needs one for `what`. */
function ownObject(what) {
  const self = host("context").self();
  if (!self) throw new Error(`a function without an object has no ${what}`);
  return self;
}

export function message(className, id, due) {
  return send(arguments.length === 0 ? ownObject("messages") : { class: className, id }, due);
}

export function request(className, id, { reply, key }) {
  const to = { class: className, id };
  return methodsOf(className, (call) => host("messages").request(to, call.method, call.payload, replyName(reply), key ?? call.method));
}

/** The exported name of this object's method for a reply. With another parameter, it would fail only when the reply arrives. */
function replyName(name) {
  const className = declaredName(ownObject("replies").class);
  const exported = own(project.classes, className)?.methods;
  const method = own(exported, name);
  // the methods of a hand-written world have no `types`
  const params = method?.types?.params;
  const takesReply = params ? params.length === 1 && params[0].outcome : method;
  if (exported && !takesReply) {
    throw new TypeError(`${className}.${name} cannot get a reply: it must be a public method whose only parameter is an Outcome`);
  }
  return kebab(name);
}

/** The {@link Call} of a static method of this object's class. */
export function taskCall(method, args) {
  const self = ownObject("tasks");
  const className = declaredName(self.class);
  const exported = own(project.classes, className)?.methods;
  const name = exported ? Object.keys(exported).find((name) => exported[name].task && constructors[className][name] === method) : method.name;
  if (name === undefined) {
    const remedy = "it must be a static method of that class; if it is one, mark it with /** @task */";
    throw new TypeError(`${method?.name || "the function"} is no task of ${className}: ${remedy}`);
  }
  return new Call(project, className, name, exported?.[name].signature ? undefined : host("objects").signature(self.class, name), args);
}

export function task(method, { key, reply } = {}) {
  return (...args) => {
    const call = taskCall(method, args);
    noteWrite();
    host("tasks").start(call.method, call.payload, key, reply && replyName(reply));
  };
}

export function cancelTask(key) {
  host("tasks").cancel(key);
}

export function timer(key, due) {
  const self = ownObject("timers");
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
export const milliseconds = (time) => BigInt(Math.ceil(Math.min(Math.max(time, 0), Number.MAX_SAFE_INTEGER)));

export function dueOf({ delay, at } = {}) {
  if (at) return { tag: "at", val: milliseconds(at.getTime()) };
  return delay === undefined || delay <= 0 ? { tag: "now" } : { tag: "delay", val: milliseconds(delay) };
}

function send(to, when, key) {
  const due = dueOf(when);
  return methodsOf(to.class, (call) => host("messages").send(to, call.method, call.payload, { due, key }));
}
