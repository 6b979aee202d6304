import { watchedFields } from "./access.js";
import { propagateCalleeError } from "./calls.js";
import type { MethodMarks } from "./declaration.js";
import { MethodError, named, shown, ValueError } from "./errors.js";
import { host, phase } from "./host.js";
import { ObjectState, setRunning, type GuestClass, type StateModel } from "./state.js";
import {
  argumentsFromEngine,
  parseSignature,
  toEngine,
  type Signature,
  type WitType,
} from "./wit.js";

/**
 * A class or an instance. The build has checked that it has the methods that the component exports.
 */
type Receiver = Record<string, (...args: unknown[]) => unknown>;

/**
 * Runs a method on the state of the current object, and stores what it has changed. Returns a
 * promise if the exports are `async`.
 */
export function run(
  model: StateModel,
  name: string,
  args: unknown[],
  signature: Signature = parseSignature(host("context").signature()),
  { task, workflow, public: kind = "method" }: MethodMarks = {},
): unknown {
  const { ok, err, canFail } = signature;
  const checked = (what: string, type: WitType | undefined, value: unknown) =>
    type && named(`the ${what} of ${name}`, () => toEngine(type, value));
  let state: ObjectState | undefined;
  const method = () => {
    phase.isWorkflow = Boolean(workflow);
    if (task || kind !== "method") {
      return (model.Class as GuestClass & Receiver)[name](...checkedArguments(signature, args));
    }
    const fields = workflow ? watchedFields(host("fields")) : host("fields");
    // a function runs without an object
    state = host("context").self() ? new ObjectState(model, fields) : undefined;
    const instance = (state?.instance ?? model.withoutObject()) as Receiver;
    setRunning(state);
    const values = checkedArguments(signature, args);
    return workflow
      ? host("replay").runWorkflow(name, (flow) => instance[name](flow, ...values))
      : instance[name](...values);
  };
  const onResult = ending((value) => {
    const result = checked("result", ok, value);
    state?.finish();
    return result;
  });
  const payloadOf = ending((error) => {
    propagateCalleeError(error);
    if (!(error instanceof MethodError)) throw error;
    if (!canFail) {
      throw new ValueError(
        `${name} threw the error ${shown(error.message)}, but it has no \`result\` type in WIT`,
      );
    }
    return checked("error", err, error.payload);
  });
  return host("runtime").complete(method, onResult, (error) => {
    throw payloadOf(error);
  });
}

/** A wrong argument is the caller's mistake, and no exception of the method. */
function checkedArguments(signature: Signature, args: unknown[]): unknown[] {
  try {
    return argumentsFromEngine(signature, args);
  } catch (error) {
    if (error instanceof ValueError) host("context").reject(error.message.toWellFormed());
    throw error;
  }
}

/**
 * Wraps the last step of a call. QuickJS would take its exception for the `err` of the method, so
 * that ends the turn instead.
 */
const ending = (step: (value: unknown) => unknown) => (value: unknown) => {
  setRunning(undefined);
  try {
    return step(value);
  } catch (error) {
    return host("runtime").fail(error);
  }
};

/** The export `oprc:odgm/stored-state.upgrade`. */
export function upgrade(model: StateModel, from: number): void {
  try {
    model.upgrade(from, host("fields"));
  } catch (error) {
    host("runtime").fail(error, `the upgrade from the state version ${from}: `);
  }
}
