import { noteAccess } from "./access.js";
import { named } from "./errors.js";
import { host } from "./host.js";
import { plain, stringify, toBytes } from "./json.js";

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
  /** The authenticated caller, such as `key:shop`. */
  readonly caller: string | undefined;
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
  get caller() {
    return host("context").caller() ?? undefined;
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

/** The topic and the payload of an event. */
function eventOf(topic: string, value: unknown): [topic: string, payload: Uint8Array] {
  if (!(value instanceof Uint8Array)) {
    return [topic, toBytes(stringify(named(`the event ${topic}`, () => plain(value))))];
  }
  // Bytes that happen to be UTF-8 would reach a WebSocket as a text.
  return [topic.replace(/^socket(?=\/|$)/, "socket-binary"), value];
}

/**
 * Publishes an event with this method's changes. A `Uint8Array` is sent as it is, any other value
 * as JSON. A task sends it at once, to the event streams and WebSockets of its object.
 */
export function emit(topic: string, value: unknown): void {
  sendEvent(...eventOf(topic, value));
}

function sendEvent(topic: string, payload: Uint8Array): void {
  if (host("tasks").current()) host("tasks").publish(topic, payload);
  else host("events").emit(topic, payload);
}

function sendMessage(topic: string, data: string | Uint8Array): void {
  if (typeof data === "string") sendEvent(topic, toBytes(data));
  else if (data instanceof Uint8Array) emit(topic, data);
  else {
    throw new TypeError(
      "a message to a WebSocket is a string or a Uint8Array; `emit` sends other values as JSON",
    );
  }
}

/**
 * The WebSockets of this object. Messages are sent when the method has committed: a string as text,
 * bytes as a binary message.
 */
export const socket: {
  send(connection: string, data: string | Uint8Array): void;
  /** Sends to all connections. */
  broadcast(data: string | Uint8Array): void;
  /** Closes a connection with the code 1008. */
  close(connection: string, reason?: string): void;
} = {
  send: (connection, data) => sendMessage(`socket/${connection}`, data),
  broadcast: (data) => sendMessage("socket", data),
  close: (connection, reason = "") => emit(`socket-close/${connection}`, reason),
};
