// The functions for abort signals that the package `events` lacks. Streams and drivers use them.
import type { EventEmitter } from "node:events";

export function addAbortListener(signal: AbortSignal, listener: () => void): Disposable {
  if (signal.aborted) queueMicrotask(listener);
  else signal.addEventListener("abort", listener, { once: true });
  return { [Symbol.dispose]: () => signal.removeEventListener("abort", listener) };
}

/** An `EventTarget` has no limit here. */
export function setMaxListeners(count: number, ...targets: Partial<EventEmitter>[]): void {
  for (const target of targets) target.setMaxListeners?.(count);
}
