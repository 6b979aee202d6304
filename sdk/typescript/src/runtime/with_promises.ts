// The module `oprc-sdk:mode` of a component whose code uses promises.
//
// The engine reports neither unhandled rejections nor the callers of an `async` function. So
// `bin/instrument.ts` passes the promises of the project's own code to `watch` and `awaited`.
import { waitFor } from "wasi:clocks/monotonic-clock@0.3.0";

import { host, phase } from "../host.js";
import { isHandled, noteDiscarded, noteSubscription, observe } from "../workflow/promises.js";
import { callOrFail, fail } from "./failure.js";
import { awaitedAt, located, nameCallee, type Frame } from "./stack.js";

type Place = [file: string, line: number, name: string];

/** A watched promise has an `error` after its rejection. */
interface Watched {
  frame: Frame;
  error?: unknown;
  /** Whether the end of the call cancels its work with a warning, instead of failing. */
  isOptional?: boolean;
}

/** The watched promises that are not fulfilled. */
const watched = new Map<Promise<unknown>, Watched>();
/** The timers whose callbacks are work of the method, with the places that have set them. */
const timers = new Map<{ isPending?: boolean }, Frame>();
/** True in an HTTP handler, whose response has been sent when its unfinished work is cancelled. */
let mayCancelWork = false;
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

/** Returns `value`. If it is a promise that is neither handled nor fulfilled, the method fails. */
export function watch(value: unknown, file: string, line: number, name: string): unknown {
  if (
    !(value instanceof NativePromise) ||
    Object.getPrototypeOf(value) !== NativePromise.prototype ||
    isHandled(value)
  ) {
    return value;
  }
  const frame = { file, line, name, isOwn: true };
  const known = watched.get(value);
  // The caller that drops a promise is a better place to report than the function that returns it.
  if (known) {
    known.frame = frame;
    return value;
  }
  const entry: Watched = { frame };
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

/**
 * Like `watch`, for the bytes that a socket sends. They need not arrive, because drivers also write
 * by themselves, for example to keep a connection alive.
 */
export function watchSending(sent: Promise<unknown>, { file, line, name }: Frame): void {
  watch(sent, file, line, name);
  const entry = watched.get(sent);
  if (entry) entry.isOptional = true;
}

/** Watches the results of an `async` function, because any caller may ignore them. */
export function watchCalls(callback: (...args: unknown[]) => unknown, ...place: Place): unknown {
  if (typeof callback !== "function") return callback;
  // As an argument, a function does not get the name of its variable.
  if (!callback.name) Reflect.defineProperty(callback, "name", { value: place[2] });
  return new Proxy(callback, {
    // What the top level of a module starts is no work of a method.
    apply: (...call) =>
      phase.isBuild ? Reflect.apply(...call) : watch(Reflect.apply(...call), ...place),
  });
}

/** Returns `timer`. If it is still pending when the method returns, the method fails. */
export function watchTimer(timer: object, file: string, line: number, name: string): unknown {
  timers.set(Object(timer), { file, line, name, isOwn: true });
  return timer;
}

/** Like `watch`, for a value that the code does not keep. It can be the result of a `map`. */
export function discard(value: unknown, file: string, line: number, name: string): unknown {
  if (typeof value !== "object") return value;
  if (!Array.isArray(value) && !(value instanceof NativePromise)) return value;
  for (const item of Array.isArray(value) ? value : [value]) {
    if (!(item instanceof NativePromise)) continue;
    if (phase.isWorkflow) noteDiscarded(item);
    watch(item, file, line, name);
  }
  return value;
}

/** Like `discard`, for a call such as `client.end()`, which need not finish. */
export function discardClosing(value: unknown, file: string, line: number, name: string): unknown {
  if (typeof value !== "object") return value;
  const isOfAsyncFunction = watched.has(value as Promise<unknown>);
  const entry = watched.get(discard(value, file, line, name) as Promise<unknown>);
  if (entry && !isOfAsyncFunction) entry.isOptional = true;
  return value;
}

/** Passes the results of the callback of a `forEach` to `discard`. */
export function discardResults(callback: unknown, ...place: Place): unknown {
  if (typeof callback !== "function") return callback;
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

/** From now on, work that is unfinished at the end of the call is cancelled with a warning. */
export function allowUnfinishedWork(): void {
  mayCancelWork = true;
}

function reportUnfinished({ frame, isOptional }: Watched, problem: string, remedy: string): void {
  // A workflow has rules of its own, and cancels the losers of its races.
  if (isOptional || mayCancelWork || phase.isWorkflow) {
    console.warn(located(`${problem}, so that is cancelled`, [frame]));
    return;
  }
  host("context").abort("misuse", located(`${problem}; ${remedy}`, [frame]), "");
}

function reportPendingTimers(): void {
  for (const [timer, frame] of timers) {
    if (!timer.isPending) continue;
    reportUnfinished(
      { frame },
      "the method has returned before the callback of a setTimeout or setInterval",
      "await the delay, clear it, or use timer() of oprc-sdk, which outlives the call",
    );
  }
}

/**
 * Lets the work that the method has not awaited go on, until it ends or waits for something other
 * than a response. Fails if that work is rejected or unfinished then.
 */
async function finishUnhandled(): Promise<void> {
  await wait(0);
  while (requests.size > 0 && unhandled().some((entry) => !("error" in entry))) {
    await NativePromise.race(requests);
    await wait(0);
  }
  const rejected = unhandled().find((entry) => "error" in entry);
  if (rejected) failWith(rejected);
  for (const entry of unhandled()) {
    reportUnfinished(
      entry,
      "the method has returned before work that it did not await",
      "await the promise, or start a task, which outlives the call",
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
    if (timers.size > 0) reportPendingTimers();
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
