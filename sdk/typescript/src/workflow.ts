// Workflows. The host records the steps and decides how they end (`workflows` in wit/odgm.wit); this module makes promises of them.
//
// Each turn runs the method from its beginning. Whenever no job of a promise is ready, the SDK asks the host for one step that has ended,
// and settles its promise. So concurrent branches interleave in the same way in each turn. If no step can end, the host ends the turn.
import { dueOf, methodsOf, milliseconds, taskCall } from "./calls.js";
import { MethodError, named, StepError } from "./errors.js";
import { host } from "./host.js";
import { parse, stringify, toBytes, toText } from "./json.js";
import { saveBeforeEffect } from "./state.js";
import { ANY, Codec } from "./values.js";
import { ANY_ERROR } from "./wit.js";

const codec = new Codec();
/** The tag of the `MethodError` of a step. No value has it, because the codec wraps an object that looks like a tag. */
const ERROR_TAG = "error";

/** The value of a step or signal has the JSON of an `unknown`. It is empty for `undefined`. */
const encode = (subject, value) => toBytes(value === undefined ? "" : stringify(named(subject, () => codec.encode(ANY, value))));

function decode(text) {
  if (text === "") return undefined;
  const json = parse(text);
  if (json?.$type === ERROR_TAG) throw new MethodError(codec.decode(ANY, json.$value));
  return codec.decode(ANY, json);
}

export function signal(name, value, { workflow } = {}) {
  host("workflows").signal(name, encode(`the signal ${name}`, value), workflow);
}

export function cancelWorkflow(id) {
  if (typeof id !== "string") throw new TypeError("cancelWorkflow needs the id of a workflow; cancelWorkflows() cancels all");
  host("workflows").cancel(id);
}

export function cancelWorkflows() {
  host("workflows").cancel(undefined);
}

/** Runs one turn of a workflow. `method` gets the flow. The promise is settled only in the last turn. */
export async function runWorkflow(method) {
  const waits = new Waits();
  let hasEnded = false;
  const end = () => (hasEnded = true);
  const result = new Promise((resolve) => resolve(method(new Flow(waits))));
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
  /** `{ promise, resolve, reject, reader }` by the name of the step. */
  #pending = new Map();
  /** The other promises, in the order in which they were settled. */
  settled = [];

  /** `reader` converts the `result` and the `error` of the step, as a `Call` does. */
  add(name, reader = { result: decode }) {
    const wait = { reader };
    wait.promise = new Promise((resolve, reject) => Object.assign(wait, { resolve, reject }));
    this.#pending.set(name, wait);
    // A cancellation fails all steps at once. A workflow that compensates after the first one does not await the others.
    wait.promise.catch(() => {});
    return Object.assign(wait.promise, { step: name });
  }

  settle(name, { tag, val }) {
    const { promise, resolve, reject, reader } = this.#pending.get(name);
    this.#pending.delete(name);
    this.settled.push(promise);
    if (tag === "ok") resolve(reader.result(toText(val)));
    else reject(new StepError(name, val.code, val.detail, val.error ? reader.error(parse(val.error)) : undefined));
  }

  abandon(name) {
    if (!this.#pending.has(name)) return;
    host("workflows").abandon(name);
    this.settle(name, { tag: "err", val: { code: "cancelled", detail: "it has lost a race" } });
  }
}

class Flow {
  #waits;

  constructor(waits) {
    this.#waits = waits;
  }

  get id() {
    return host("workflows").id();
  }

  step(name, body) {
    let recorded;
    try {
      saveBeforeEffect();
      recorded = host("workflows").beginStep(name) ?? runStep(body);
    } catch (error) {
      // The workflow must not catch it: the exception is not recorded, so a later turn would take another path.
      host("runtime").fail(error, `the step ${name}: `);
    }
    // The first turn gets the recorded value too, which shares no object with the state.
    return decode(toText(recorded));
  }

  call(name, className, id) {
    const stub = methodsOf(className, (call) => {
      host("workflows").call(name, { class: className, id }, call.method, call.payload);
      return this.#waits.add(name, call);
    });
    const then = () => {
      throw new TypeError(`the step ${name} calls no method: write flow.call(...).method(arguments)`);
    };
    return Object.create(stub, { then: { value: then } });
  }

  task(name, method, ...args) {
    const call = taskCall(method, args);
    host("workflows").runTask(name, call.method, call.payload);
    return this.#waits.add(name, call);
  }

  sleep(name, until) {
    host("workflows").sleep(name, dueOf(until instanceof Date ? { at: until } : { delay: Number(until) }));
    return this.#waits.add(name);
  }

  signal(name, { timeout, step = name } = {}) {
    host("workflows").awaitSignal(step, name, timeout === undefined ? undefined : milliseconds(timeout));
    return this.#waits.add(step);
  }

  async race(...steps) {
    if (steps.length === 0 || steps.some((it) => it?.step === undefined)) {
      throw new TypeError("each argument of flow.race must be a result of flow.call, flow.task, flow.sleep or flow.signal");
    }
    await Promise.race(steps).catch(() => {});
    // Several may have ended before the race began.
    const first = this.#waits.settled.find((promise) => steps.includes(promise));
    for (const { step } of steps) this.#waits.abandon(step);
    return { step: first.step, value: await first };
  }
}

/** Runs the body of a step that has begun, and ends the step. Returns what is recorded. */
function runStep(body) {
  let recorded;
  try {
    const value = body();
    if (typeof value?.then === "function") throw new TypeError("a step cannot be async; use flow.task for work that waits");
    recorded = encode("its value", value);
  } catch (error) {
    if (!(error instanceof MethodError)) throw error;
    recorded = toBytes(stringify({ $type: ERROR_TAG, $value: ANY_ERROR.convert.encode(error.payload) }));
  }
  saveBeforeEffect();
  host("workflows").endStep(recorded);
  return recorded;
}
