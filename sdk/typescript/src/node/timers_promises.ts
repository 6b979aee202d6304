import * as timers from "../web/timers.js";
import { abortError } from "./abort_error.js";

interface TimerOptions {
  signal?: AbortSignal;
}

export function setTimeout(
  delay?: number,
  value?: unknown,
  { signal }: TimerOptions = {},
): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const timer = timers.setTimeout(resolve, delay, value);
    const abort = () => {
      timers.clearTimeout(timer);
      reject(abortError(signal!));
    };
    if (signal?.aborted) abort();
    else signal?.addEventListener("abort", abort);
  });
}

export const setImmediate = (value?: unknown, options?: TimerOptions) =>
  setTimeout(0, value, options);
