// The functions for abort signals that the package `events` lacks. Streams and drivers use them.
import type { EventEmitter } from "node:events";

import { abortError } from "./abort_error.js";

type Listener = (...args: unknown[]) => void;

/** That of the package ignores `signal`. */
export function once(
  source: EventEmitter | EventTarget,
  name: string,
  { signal }: { signal?: AbortSignal } = {},
): Promise<unknown[]> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted) throw abortError(signal);

    const removals: (() => void)[] = [];
    const settleOn = (target: typeof source, event: string, settle: Listener) => {
      const remove = listen(target, event, (...args) => {
        for (const removal of removals) removal();
        settle(...args);
      });
      removals.push(remove);
    };
    settleOn(source, name, (...args) => resolve(args));
    if ("on" in source && name !== "error") settleOn(source, "error", reject);
    if (signal) settleOn(signal, "abort", () => reject(abortError(signal)));
  });
}

/** Returns a function that removes the listener. */
function listen(source: EventEmitter | EventTarget, name: string, listener: Listener): () => void {
  if ("on" in source) {
    source.on(name, listener);
    return () => source.removeListener(name, listener);
  }
  source.addEventListener(name, listener);
  return () => source.removeEventListener(name, listener);
}

export function addAbortListener(signal: AbortSignal, listener: () => void): Disposable {
  if (signal.aborted) queueMicrotask(listener);
  else signal.addEventListener("abort", listener, { once: true });
  return { [Symbol.dispose]: () => signal.removeEventListener("abort", listener) };
}

/** An `EventTarget` has no limit here. */
export function setMaxListeners(count: number, ...targets: Partial<EventEmitter>[]): void {
  for (const target of targets) target.setMaxListeners?.(count);
}
