import { noteAccess } from "./access.js";
import { named } from "./errors.js";
import { host } from "./host.js";
import { plain, stringify, toBytes } from "./json.js";
import { userOf, type User } from "./user.js";

/** The current call. */
export const context: {
  /** The class and the id of this object; undefined in a function or task. */
  readonly self: { class: string; id: string } | undefined;
  /** The running task; undefined in any other method. */
  readonly task:
    | {
        /** The object that has started it. */
        owner: { class: string; id: string };
        /** Unique in the cluster, and the same in all attempts: the base for idempotency keys. */
        id: string;
        key: string;
        /** The number of this attempt, from 1. */
        attempt: number;
      }
    | undefined;
  /** The id of the call, which is the same in each retry. */
  readonly invocationId: string;
  /** Whether an authenticated client has made this call. False does not mean that it is trusted. */
  readonly hasUser: boolean;
  /**
   * That client, with its id and claims. Throws if there is none, as in timers
   * and triggers. A unit test sets it with `vi.spyOn(context, "user", "get")`.
   */
  readonly user: User;
  /** The class that made this call, if a class did. */
  readonly callingClass: string | undefined;
  /** The remaining time, in milliseconds. */
  readonly deadline: number;
  /** The request headers that the gateway passes on, with names in lower case. */
  readonly headers: ReadonlyMap<string, string>;
} = {
  get self() {
    return host("context").self() ?? undefined;
  },
  get task() {
    return host("tasks").current() ?? undefined;
  },
  get invocationId() {
    return host("context").invocationId();
  },
  get hasUser() {
    return Boolean(host("context").user());
  },
  get user() {
    const identity = host("context").user();
    if (identity) return userOf(identity);
    throw new Error(
      "this call has no user. A client needs a token, such as dev.ann under `oprc dev`, and a " +
        'test needs server.as("ann"). Where visitors call, check context.hasUser. Pass the id to ' +
        "a timer, message or task as an argument",
    );
  },
  get callingClass() {
    return host("context").callingClass() ?? undefined;
  },
  get deadline() {
    return Number(host("context").deadline());
  },
  get headers() {
    return new Map(host("context").headers());
  },
};

/**
 * Returns a value or secret of the class's configuration; undefined if there is none with this
 * name. Call it in a method, not at the top of a module. A unit test gets the environment variable
 * with this name.
 */
export function config(name: string): string | undefined {
  noteAccess(`config("${name}")`);
  return host("config").get(name) ?? undefined;
}

/**
 * Publishes an event with this method's changes. A `Uint8Array` is sent as it is, any other value
 * as JSON. A task sends it at once, as its output.
 */
export function emit(topic: string, value: unknown): void {
  const payload =
    value instanceof Uint8Array
      ? value
      : toBytes(stringify(named(`the event ${topic}`, () => plain(value))));
  host("events").emit(topic, payload);
}
