// The proxies that stand for classes, objects and methods. All their members belong to the
// application, so what else one can do with them are functions.
import { Call } from "./call.js";
import {
  Core,
  type CallOptions,
  type ClientOptions,
  type MethodTarget,
  type ObjectTarget,
} from "./core.js";
import type { PendingCall } from "./pending.js";
import type { Status } from "./status.js";
import type { Client, Method } from "./types.js";

const cores = new WeakMap<object, Core>();
const objects = new WeakMap<object, ObjectTarget>();
const methods = new WeakMap<object, MethodTarget>();

/** What `await`, `JSON.stringify`, conversions and frameworks look for in any object. */
const isProbe = (name: string) => /^(then$|toJSON$|\$\$|__)/.test(name) || name in Object.prototype;

/** Gives `base` a member for each name, which keeps its identity. */
function withMembers(base: object, create: (name: string) => object): object {
  const members = new Map<string, object>();
  return new Proxy(base, {
    get(_, name) {
      if (typeof name === "symbol" || isProbe(name)) return Reflect.get(base, name);
      if (!members.has(name)) members.set(name, create(name));
      return members.get(name);
    },
  });
}

function methodProxy(target: MethodTarget): object {
  const method = async (...args: unknown[]) => new Call(target, args).run();
  methods.set(method, target);
  return method;
}

function classProxy(core: Core, name: string): object {
  const objectProxy = (id: unknown) => {
    // Without an id, the call would be one of a function. JSON has no half of a surrogate pair.
    if (typeof id !== "string" || /\p{Surrogate}/u.test(id)) {
      throw new TypeError(`the id of a ${name} must be a well-formed string, but is ${String(id)}`);
    }
    const target = { core, address: { class: name, object: id } };
    const object = withMembers({}, (method) => methodProxy({ ...target, method }));
    objects.set(object, target);
    return object;
  };
  return withMembers(objectProxy, (method) =>
    methodProxy({ core, address: { class: name }, method }),
  );
}

function lookUp<T>(known: WeakMap<object, T>, proxy: object, expected: string): T {
  const found = known.get(proxy);
  if (!found) throw new TypeError(`expected ${expected}`);
  return found;
}

const coreOf = (client: object) => lookUp(cores, client, "the result of createClient()");

export function objectTarget(object: object): ObjectTarget {
  return lookUp(objects, object, "an object of a client, such as app.Board(id)");
}

export function methodTarget(method: object): MethodTarget {
  return lookUp(methods, method, "a method of a client, such as app.Board(id).view without ()");
}

/**
 * Creates a client, which connects when it is first used.
 *
 * ```ts
 * const app = createClient<typeof import("../src/index")>({ token: getToken });
 * await app.Board(id).addCard("Write the guide");
 * ```
 */
export function createClient<T>(options: ClientOptions = {}): Client<T> {
  const core = new Core(options);
  const client = withMembers({}, (name) => classProxy(core, name));
  cores.set(client, core);
  return client as Client<T>;
}

/** The same method with options: `withOptions(app.Order(id).pay, { idempotencyKey })(amount)`. */
export function withOptions<A extends unknown[], R>(
  method: Method<A, R>,
  options: CallOptions,
): Method<A, R> {
  const target = methodTarget(method);
  return methodProxy({ ...target, options: { ...target.options, ...options } }) as Method<A, R>;
}

/** The state of a client's connection. */
export function status(client: object): Status {
  return coreOf(client).status.current;
}

/** Calls `listener` at each change of the {@link status}. Returns a function that ends this. */
export function onStatus(client: object, listener: (status: Status) => void): () => void {
  const listeners = coreOf(client).status.listeners;
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

/** The writing calls of a client that have not ended, oldest first. */
export function pendingCalls(client: object): readonly PendingCall[] {
  return coreOf(client).pending.list();
}

/** Calls `listener` when the {@link pendingCalls} change. Returns a function that ends this. */
export function onPendingCalls(
  client: object,
  listener: (calls: readonly PendingCall[]) => void,
): () => void {
  const { listeners } = coreOf(client).pending;
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

/**
 * Lets the browser ask before the user leaves the page with {@link pendingCalls}. Outside a browser
 * it does nothing. Returns a function that ends this.
 */
export function warnBeforeLeaving(client: object): () => void {
  const { pending } = coreOf(client);
  const warn = (event: Event) => {
    if (pending.list().length > 0) event.preventDefault();
  };
  globalThis.addEventListener?.("beforeunload", warn);
  return () => globalThis.removeEventListener?.("beforeunload", warn);
}

/**
 * Calls `listener` when a class answers with a newer version than before, so that a page can offer
 * to reload. A live method does so at once. Returns a function that ends this.
 */
export function onDeployment(client: object, listener: (className: string) => void): () => void {
  const listeners = coreOf(client).deploymentListeners;
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

/** Asks for the token now, so that open subscriptions follow a sign-in or sign-out at once. */
export function refreshToken(client: object): Promise<void> {
  return coreOf(client).refresh();
}

/** Ends all calls, subscriptions and connections of a client with the code `closed`. */
export function close(client: object): void {
  coreOf(client).close();
}
