// Workflows. The host records the steps and decides how they end (`workflows` in wit/odgm.wit);
// this module makes promises of them.
//
// Each turn runs the method from its beginning. Whenever no job of a promise is ready, the SDK asks
// the host for one step that has ended, and settles its promise. So concurrent branches interleave
// in the same way in each turn. If no step can end, the host ends the turn.
import { dueOf, methodsOf, milliseconds, taskCall } from "./calls.js";
import { MethodError, named, StepError } from "./errors.js";
import { host } from "./host.js";
import type { HostFailure, Result } from "./imports.js";
import { isPlainObject, parse, stringify, toBytes, toText, type Json } from "./json.js";
import type { Flow, Step, Steps } from "./method_types.js";
import { saveBeforeEffect } from "./state.js";
import { ANY, Codec, isThenable } from "./values.js";
import { ANY_ERROR } from "./wit.js";

/**
 * Converts the outcome of a step, as a `Call` does. Only a step that runs a method can have an
 * `error`.
 */
interface OutcomeReader {
  result(text: string): unknown;
  error?(json: Json): unknown;
}

interface Wait {
  promise: Step<unknown>;
  resolve(value: unknown): void;
  reject(error: StepError): void;
  reader: OutcomeReader;
}

const codec = new Codec();
/**
 * The tag of the `MethodError` of a step. No value has it, because the codec wraps an object that
 * looks like a tag.
 */
const ERROR_TAG = "error";

/** The value of a step or signal has the JSON of an `unknown`. It is empty for `undefined`. */
const encode = (subject: string, value: unknown) =>
  toBytes(value === undefined ? "" : stringify(named(subject, () => codec.encode(ANY, value))));

function decode(text: string): unknown {
  if (text === "") return undefined;
  const json = parse(text);
  if (isPlainObject(json) && json.$type === ERROR_TAG) {
    throw new MethodError(codec.decode(ANY, json.$value));
  }
  return codec.decode(ANY, json);
}

/**
 * Sends a signal to all workflows of this object, or to the one with the id `workflow`. Each keeps
 * it until it waits for it. The value cannot contain instances of your own classes.
 */
export function signal(
  name: string,
  value?: unknown,
  { workflow }: { workflow?: string } = {},
): void {
  host("workflows").signal(name, encode(`the signal ${name}`, value), workflow);
}

/**
 * Cancels a workflow of this object: the steps that it waits for fail with `cancelled`, and it can
 * compensate.
 */
export function cancelWorkflow(id: string): void {
  if (typeof id !== "string") {
    throw new TypeError("cancelWorkflow needs the id of a workflow; cancelWorkflows() cancels all");
  }
  host("workflows").cancel(id);
}

/** Cancels all workflows of this object. */
export function cancelWorkflows(): void {
  host("workflows").cancel(undefined);
}

/**
 * Runs one turn of a workflow. `method` gets the flow. The promise is settled only in the last
 * turn.
 */
export async function runWorkflow(method: (flow: Flow) => unknown): Promise<unknown> {
  const waits = new Waits();
  let hasEnded = false;
  const end = () => (hasEnded = true);
  const result = new Promise((resolve) => resolve(method(new TurnFlow(waits))));
  result.then(end, end);
  await host("runtime").whenIdle(() => {
    if (hasEnded) return false;
    // The host must see a change outside a step, to reject it.
    saveBeforeEffect();
    const { step, outcome } = host("workflows").next();
    waits.settle(step, outcome);
    return true;
  });
  try {
    return await result;
  } catch (error) {
    // Both commit, unlike the error of an ordinary method.
    if (error instanceof StepError || error instanceof MethodError) saveBeforeEffect();
    if (error instanceof StepError) host("workflows").propagate(error.step);
    throw error;
  }
}

/** The promises of the steps that this turn has begun. */
class Waits {
  /** By the name of the step. */
  #pending = new Map<string, Wait>();
  /** The other promises, in the order in which they were settled. */
  settled: Step<unknown>[] = [];

