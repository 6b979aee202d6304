// Timers inside of one call. The host waits only for the earliest one, so they run in the order of
// their times.
import { wait } from "oprc-sdk:mode";

import { forbidInWorkflow, requireCall } from "../host.js";
import { callOrFail } from "../runtime/failure.js";

type Callback = (...args: unknown[]) => void;

/** The timers that are set, the earliest first. */
const queue: Timeout[] = [];
/** The wait for the first timer; undefined while `runTimers` does not run. */
let waiting: wit.Cancellable<void> | undefined;
let lastId = 0;

/**
 * A number for code that is written for the web, and an object for code that is written for
 * Node.js.
 */
class Timeout {
  id = ++lastId;
  readonly callback: Callback;
  readonly delay: number;
  readonly args: unknown[];
  readonly repeats: boolean;
  /** The time of `performance.now()` at which it runs next. */
  due = 0;

  constructor(callback: Callback, delay: number | undefined, args: unknown[], repeats: boolean) {
    requireCall("timers");
    forbidInWorkflow("a timer", "flow.sleep");
    if (typeof callback !== "function") {
      throw new TypeError("the callback of a timer must be a function");
    }
    this.callback = callback;
    this.delay = Math.max((delay ?? 0) | 0, 0);
    this.args = args;
    this.repeats = repeats;
    schedule(this);
  }

  /** Whether its callback is still to run. */
  get isPending() {
    return queue.includes(this);
  }

  refresh() {
    clearTimeout(this);
    schedule(this);
    return this;
  }

  // no timer keeps a call running
  ref() {
    return this;
  }

  unref() {
    return this;
  }

  [Symbol.toPrimitive]() {
    return this.id;
  }
}

function schedule(timer: Timeout): void {
  timer.due = performance.now() + timer.delay;
  queue.splice(queue.findLastIndex(({ due }) => due <= timer.due) + 1, 0, timer);
  if (!waiting) runTimers(wait(timer.delay));
  else if (queue[0] === timer) waiting.cancel();
}

async function runTimers(first: wit.Cancellable<void>): Promise<void> {
  for (waiting = first; waiting; waiting = queue[0] && wait(queue[0].due - performance.now())) {
    const timer = queue[0];
    const hasElapsed = await waiting.then(
      () => true,
      () => false,
    );
    if (!hasElapsed || queue[0] !== timer) continue;
    queue.shift();
    if (timer.repeats) schedule(timer);
    callOrFail(timer.callback, timer.args);
  }
}

export const setTimeout = (callback: Callback, delay?: number, ...args: unknown[]) =>
  new Timeout(callback, delay, args, false);
export const setInterval = (callback: Callback, delay?: number, ...args: unknown[]) =>
  new Timeout(callback, delay, args, true);
export const setImmediate = (callback: Callback, ...args: unknown[]) =>
  new Timeout(callback, 0, args, false);

export function clearTimeout(timer?: Timeout | number): void {
  const wanted = Number(timer);
  const index = queue.findIndex(({ id }) => id === wanted);
  if (index >= 0) queue.splice(index, 1);
}

export { clearTimeout as clearImmediate, clearTimeout as clearInterval };
