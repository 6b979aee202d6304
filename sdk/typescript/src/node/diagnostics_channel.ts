// The publisher's side of `node:diagnostics_channel`, which drivers use for monitoring agents. A
// component has no such agent, so subscribing throws, and no channel ever has a subscriber.
import { missing } from "../runtime/missing.js";

type Traced = (...args: unknown[]) => unknown;

const TRACE_EVENTS = ["start", "end", "asyncStart", "asyncEnd", "error"];

const call = (traced: Traced, _context: unknown, self?: unknown, ...args: unknown[]) =>
  traced.apply(self, args);

export const subscribe = missing("node:diagnostics_channel.subscribe");
export const hasSubscribers = () => false;

export const channel = (name: string | symbol) => ({
  name,
  hasSubscribers: false,
  subscribe,
  publish() {},
  runStores: (context: unknown, traced: Traced, ...rest: unknown[]) =>
    call(traced, context, ...rest),
});

export const tracingChannel = (name: string) => ({
  ...Object.fromEntries(TRACE_EVENTS.map((event) => [event, channel(`tracing:${name}:${event}`)])),
  hasSubscribers: false,
  subscribe,
  traceSync: call,
  tracePromise: call,
  traceCallback: (traced: Traced, _position: number, context: unknown, ...rest: unknown[]) =>
    call(traced, context, ...rest),
});
