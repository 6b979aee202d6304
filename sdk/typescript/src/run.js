import { MethodError } from "./errors.js";
import { host } from "./host.js";
import { settle } from "./promise.js";
import { load, saving } from "./state.js";

/** Runs a method on the state of the current object, and stores what it has changed. */
export function run(Class, name, args) {
  const instance = new Class();
  // a function runs without an object
  const save = host("context").self() ? load(instance, host("fields")) : () => {};
  let result;
  try {
    result = saving(save, () => settle(instance[name](...args.map(withoutNull))));
  } catch (error) {
    if (error instanceof MethodError) throw error.payload;
    // if the method's error type is `string`, QuickJS returns the message, and the stack would be lost
    console.error(error);
    throw error;
  }
  save();
  return result;
}

/** QuickJS passes an absent `option` as null, but the generated types say undefined. */
function withoutNull(value) {
  if (value === null) return undefined;
  if (typeof value !== "object" || ArrayBuffer.isView(value)) return value;
  for (const [name, member] of Object.entries(value)) value[name] = withoutNull(member);
  return value;
}
