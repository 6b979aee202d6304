// The module `oprc-sdk:mode` of a component whose code mentions no promises. Its exports are not
// `async`, and QuickJS runs no jobs in them.
import { phase } from "../host.js";
import { missing } from "./missing.js";

export const wait = missing("a promise in code without the words `async` and `Promise`");
export const whenIdle = wait;
export const failIfUnhandled = wait;
// not in the unit tests of the SDK
if (phase.isBuild) Promise.prototype.then = globalThis.queueMicrotask = wait;

/** Calls `method`, and then returns what `onResult` or `onError` makes of its outcome. */
export function complete<T>(
  method: () => unknown,
  onResult: (result: unknown) => T,
  onError: (error: unknown) => T,
): T {
  let result;
  try {
    result = method();
    if (result instanceof Promise) wait();
  } catch (error) {
    return onError(error);
  }
  return onResult(result);
}
