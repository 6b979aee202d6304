// One turn of a workflow. The host records the steps and decides how they end (`workflows` in
// wit/odgm.wit); this folder makes promises of them.
//
// Each turn runs the method from its beginning. Whenever no job of a promise is ready, the SDK asks
// the host for one step that has ended, and settles its promise. So concurrent branches interleave
// in the same way in each turn. If no step can end, the host ends the turn.
import { watchAccess, withAccess } from "../access.js";
import {
  callOf,
  dueOf,
  methodsOf,
  milliseconds,
  objectRef,
  taskCaller,
  type Call,
} from "../calls.js";
import { MethodError, StepError } from "../errors.js";
import { host } from "../host.js";
import { toBytes, toText } from "../json.js";
import type { Flow, Step, StepOptions, Steps } from "../method_types.js";
import { finishChanges, rememberInitialValues, unloadState } from "../state.js";
import { isThenable } from "../values.js";
import { observe, trackPromises } from "./promises.js";
import {
  decodeStep,
  decodeValue,
  encodeStepError,
  encodeStepValue,
  readRecorded,
  type StepType,
} from "../step_values.js";
import { Waits, type WaitKind } from "./waits.js";

const U32_MAX = 2 ** 32 - 1;

/**
 * Runs one turn of the workflow `name`. `method` gets the flow. The promise is settled only in the
 * last turn.
 */
export async function runWorkflow(name: string, method: (flow: Flow) => unknown): Promise<unknown> {
  const waits = new Waits();
  rememberInitialValues();
  host("workflows").enter();
  // Its first reading sets the origin of this clock, which must not happen in a step.
  performance.now();
  watchAccess();
  trackPromises(waits.noteFailure);

  let hasEnded = false;
  const result = new Promise((resolve) => resolve(method(new TurnFlow(name, waits))));
  observe(result, () => (hasEnded = true));
  await host("runtime").whenIdle(() => {
    if (hasEnded) return false;
    // The host must see a change outside a step, to reject it.
    finishChanges();
    waits.settleNext();
    return true;
  });

  try {
    const value = await result;
    close(waits);
    return value;
  } catch (thrown) {
    const error = withoutAggregate(thrown);
    // Both commit, unlike the error of an ordinary method.
    if (error instanceof StepError || error instanceof MethodError) finishChanges();
    if (error instanceof StepError) host("workflows").propagate(error.step);
    throw error;
  }
}

/** A `Promise.any` whose steps have all failed counts as the first of them, and not as a bug. */
function withoutAggregate(error: unknown): unknown {
  const errors: unknown[] = error instanceof AggregateError ? error.errors : [];
  const isAnswer = (it: unknown) => it instanceof StepError || it instanceof MethodError;
  return errors.length > 0 && errors.every(isAnswer) ? errors[0] : error;
}

/** Makes sure that no failure and no step is lost at a return or continue-as-new. */
function close(waits: Waits): void {
  // A cancellation fails all branches at once, and the code needs to handle only one of them.
  host("runtime").failIfUnhandled(
    (error) => error instanceof StepError && error.code === "cancelled",
  );
  waits.close();
}

/** The flow that a workflow gets for one turn. */
class TurnFlow implements Flow {
  #method: string;
  #waits: Waits;
  /** A replay can come to the same task thousands of times. */
  #tasks = new Map<unknown, (args: unknown[]) => Call>();

  constructor(method: string, waits: Waits) {
    this.#method = method;
    this.#waits = waits;
  }

  get id(): string {
    return host("workflows").id();
  }

  step<T>(name: string, body: () => unknown, type?: StepType): T {
    let text: string;
    try {
      finishChanges();
      const recorded = host("workflows").beginStep(name);
      text = recorded ? toText(recorded) : withAccess(() => runStep(body, type), unloadState);
    } catch (error) {
      // The workflow must not catch it: the exception is not recorded, so a later turn would take
      // another path.
      return host("runtime").fail(error, `the step ${name}: `);
    }

    // The first turn gets the recorded value too, which shares no object with the state.
    const outcome = readRecorded(name, () => decodeStep(text, type));
    if (!(outcome instanceof MethodError)) return outcome as T;
    host("workflows").noteFailure();
    this.#waits.noteFailure();
    throw outcome;
  }

