/** Calls `run` with the arguments before the last one, which is a callback in the style of Node.js and gets the outcome later. */
export function callBack(run, args) {
  let outcome;
  try {
    outcome = [null, run(...args.slice(0, -1))];
  } catch (error) {
    outcome = [error];
  }
  queueMicrotask(() => args.at(-1)(...outcome));
}
