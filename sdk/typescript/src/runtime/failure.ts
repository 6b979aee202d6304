import { host } from "../host.js";
import { inspect } from "./console.js";
import { framesOfError, located, nameCallee, traceOf } from "./stack.js";

/** The host cuts a message after 1,000 characters, and the source line is at its end. */
const MESSAGE_MAX = 800;

/** Ends the turn because of an exception that nothing has caught. Does not return. */
export function fail(error: unknown, prefix = ""): never {
  nameCallee(error);
  const text =
    prefix +
    (error instanceof Error ? `${error.name}: ${error.message}` : `uncaught ${inspect(error)}`);
  const message = text.length > MESSAGE_MAX ? `${text.slice(0, MESSAGE_MAX)}...` : text;
  return host("context").abort("trap", located(message, framesOfError(error)), traceOf(error));
}

/** Calls a function that has no caller which could catch its exception. */
export function callOrFail(callback: (...args: unknown[]) => void, args: unknown[] = []): void {
  try {
    callback(...args);
  } catch (error) {
    fail(error);
  }
}
