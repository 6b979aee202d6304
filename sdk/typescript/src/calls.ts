import { AMBIGUOUS, Declaration, externalKey, type Callee } from "./declaration.js";
import { CallError, named } from "./errors.js";
import { noteExpiry } from "./expiry.js";
import { host } from "./host.js";
import type { DueTime, InvokeError, ObjectRef } from "./imports.js";
import { parse, toBytes, toText, type Json, type Members } from "./json.js";
import type { Later, Remote } from "./method_types.js";
import { kebab } from "./names.js";
import { checkedText } from "./passed.js";
import { noteWrite, runningState, saveBeforeEffect, type GuestClass } from "./state.js";
import { own } from "./values.js";

/** When a message is due: now, after some milliseconds, or at a time. */
export type Due = { delay?: number; at?: never } | { at?: Date; delay?: never };

/** Asks for the reply to a message. Such a message is due at once. */
export type ReplyOptions = {
  /** The method of this object that gets the {@link Outcome}, exactly once. */
  reply: string;
  /** The key of the outcome. By default it is the name of the called method. */
  key?: string;
  delay?: never;
  at?: never;
};

export type TaskOptions = {
  /**
   * Names the task within this object. An unfinished task with this key is cancelled. By default it
   * is unique.
   */
  key?: string;
  /** The method of this object that gets the {@link Outcome}, exactly once. */
  reply?: string;
};

/** A static method, whatever its parameters are. */
type TaskMethod = (...args: never) => unknown;
type Invoke = (method: string, payload: Uint8Array) => Uint8Array;

/**
 * The characters of an id that an error shows. The host recognises an uncaught error of a call by
 * the detail at the end of its message, so an overlong id must not get the message truncated.
 */
const SHOWN_ID_MAX = 256;

/** Empty in a unit test. */
let project = new Declaration();
/** The constructors of its classes, by name. */
let constructors: Record<string, GuestClass> = {};

export function setDeclaration(
  declaration: Declaration,
  classes: Record<string, GuestClass>,
): void {
  project = declaration;
  constructors = classes;
}

/**
 * The name that a class has in the project. The only class of a component can be deployed under any
 * name.
 */
function declaredName(className: string): string {
  const names = Object.keys(project.classes);
  return names.length === 1 && className === runningClass() ? names[0] : className;
}

/** The deployed class of the running method or task. A function does not learn its class. */
const runningClass = () => (host("context").self() ?? host("tasks").current()?.owner)?.class;

/** An object whose methods pass their names and their arguments to `call`. */
export function methods<Stub>(call: (name: string, args: unknown[]) => unknown): Stub {
  // Not a thenable, so that a stub can be returned from an async function.
  const get = (_: object, name: string | symbol) =>
    typeof name === "string" && name !== "then"
      ? (...args: unknown[]) => call(name, args)
      : undefined;
  return new Proxy({}, { get }) as Stub;
}

/** The replay of a workflow can prepare thousands of calls of one method. */
const sentNames = new Map<string, string>();

function sentName(name: string): string {
  if (!sentNames.has(name)) sentNames.set(name, kebab(name));
  return sentNames.get(name)!;
}

/** Converts the arguments and the outcome of one call, by the types that its caller declares. */
export class Call {
  /** The name of the method in the source. */
  readonly name: string;
  /** That name in ASCII. The host finds the method in any spelling. */
  readonly method: string;
  readonly payload: Uint8Array<ArrayBuffer>;
  #callee: Callee;

