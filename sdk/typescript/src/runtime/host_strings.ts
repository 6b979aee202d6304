// Keeps lone surrogates away from the bindings of the engine, which panic on them: a string of WIT
// is UTF-8. `bin/host_modules.ts` puts each imported function that can take a string behind these
// wrappers.
import { shown } from "../errors.js";
import { isPlainObject, type Members } from "../json.js";

type HostFunction = (...args: unknown[]) => unknown;

const { apply } = Reflect;

/** Throws if a value has a string with a lone surrogate, at any depth. */
function check(value: unknown, name: string): void {
  if (typeof value === "string") {
    if (value.isWellFormed()) return;
    throw new TypeError(
      `cannot pass ${shown(value)} to ${name}: the string has a lone surrogate, such as half of ` +
        "an emoji; cut strings between characters, or use toWellFormed()",
    );
  }
  const parts = isPlainObject(value) ? Object.values(value) : value;
  if (!Array.isArray(parts)) return;
  for (let index = 0; index < parts.length; index++) check(parts[index], name);
}

/** Returns a function that throws a `TypeError` for a lone surrogate in its arguments. */
export const checking = (call: HostFunction, name: string): HostFunction =>
  function (this: unknown, ...args) {
    for (let index = 0; index < args.length; index++) {
      const value = args[index];
      // The usual arguments need no further call.
      if (typeof value === "string" ? !value.isWellFormed() : typeof value === "object") {
        check(value, name);
      }
    }
    return apply(call, this, args);
  };

/** Like {@link checking}, but a lone surrogate in an argument that is a string becomes U+FFFD. */
export function replacing(call: HostFunction, name: string): HostFunction {
  const checked = checking(call, name);
  return (...args) =>
    checked(...args.map((it) => (typeof it === "string" ? it.toWellFormed() : it)));
}

/** Applies {@link checking} to these static functions and methods of a resource. */
export function checkingMembers(Resource: Members, name: string, members: string[]): Members {
  for (const member of members) {
    const owner = Object.hasOwn(Resource, member) ? Resource : (Resource.prototype as Members);
    const value = checking(owner[member] as HostFunction, `${name}.${member}`);
    Object.defineProperty(owner, member, { value });
  }
  return Resource;
}
