import * as timers from "../web/timers.js";

export function setTimeout(delay, value, { signal } = {}) {
  return new Promise((resolve, reject) => {
    const timer = timers.setTimeout(resolve, delay, value);
    const abort = () => {
      timers.clearTimeout(timer);
      reject(Object.assign(new Error("The operation was aborted", { cause: signal.reason }), { name: "AbortError", code: "ABORT_ERR" }));
    };
    if (signal?.aborted) abort();
    else signal?.addEventListener("abort", abort);
  });
}

export const setImmediate = (value, options) => setTimeout(0, value, options);
