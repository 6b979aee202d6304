// The module `oprc-sdk:mode` of a component whose code uses promises.
//
// The engine reports neither unhandled rejections nor the callers of an `async` function. So
// `bin/instrument.ts` passes the promises of the project's own code to `watch` and `awaited`.
import { waitFor } from "wasi:clocks/monotonic-clock@0.3.0";

import { phase } from "../host.js";
import { isHandled, noteDiscarded, noteSubscription, observe } from "../workflow/promises.js";
import { callOrFail, fail } from "./failure.js";
import { awaitedAt, located, nameCallee, type Frame } from "./stack.js";

type Place = [file: string, line: number, name: string];

/** A watched promise has an `error` after its rejection. */
interface Watched {
  frame: Frame;
  error?: unknown;
}

/** The watched promises that are not fulfilled. */
const watched = new Map<Promise<unknown>, Watched>();
/** Called when a watched promise is rejected. */
let onRejection: (() => void) | undefined;
/** A promise for each request that has no response yet. */
export const requests = new Set<Promise<unknown>>();

// Both `await` and `then` read the constructor of a promise (ECMA-262, PromiseResolve and
// SpeciesConstructor).
const NativePromise = Promise;
Object.defineProperty(Promise.prototype, "constructor", {
  get() {
    noteSubscription(this);
    return NativePromise;
  },
  set(value) {
    Object.defineProperty(this, "constructor", { value, writable: true, configurable: true });
  },
});

const queueJob = queueMicrotask;
globalThis.queueMicrotask = (callback) => queueJob(() => callOrFail(callback));

/**
 * Returns a promise that is fulfilled after this time, and after all jobs that are ready. It is
 * rejected by its method `cancel`.
 */
export function wait(ms: number): wit.Cancellable<void> {
  // a wait that the host ends at once has no `cancel`, and would overtake jobs
  for (let ns = BigInt(Math.ceil(Math.max(ms, 0) * 1e6)); ; ns += 100_000n) {
    const waiting = waitFor(ns);
    if (waiting.cancel) return waiting as wit.Cancellable<void>;
  }
}

/**
 * Calls `proceed` each time that all jobs have run, until it returns false. It sends itself a byte
 * through a stream, because the engine ends a read only when it has no job. `wait(0)` would take a
 * millisecond or two each time.
 */
export async function whenIdle(proceed: () => boolean): Promise<void> {
  const { readable, writable } = globalThis.wit.Stream(globalThis.wit.Stream.U8);
  const byte = new Uint8Array(1);
  do {
    const reading = readable.read(1);
    writable.write(byte);
    await reading;
  } while (proceed());
  writable.drop();
  readable.drop();
}

/** Returns `value`. If it is a promise that is rejected and never handled, the method fails. */
export function watch(value: unknown, file: string, line: number, name: string): unknown {
  if (
    !(value instanceof NativePromise) ||
    Object.getPrototypeOf(value) !== NativePromise.prototype ||
    isHandled(value)
  ) {
    return value;
  }
  const entry: Watched = { frame: { file, line, name, isOwn: true } };
  watched.set(value, entry);
  observe(
    value,
    () => watched.delete(value),
    (error) => {
      entry.error = error;
      onRejection?.();
    },
  );
  return value;
}

/** Watches the results of an `async` function whose caller may ignore them, as `forEach` does. */
export const watchCalls = (callback: (...args: unknown[]) => unknown, ...place: Place) =>
  new Proxy(callback, { apply: (...call) => watch(Reflect.apply(...call), ...place) });

/** Like `watch`, for a value that the code does not keep. It can be the result of a `map`. */
export function discard(value: unknown, file: string, line: number, name: string): unknown {
  if (typeof value !== "object") return value;
  if (!phase.isWorkflow) return watch(value, file, line, name);
  for (const item of Array.isArray(value) ? value : [value]) {
    if (!(item instanceof NativePromise)) continue;
    noteDiscarded(item);
    watch(item, file, line, name);
  }
  return value;
}

/** Passes the results of the callback of a `forEach` to `discard`. */
export function discardResults(callback: unknown, ...place: Place): unknown {
  if (!phase.isWorkflow || typeof callback !== "function") return callback;
  return new Proxy(callback, { apply: (...call) => discard(Reflect.apply(...call), ...place) });
}

/** Returns `value`. If it is a promise that is rejected, the error gets this frame. */
export function awaited(value: unknown, file: string, line: number, name: string): unknown {
  const note = (error: unknown) => addFrame(error, { file, line, name, isOwn: true });
  if (!(value instanceof NativePromise)) return value;
  // the `then` of a subclass can start work, so it is called only once
  const promise = NativePromise.resolve(value);
  observe(promise, undefined, note);
  return promise;
}

function addFrame(error: unknown, frame: Frame): void {
  nameCallee(error);
  const key: object = Object(error);
  if (key === error) awaitedAt.set(key, [...(awaitedAt.get(key) ?? []), frame]);
}

const unhandled = () =>
  [...watched].filter(([promise]) => !isHandled(promise)).map(([, entry]) => entry);

function failWith({ error, frame }: Watched): never {
  addFrame(error, frame);
  return fail(error, "unhandled rejection: ");
}

/** Ends the watching at the end of a workflow. Fails if a rejection has not been handled. */
export function failIfUnhandled(isIgnored: (error: unknown) => boolean): void {
  const rejected = unhandled().find((entry) => "error" in entry && !isIgnored(entry.error));
  if (rejected) failWith(rejected);
  watched.clear();
}

/**
 * From now on, fails as soon as all jobs have run and a rejection has no handler, as Node.js does.
 */
export function failOnRejections(): void {
  const rejected = () => unhandled().find((entry) => "error" in entry);
  onRejection = async () => {
    if (!rejected()) return;
    await wait(0);
    const entry = rejected();
    if (entry) failWith(entry);
  };
  onRejection();
}

/**
 * Lets the work that the method has not awaited go on, until it ends or waits for something other
 * than a response.
 */
async function finishUnhandled(): Promise<void> {
  await wait(0);
  while (requests.size > 0 && unhandled().some((entry) => !("error" in entry))) {
    await NativePromise.race(requests);
    await wait(0);
  }
  for (const entry of unhandled()) {
    if ("error" in entry) failWith(entry);
    console.warn(
      located("the method has returned, so work that it did not await is cancelled", [entry.frame]),
    );
  }
}

/** Calls `method`, and then returns what `onResult` or `onError` makes of its outcome. */
export async function complete<T>(
  method: () => unknown,
  onResult: (result: unknown) => T,
  onError: (error: unknown) => T,
): Promise<T> {
  let result;
  try {
    result = await method();
    if (watched.size > 0 && unhandled().length > 0) await finishUnhandled();
  } catch (error) {
    return onError(error);
  }
  return onResult(result);
}

/**
 * QuickJS records the line of a call, but not that of the read of a property. So the build passes
 * `this` through this function, and a read outside a step is reported with its own line.
 */
export const markLine = <T>(value: T): T => value;