  constructor(declaration: Declaration, className: string, name: string, args: unknown[]) {
    this.name = name;
    this.method = sentName(name);
    this.#callee = declaration.callee(className, name);
    this.payload = toBytes(named(name, () => this.#callee.argumentsText(args)));
  }

  result(text: string): unknown {
    return named(`the result of ${this.name}`, () => this.#callee.resultOf(text));
  }

  error(json: Json): unknown {
    return this.#callee.errorOf(json);
  }
}

/** The JSON text of each callee's own error that a call has thrown. */
const calleeErrors = new WeakMap<CallError, string>();

/** Ends the turn with the own error of a callee, if `uncaught` is one. */
export function propagateCalleeError(uncaught: unknown): void {
  const text = uncaught instanceof CallError ? calleeErrors.get(uncaught) : undefined;
  if (text !== undefined) host("context").propagate(text);
}

/** The methods of a class, which pass a {@link Call} to `send`. */
export function methodsOf<Stub>(className: string, deliver: (call: Call) => unknown): Stub {
  return methods((name, args) => deliver(callOf(className, name, args)));
}

/** The {@link Call} of a method of a class. */
export function callOf(className: string, name: string, args: unknown[]): Call {
  const declared = declaredName(className);
  const exported = own(project.classes, declared)?.methods;
  // The host would accept a message or timer, and fail only when it is due.
  if (exported && !own(exported, name)) {
    throw new TypeError(
      `${className}.${name} cannot be called: the class exports no such method. If the name is right, a static method needs the tag @function; a private method needs timer<${declared}> or message<${declared}>; an external function needs external<T>()`,
    );
  }
  return new Call(project, declared, name, args);
}

/** Names an object. Its id often comes from JSON or a database, unseen by the type checker. */
export function objectRef(className: string, id: string): ObjectRef {
  return { class: className, id: checkedText(`the id of ${className}`, id) };
}

function result(target: string, call: Call, invoke: Invoke): unknown {
  saveBeforeEffect();
  let bytes;
  try {
    bytes = invoke(call.method, call.payload);
  } catch (thrown) {
    const error = ((thrown as Members | undefined)?.payload ?? thrown) as InvokeError | undefined;
    const callee = `${target}.${call.name}`;
    if (error?.tag === "problem") throw new CallError(callee, error.val.code, error.val.detail);
    if (error?.tag !== "failed") throw thrown;
    const failure = new CallError(
      callee,
      "function-error",
      `the method returned ${error.val}`,
      call.error(parse(error.val)),
    );
    calleeErrors.set(failure, error.val);
    throw failure;
  }
  return call.result(toText(bytes));
}

/**
 * An object of another class. Its methods wait for the result and throw a {@link CallError}. `T` is
 * the class, or an interface with the methods that you call:
 * `remote<Stock>("Stock", "apple").reserve(3)`.
 *
 * The call is committed when its result arrives, also if this method fails later. So make calls
 * last.
 *
 * In a call for a user, the object's `authorize` decides about each `@public` method, unless
 * `allow.as_class` in the manifest lists it. Other methods are called with the rights of your
 * class; `{ asCaller: true }` refuses them.
 */
export function remote<T>(
  className: string,
  id: string,
  { asCaller = false }: { asCaller?: boolean } = {},
): Remote<T> {
  const to = objectRef(className, id);
  const invoke: Invoke = (method, payload) =>
    asCaller
      ? host("objects").invokeAsCaller(to, method, payload)
      : host("objects").invoke(to, method, payload);
  const shownId = id.length > SHOWN_ID_MAX ? `${id.slice(0, SHOWN_ID_MAX).toWellFormed()}...` : id;
  return methodsOf(className, (call) => result(`${className}/${shownId}`, call, invoke));
}

/**
 * The functions of a class, which run without an object. For static ones, which need a tag,
 * write `functions<typeof Board>("Board")`.
 */
export function functions<T>(className: string): Remote<T> {
  const invoke: Invoke = (name, payload) => host("objects").call(className, name, payload);
  return methodsOf(className, (call) => result(className, call, invoke));
}

/** What each member of an {@link external} stands for. */
const externals = new WeakMap<TaskMethod, { className: string | undefined; name: string }>();

/**
 * The functions and tasks in `[class.external]` of the manifest, which workers run. `T` is an
 * interface that declares them: `const workers = external<Workers>()`.
 *
 * Call a function, and pass a task to {@link task} or {@link Flow.task}. Each result is checked
 * against its declared type. `className` is by default the class of the running method or task.
 *
 * A unit test replaces a function by assignment: `workers.predict = () => 3`.
 */
export function external<T>(className?: string): Remote<T> {
  const member = (name: string) => {
    const call = (...args: unknown[]) => {
      const to = className ?? runningClass();
      if (to === undefined) {
        throw new Error('a function does not know its class: name it, as in external<T>("Sensor")');
      }
      const invoke: Invoke = (method, payload) => host("objects").call(to, method, payload);
      return result(to, externalCall(className, name, args), invoke);
    };
    externals.set(call, { className, name });
    return call;
  };
  const get = (members: Members, name: string | symbol) =>
    typeof name === "string" && name !== "then" ? (members[name] ??= member(name)) : undefined;
  return new Proxy(Object.create(null), { get });
}

const isUnitTest = () => Object.keys(project.classes).length === 0;

/** The host knows no types of workers, so the call fails unless the build has found them. */
function externalCall(className: string | undefined, name: string, args: unknown[]): Call {
  const typesAt = (key: string) => own(own(project.callees, key), name);
  const key = externalKey(typesAt(externalKey(className)) === undefined ? undefined : className);
  const types = typesAt(key);
  if (!isUnitTest() && (types === AMBIGUOUS || types?.length !== 1)) {
    throw new TypeError(
      `the external ${name} needs one declaration in external<T>(), with types that a call can pass; if several classes have this name, write external<T>("CLASS")`,
    );
  }
  return new Call(project, key, name, args);
}

/** The object of the running method, which needs one for `what`. */
function ownObject(what: string): ObjectRef {
  const self = host("context").self();
  if (!self) throw new Error(`a function without an object has no ${what}`);
  return self;
}

/**
 * Sends a durable message: the method runs later, exactly once, if this method succeeds. For
 * example `message<Stock>("Stock", "apple", { delay: 60_000 }).release(3)`.
 *
 * With `{ reply: "released" }`, that method of this object gets the {@link Outcome}.
 */
export function message<T>(
  className: string,
  id: string,
  options?: (Due & { reply?: never; key?: never }) | ReplyOptions,
): Later<T>;

/**
 * Sends a message to this object. That is how a method starts a workflow:
 * `message<Order>().checkout(items)`.
 */
export function message<T>(): Later<T>;
export function message<T>(
  ...args: [] | [string, string, (Due & { reply?: string; key?: string })?]
): Later<T> {
  if (args.length === 0) return send(ownObject("messages"));
  const [className, id, { reply, key, ...due } = {}] = args;
  const to = objectRef(className, id);
  if (reply === undefined) return send(to, due);
  if (dueOf(due).tag !== "now") {
    throw new TypeError("a message with a reply is due at once; to delay it, send it from a timer");
  }
  return methodsOf(className, (call) =>
    host("messages").request(
      to,
      call.method,
      call.payload,
      replyName(reply),
      checkedText("a key", key ?? call.name),
    ),
  );
}

/**
 * The exported name of this object's method for a reply. With another parameter, it would fail only
 * when the reply arrives.
 */
function replyName(name: string): string {
  const className = declaredName(ownObject("replies").class);
  const exported = own(project.classes, className)?.methods;
  const params = own(exported, name)?.types.params;
  const takesReply = params?.length === 1 && params[0].outcome;
  if (exported && !takesReply) {
    throw new TypeError(
      `${className}.${name} cannot get a reply: it must be a method whose only parameter is an Outcome`,
    );
  }
  return kebab(name);
}

/** Finds a task of this object's class. The result makes a {@link Call} of it. */
export function taskCaller(method: TaskMethod): (args: unknown[]) => Call {
  const self = ownObject("tasks");
  const found = externals.get(method);
  if (found) {
    if (found.className && found.className !== self.class && !isUnitTest()) {
      throw new TypeError(`only a method of ${found.className} can start its task ${found.name}`);
    }
    return (args) => externalCall(found.className, found.name, args);
  }

  const className = declaredName(self.class);
  const exported = own(project.classes, className)?.methods;
  const name = exported
    ? Object.keys(exported).find(
        (key) => exported[key].task && Reflect.get(constructors[className], key) === method,
      )
    : method.name;
  if (name === undefined) {
    const remedy =
      "it must be a static method of that class; if it is one, mark it with /** @task */";
    throw new TypeError(`${method?.name || "the function"} is no task of ${className}: ${remedy}`);
  }
  return (args) => new Call(project, className, name, args);
}

/**
 * Starts a static method of this class as a task, if this method succeeds:
 * `task(Chat.generate, { reply: "answered" })(messages)`. It can run for minutes, while the object
 * answers other calls. After any exception but a {@link MethodError}, it runs again.
 */
export function task<A extends unknown[]>(
  method: (...args: A) => unknown,
  { key, reply }: TaskOptions = {},
): (...args: A) => void {
  return (...args) => {
    if (key != null) checkedText("a key", key);
    const call = taskCaller(method)(args);
    noteWrite();
    host("tasks").start(call.method, call.payload, key, reply && replyName(reply));
  };
}

/**
 * Cancels a task of this object, if it is unfinished when this method commits. Its reply tells
 * whether it was.
 */
export function cancelTask(key: string): void {
  host("tasks").cancel(checkedText("a key", key));
}

/**
 * Sets a timer, a message to this object: `timer<Order>("expiry", { delay: 60_000 }).expire()`. It
 * replaces the timer with the same key, if that is not due yet. The method can be `private`.
 */
export function timer<T>(key: string, due: Due): Later<T> {
  const self = ownObject("timers");
  noteWrite();
  return send(self, due, checkedText("a key", key));
}

/** Cancels a timer of this object. Returns whether there was one that was not due yet. */
export function cancelTimer(key: string): boolean {
  return host("messages").cancel(checkedText("a key", key));
}

/**
 * Sets the time after which a field is deleted, in milliseconds; undefined if it is to remain. The
 * field of a property has its name, and that of the entry `apple` of a {@link FieldMap} `stock` is
 * `stock/apple`.
 *
 * The property then has its initial value again. The expiry belongs to the value. It stays if a
 * later method changes something inside the value, or counts with it as in `this.attempts++`. It
 * ends if a later method deletes the field or assigns another value.
 */
export function expire(field: string, delay: number | undefined): void {
  const [name = ""] = field.split("/");
  if (runningState()?.declares(name) === false) {
    throw new TypeError(`cannot expire ${field}: the class stores no property ${name}`);
  }
  noteWrite();
  noteExpiry(field);
  host("fields").expire(field, delay == null ? undefined : milliseconds(delay));
}

/** QuickJS would wrap a negative number to a time in the far future. NaN throws. */
export const milliseconds = (time: number): bigint =>
  BigInt(Math.ceil(Math.min(Math.max(time, 0), Number.MAX_SAFE_INTEGER)));

export function dueOf({ delay, at }: Due = {}): DueTime {
  if (at) return { tag: "at", val: milliseconds(at.getTime()) };
  return delay === undefined || delay <= 0
    ? { tag: "now" }
    : { tag: "delay", val: milliseconds(delay) };
}

function send<T>(to: ObjectRef, when?: Due, key?: string): Later<T> {
  const due = dueOf(when);
  return methodsOf(to.class, (call) =>
    host("messages").send(to, call.method, call.payload, { due, key }),
  );
}