  call<T>(step: string | StepOptions, className: string, id: string): Steps<T> {
    const options = optionsOf(step);
    const stub = methodsOf<Steps<T>>(className, (call) => {
      host("workflows").call(options.name, objectRef(className, id), call.method, call.payload);
      return this.#reply(options, "call", call);
    });
    const then = () => {
      throw new TypeError(
        `the step ${options.name} calls no method: write flow.call(...).method(arguments)`,
      );
    };
    return Object.create(stub, { then: { value: then } });
  }

  task<A extends unknown[], R>(
    step: string | StepOptions,
    method: (...args: A) => R,
    ...args: A
  ): Step<Awaited<R>> {
    const options = optionsOf(step);
    if (!this.#tasks.has(method)) this.#tasks.set(method, taskCaller(method));
    const call = this.#tasks.get(method)!(args);
    host("workflows").runTask(options.name, call.method, call.payload);
    return this.#reply(options, "task", call);
  }

  sleep(name: string, until: number | Date): Step<void> {
    host("workflows").sleep(
      name,
      dueOf(until instanceof Date ? { at: until } : { delay: Number(until) }),
    );
    return this.#waits.add(name, "sleep", { result: decodeValue });
  }

  signal<T>(
    name: string,
    { timeout, step = name }: { timeout?: number; step?: string } = {},
    type?: StepType,
  ): Step<T> {
    host("workflows").awaitSignal(step, name, optionalMilliseconds(timeout));
    return this.#waits.addSignal(step, name, { result: (text) => decodeValue(text, type) });
  }

  race<S extends Step<unknown>[]>(...steps: S) {
    if (steps.length === 0 || steps.some((it) => it?.step === undefined)) {
      throw new TypeError(
        "each argument of flow.race must be a result of flow.call, flow.task, flow.sleep or flow.signal",
      );
    }
    const winner = async () => {
      // Several may have ended before the race began.
      const first = this.#waits.earliest<S[number]>(steps);
      return { step: first.step, value: await first };
    };
    return Promise.race(steps).then(winner, winner);
  }

  compensate<T>(body: () => T): T {
    const end = () => host("workflows").endCompensation();
    host("workflows").beginCompensation();
    let result: T | undefined;
    try {
      return (result = body());
    } finally {
      if (result instanceof Promise) observe(result, end);
      else end();
    }
  }

  patched(name: string): boolean {
    return host("workflows").patched(name);
  }

  removed(name: string): void {
    host("workflows").removed(name);
  }

  renamed(oldName: string, newName: string): void {
    host("workflows").renamed(oldName, newName);
  }

  continueAsNew(...args: unknown[]): never {
    try {
      const { payload } = callOf(host("context").self()!.class, this.#method, args);
      close(this.#waits);
      finishChanges();
      return host("workflows").continueAsNew(payload);
    } catch (error) {
      return host("runtime").fail(error, "flow.continueAsNew: ");
    }
  }

  /** The promise of a call or task that has begun. */
  #reply<T>(options: StepOptions, kind: WaitKind, call: Call): Step<T> {
    const { name, attempts, timeout, interruptible } = options;
    if (interruptible) host("workflows").allowInterruption(name);
    if (attempts !== undefined || timeout !== undefined) {
      const limit = attempts && Math.min(attempts, U32_MAX);
      host("workflows").limit(name, limit, optionalMilliseconds(timeout));
    }
    return this.#waits.add(name, kind, {
      result: (text) => call.result(text),
      error: (json) => call.error(json),
    });
  }
}

function optionsOf(step: string | StepOptions): StepOptions {
  if (typeof step === "string") return { name: step };
  const { name, attempts = 1 } = step;
  if (attempts >= 1 && Math.floor(attempts) === attempts) return step;
  return host("runtime").fail(
    new RangeError(`the attempts of the step ${name} must be a whole number from 1`),
  );
}

const optionalMilliseconds = (time: number | undefined) =>
  time === undefined ? undefined : milliseconds(time);

/** Runs the body of a step that has begun, and ends the step. Returns what is recorded. */
function runStep(body: () => unknown, type?: StepType): string {
  let text;
  try {
    const value = body();
    if (isThenable(value)) {
      throw new TypeError("a step cannot be async; use flow.task for work that waits");
    }
    text = encodeStepValue(value, type);
  } catch (error) {
    if (!(error instanceof MethodError)) throw error;
    text = encodeStepError(error);
  }
  finishChanges();
  host("workflows").endStep(toBytes(text));
  return text;
}
