// Timers inside of one call. The host waits only for the earliest one, so they run in the order of their times.
import { wait } from "oprc-sdk:mode";

import { forbidInWorkflow, requireCall } from "../host.js";
import { callOrFail } from "../runtime/failure.js";

/** The timers that are set, the earliest first. */
const queue = [];
/** The wait for the first timer; undefined while `runTimers` does not run. */
let waiting;
let lastId = 0;

/** A number for code that is written for the web, and an object for code that is written for Node.js. */
class Timeout {
  id = ++lastId;

  constructor(callback, delay, args, repeats) {
    requireCall("timers");
    forbidInWorkflow("a timer", "flow.sleep");
    if (typeof callback !== "function") throw new TypeError("the callback of a timer must be a function");
    Object.assign(this, { callback, delay: Math.max(delay | 0, 0), args, repeats });
    schedule(this);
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

function schedule(timer) {
  timer.due = performance.now() + timer.delay;
  queue.splice(queue.findLastIndex(({ due }) => due <= timer.due) + 1, 0, timer);
  if (!waiting) runTimers(wait(timer.delay));
  else if (queue[0] === timer) waiting.cancel();
}

async function runTimers(first) {
  for (waiting = first; waiting; waiting = queue[0] && wait(queue[0].due - performance.now())) {
    const timer = queue[0];
    const hasElapsed = await waiting.then(() => true, () => false);
    if (!hasElapsed || queue[0] !== timer) continue;
    queue.shift();
    if (timer.repeats) schedule(timer);
    callOrFail(timer.callback, timer.args);
  }
}

export const setTimeout = (callback, delay, ...args) => new Timeout(callback, delay, args, false);
export const setInterval = (callback, delay, ...args) => new Timeout(callback, delay, args, true);
export const setImmediate = (callback, ...args) => new Timeout(callback, 0, args, false);

export function clearTimeout(timer) {
  const wanted = Number(timer);
  const index = queue.findIndex(({ id }) => id === wanted);
  if (index >= 0) queue.splice(index, 1);
}

export { clearTimeout as clearImmediate, clearTimeout as clearInterval };
