type Outcome = [error: unknown, result?: unknown];

/**
 * Calls `run` with the arguments before the last one, which is a callback in the style of Node.js
 * and gets the outcome later.
 */
export function callBack<Args extends unknown[]>(
  run: (...args: Args) => unknown,
  args: unknown[],
): void {
  let outcome: Outcome;
  try {
    outcome = [null, run(...(args.slice(0, -1) as Args))];
  } catch (error) {
    outcome = [error];
  }
  const callback = args.at(-1) as (...outcome: Outcome) => void;
  queueMicrotask(() => callback(...outcome));
}