  /** Returns the promise of a step that has begun. */
  add<T>(name: string, reader: OutcomeReader = { result: decode }): Step<T> {
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    const step = Object.assign(promise, { step: name });
    this.#pending.set(name, { promise: step, resolve, reject, reader });
    // A cancellation fails all steps at once. A workflow that compensates after the first one does
    // not await the others.
    step.catch(() => {});
    return step;
  }

  settle(name: string, { tag, val }: Result<Uint8Array, HostFailure>): void {
    const { promise, resolve, reject, reader } = this.#pending.get(name)!;
    this.#pending.delete(name);
    this.settled.push(promise);
    if (tag === "ok") resolve(reader.result(toText(val)));
    else {
      reject(
        new StepError(
          name,
          val.code,
          val.detail,
          val.error ? reader.error?.(parse(val.error)) : undefined,
        ),
      );
    }
  }

  abandon(name: string): void {
    if (!this.#pending.has(name)) return;
    host("workflows").abandon(name);
    this.settle(name, { tag: "err", val: { code: "cancelled", detail: "it has lost a race" } });
  }
}

/** The flow that a workflow gets for one turn. */
class TurnFlow implements Flow {
  #waits: Waits;

  constructor(waits: Waits) {
    this.#waits = waits;
  }

  get id(): string {
    return host("workflows").id();
  }

  step<T>(name: string, body: () => unknown): T {
    let recorded;
    try {
      saveBeforeEffect();
      recorded = host("workflows").beginStep(name) ?? runStep(body);
    } catch (error) {
      // The workflow must not catch it: the exception is not recorded, so a later turn would take
      // another path.
      return host("runtime").fail(error, `the step ${name}: `);
    }
    // The first turn gets the recorded value too, which shares no object with the state.
    return decode(toText(recorded)) as T;
  }

  call<T>(name: string, className: string, id: string): Steps<T> {
    const stub = methodsOf<Steps<T>>(className, (call) => {
      host("workflows").call(name, { class: className, id }, call.method, call.payload);
      return this.#waits.add(name, call);
    });
    const then = () => {
      throw new TypeError(
        `the step ${name} calls no method: write flow.call(...).method(arguments)`,
      );
    };
    return Object.create(stub, { then: { value: then } });
  }

  task<A extends unknown[], R>(
    name: string,
    method: (...args: A) => R,
    ...args: A
  ): Step<Awaited<R>> {
    const call = taskCall(method, args);
    host("workflows").runTask(name, call.method, call.payload);
    return this.#waits.add(name, call);
  }

  sleep(name: string, until: number | Date): Step<void> {
    host("workflows").sleep(
      name,
      dueOf(until instanceof Date ? { at: until } : { delay: Number(until) }),
    );
    return this.#waits.add(name);
  }

  signal<T>(
    name: string,
    { timeout, step = name }: { timeout?: number; step?: string } = {},
  ): Step<T> {
    host("workflows").awaitSignal(
      step,
      name,
      timeout === undefined ? undefined : milliseconds(timeout),
    );
    return this.#waits.add(step);
  }

  async race<S extends Step<unknown>[]>(...steps: S) {
    if (steps.length === 0 || steps.some((it) => it?.step === undefined)) {
      throw new TypeError(
        "each argument of flow.race must be a result of flow.call, flow.task, flow.sleep or flow.signal",
      );
    }
    await Promise.race(steps).catch(() => {});
    // Several may have ended before the race began.
    const first = this.#waits.settled.find((promise) => steps.includes(promise)) as S[number];
    for (const { step } of steps) this.#waits.abandon(step);
    return { step: first.step, value: await first };
  }
}

/** Runs the body of a step that has begun, and ends the step. Returns what is recorded. */
function runStep(body: () => unknown): Uint8Array {
  let recorded;
  try {
    const value = body();
    if (isThenable(value)) {
      throw new TypeError("a step cannot be async; use flow.task for work that waits");
    }
    recorded = encode("its value", value);
  } catch (error) {
    if (!(error instanceof MethodError)) throw error;
    recorded = toBytes(
      stringify({ $type: ERROR_TAG, $value: ANY_ERROR.convert.encode(error.payload) }),
    );
  }
  saveBeforeEffect();
  host("workflows").endStep(recorded);
  return recorded;
}
