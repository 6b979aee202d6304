// Whether the running code undoes something, so that a cancellation must not stop its steps.
//
// This is a value of the asynchronous context, for which QuickJS has no hooks. bin/instrument.ts
// marks the `catch` and `finally` blocks of the project, and promises.ts carries the value across
// each `await` and `then`.

/** A `handler` of a failure shields its calls and tasks, and a `compensation` all its steps. */
export type Protection = "none" | "handler" | "compensation";

let current: Protection = "none";

export const protection = (): Protection => current;

/** Returns `value`, so that the build can put the call around an expression. */
export function setProtection<T>(next: Protection, value?: T): T | undefined {
  current = next;
  return value;
}

/** A handler begins, or continues after an `await`. Returns `value`. */
export const enterHandler = <T>(value?: T): T | undefined =>
  setProtection(inHandler(current), value);

/** The protection of a handler in code that has the protection `outer`. */
export const inHandler = (outer: Protection): Protection => (outer === "none" ? "handler" : outer);

export function withProtection<T>(inner: Protection, body: () => T): T {
  const outer = current;
  current = inner;
  try {
    return body();
  } finally {
    current = outer;
  }
}
