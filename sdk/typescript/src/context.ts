import { named } from "./errors.js";
import { host } from "./host.js";
import { plain, stringify, toBytes } from "./json.js";

export const context = {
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

export function config(name) {
  return host("config").get(name) ?? undefined;
}

/** The topic and the payload of an event. */
function eventOf(topic, value) {
  if (!(value instanceof Uint8Array)) return [topic, toBytes(stringify(named(`the event ${topic}`, () => plain(value))))];
  // Bytes that happen to be UTF-8 would reach a WebSocket as a text.
  return [topic.replace(/^socket(?=\/|$)/, "socket-binary"), value];
}

export function emit(topic, value) {
  host("events").emit(...eventOf(topic, value));
}

export function publish(topic, value) {
  host("tasks").publish(...eventOf(topic, value));
}

function sendMessage(topic, data) {
  if (typeof data === "string") host("events").emit(topic, toBytes(data));
  else if (data instanceof Uint8Array) emit(topic, data);
  else throw new TypeError("a message to a WebSocket is a string or a Uint8Array; `emit` sends other values as JSON");
}

export const socket = {
  send: (connection, data) => sendMessage(`socket/${connection}`, data),
  broadcast: (data) => sendMessage("socket", data),
  close: (connection, reason = "") => emit(`socket-close/${connection}`, reason),
};
