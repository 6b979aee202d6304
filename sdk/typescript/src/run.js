import { MethodError, named, shown, ValueError } from "./errors.js";
import { host } from "./host.js";
import { settle } from "./promise.js";
import { ObjectState, runningOn } from "./state.js";
import { argumentsFromEngine, parseSignature, toEngine } from "./wit.js";

/** Runs a method on the state of the current object, and stores what it has changed. */
export function run(model, name, args, signature = parseSignature(host("context").signature())) {
  const { ok, err, canFail } = signature;
  const checked = (what, type, value) => type && named(`the ${what} of ${name}`, () => toEngine(type, value));
  const outcome = reportingFaults(() => {
    // a function runs without an object
    const state = host("context").self() ? new ObjectState(model, host("fields")) : undefined;
    const instance = state?.instance ?? new model.Class();
    const values = argumentsFromEngine(signature, args);
    try {
      const result = checked("result", ok, runningOn(state, () => settle(instance[name](...values))));
      state?.save();
      return { result };
    } catch (error) {
      if (!(error instanceof MethodError)) throw error;
      if (!canFail) throw new ValueError(`${name} threw the error ${shown(error.message)}, but it has no \`result\` type in WIT`);
      return { error: checked("error", err, error.payload) };
    }
  });
  if ("error" in outcome) throw outcome.error;
  return outcome.result;
}

/** The export `oprc:odgm/stored-state.upgrade`. */
export function upgrade(model, from) {
  try {
    model.upgrade(from, host("fields"));
  } catch (error) {
    console.error(error);
    host("context").abort(`the upgrade from the state version ${from}: ${error?.message ?? error}`);
  }
}

function reportingFaults(work) {
  try {
    return work();
  } catch (error) {
    // if the method's error type is `string`, QuickJS returns the message, and the stack would be lost
    console.error(error);
    if (error instanceof ValueError) host("context").abort(error.message);
    throw error;
  }
}
