import { watchedFields } from "./access.js";
import { propagateCalleeError } from "./calls.js";
import type { MethodMarks } from "./declaration.js";
import { MethodError, named, ValueError } from "./errors.js";
import { host, phase } from "./host.js";
import type { PassedMethod, PassedType } from "./passed.js";
import { setRunning, type ObjectState, type StateModel } from "./state.js";

/**
 * A class or an instance. The build has checked that it has the methods that the component exports.
 */
type Receiver = Record<string, (...args: unknown[]) => unknown>;

/** Unlike a spread, it needs no iterator. */
const { apply } = Reflect;

/**
 * Returns the export of a method. It runs the method on the state of the current object, and stores
 * what has changed. It returns a promise if the exports are `async`.
 *
 * All that the calls have in common is created here, so that it is a part of the snapshot.
 */
export function exportOf(
  model: StateModel,
  name: string,
  types: PassedMethod,
  { task, workflow = false, isFunction = false }: MethodMarks,
): (...args: unknown[]) => unknown {
  const { self } = host("context");
  const { complete } = host("runtime");
  const fields = workflow ? watchedFields(host("fields")) : host("fields");
  const isStatic = task || isFunction;
  const areArgumentsPlain = types.params.every(
    ({ type, isOptional }) => type.isValidAsIs && !isOptional,
  );
  const isPlainResult = types.result?.isValidAsIs;
  const checked = (what: string, type: PassedType | undefined, value: unknown) =>
    type && named(`the ${what} of ${name}`, () => type.toCarrier(value));

  // Those of the running call. An instance runs one at a time.
  let args: unknown[];
  let state: ObjectState | undefined;

  const method = () => {
    phase.isWorkflow = workflow;
    // a function runs without an object
    state = !isStatic && self() ? model.begin(fields) : undefined;
    const receiver = (
      isStatic ? model.Class : (state?.instance ?? model.withoutObject())
    ) as Receiver;
    setRunning(state);
    const values = areArgumentsPlain ? args : checkedArguments(name, types, args);
    return workflow
      ? host("replay").runWorkflow(name, (flow) => receiver[name](flow, ...values))
      : apply(receiver[name], receiver, values);
  };
  const onResult = ending((value) => {
    const result = isPlainResult?.(value) ? value : checked("result", types.result, value);
    state?.finish();
    return result;
  });
  const payloadOf = ending((error) => {
    propagateCalleeError(error);
    if (!(error instanceof MethodError)) throw error;
    return checked("error", types.error, error.payload);
  });
  const onError = (error: unknown) => {
    throw payloadOf(error);
  };

  return (...given) => {
    args = given;
    return complete(method, onResult, onError);
  };
}

/** A wrong argument is the caller's mistake, and no exception of the method. */
function checkedArguments(name: string, types: PassedMethod, args: unknown[]): unknown[] {
  try {
    return types.argumentsFromCarriers(name, args);
  } catch (error) {
    if (!(error instanceof ValueError)) throw error;
    return host("context").abort("invalid-argument", error.message, "");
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
