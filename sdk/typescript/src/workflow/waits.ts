// The steps that a turn waits for, as promises.
//
//   waiting --nothing awaits it, as after a lost race--> set-aside --awaited--> waiting
//   waiting --the host returns it from `next`--> succeeded | failed
//   any state --abandon()--> abandoned
import { StepError } from "../errors.js";
import { host } from "../host.js";
import type { HostFailure, Result } from "../imports.js";
import { parse, toText, type Json } from "../json.js";
import type { Step } from "../method_types.js";
import { hasDiscardedBranch, hasRunningLoser, isTakenByLoser, trackStep } from "./promises.js";
import type { StepObserver } from "./promises.js";
import { readRecorded } from "../step_values.js";

export type WaitKind = "call" | "task" | "sleep" | "signal";

/** Converts the outcome of a step. Only a step that runs a method can have an `error`. */
export interface OutcomeReader {
  result(text: string): unknown;
  error?(json: Json): unknown;
}

class Wait implements StepObserver {
  readonly name: string;
  readonly promise: Step<unknown>;
  readonly isSignal: boolean;
  /** The name of the signal that it waits for. */
  signal?: string;
  state: "waiting" | "set-aside" | "succeeded" | "failed" | "abandoned" = "waiting";
  /** What the code has done with the promise. */
  use: "kept" | "discarded" | "awaited" = "kept";
  #reader: OutcomeReader;
  #resolvers = Promise.withResolvers<unknown>();
  #onFailureSeen: () => void;

  constructor(name: string, kind: WaitKind, reader: OutcomeReader, onFailureSeen: () => void) {
    this.name = name;
    this.isSignal = kind === "signal";
    this.#reader = reader;
    this.#onFailureSeen = onFailureSeen;
    this.promise = Object.assign(this.#resolvers.promise, {
      step: name,
      abandon: () => this.#abandon(),
    });
  }

  hasTaken(signal: string): boolean {
    return this.signal === signal && this.state === "succeeded";
  }

  onAwaited(): void {
    this.use = "awaited";
    if (this.state === "failed") this.#onFailureSeen();
    if (this.state !== "set-aside") return;
    this.state = "waiting";
    host("workflows").resume(this.name);
  }

  onReleased(): void {
    if (this.state !== "waiting") return;
    this.state = "set-aside";
    host("workflows").setAside(this.name);
  }

  /** A failure has ended the code that waited for it. */
  leave(): void {
    if (this.state !== "waiting") return;
    this.state = "set-aside";
    host("workflows").leave(this.name);
  }

  onDiscarded(): void {
    if (this.use === "kept") this.use = "discarded";
  }

  settle({ tag, val }: Result<Uint8Array, HostFailure>): void {
    if (tag === "ok") {
      this.state = "succeeded";
      this.#resolvers.resolve(readRecorded(this.name, () => this.#reader.result(toText(val))));
      return;
    }

    const { code, detail, error } = val;
    const payload = error
      ? readRecorded(this.name, () => this.#reader.error?.(parse(error)))
      : undefined;
    this.state = "failed";
    this.#resolvers.reject(new StepError(this.name, code, detail, payload));
    if (this.use === "awaited") this.#onFailureSeen();
  }

  #abandon(): void {
    if (this.state === "waiting" || this.state === "set-aside") {
      host("workflows").abandon(this.name);
      this.#resolvers.reject(new StepError(this.name, "cancelled", "it was abandoned"));
    }
    this.state = "abandoned";
  }
}

/** The steps that this turn has begun, without the local ones. */
export class Waits {
  /** By name, in the order in which they began. */
  #all = new Map<string, Wait>();
  /** For each step that has ended, how many had ended before it. */
  #endRanks = new Map<string, number>();
  /** The sleeps and signals that have begun since the last wait. */
  #fresh: Wait[] = [];
  /** How many steps had begun when a failure last reached the code. */
  #begunAtFailure = 0;

  /** A failure reaches the code, which may therefore skip the `await` of other steps. */
  noteFailure = (): void => {
    this.#begunAtFailure = this.#all.size;
  };

  /** Returns the promise of a step that has begun. */
  add<T>(name: string, kind: WaitKind, reader: OutcomeReader): Step<T> {
    const wait = new Wait(name, kind, reader, this.noteFailure);
    this.#all.set(name, wait);
    trackStep(wait.promise, wait);
    if (kind === "sleep" || kind === "signal") this.#fresh.push(wait);
    return wait.promise as Step<T>;
  }

  /** Like `add`, for a step that waits for the signal with this name. */
  addSignal<T>(name: string, signal: string, reader: OutcomeReader): Step<T> {
    if (isTakenByLoser(signal)) {
      const problem =
        `the step ${name} waits for the signal ${signal}, which a Promise.all has taken before ` +
        "it lost a race; create that Promise.all once, before the loop, or use flow.race";
      host("runtime").fail(new Error(problem));
    }
    const step = this.add<T>(name, "signal", reader);
    this.#all.get(name)!.signal = signal;
    return step;
  }

  /** Settles the next step that ends. If none can end now, the host ends the turn. */
  settleNext(): void {
    // A signal is taken only when the code waits for it. A sleep must not overtake it meanwhile.
    for (const wait of this.#fresh.splice(0)) if (wait.use !== "awaited") wait.onReleased();
    if (hasRunningLoser()) this.#forbidSignals();
    const { step, outcome } = host("workflows").next();
    this.#endRanks.set(step, this.#endRanks.size);
    this.#all.get(step)!.settle(outcome);
  }

  /** The step that has ended first, or else one that was abandoned. */
  earliest<S extends Step<unknown>>(steps: S[]): S {
    const rank = ({ step }: S) =>
      this.#endRanks.get(step) ??
      (this.#all.get(step)!.state === "abandoned" ? this.#endRanks.size : Infinity);
    return steps.reduce((first, other) => (rank(other) < rank(first) ? other : first));
  }

  /**
   * Prepares a return or continue-as-new, which the host refuses while it waits for a step. Steps
   * that a failure or a race has left over are given up, and forgotten ones are waited for.
   */
  close(): void {
    const areBranchesLeftOver =
      (this.#begunAtFailure > 0 || hasRunningLoser()) && !hasDiscardedBranch();
    for (const [index, wait] of [...this.#all.values()].entries()) {
      const isLeftOver =
        wait.use === "awaited"
          ? areBranchesLeftOver
          : wait.use === "kept" && index < this.#begunAtFailure;
      const isForgotten = wait.use !== "awaited" && wait.state !== "abandoned";
      if (isLeftOver && this.#begunAtFailure > 0) wait.leave();
      else if (isLeftOver) wait.onReleased();
      else if (isForgotten) host("workflows").resume(wait.name);
    }
  }

  #forbidSignals(): void {
    for (const { name, isSignal, state } of this.#all.values()) {
      if (!isSignal || state !== "waiting") continue;
      throw new Error(
        `an async function has lost a race and still runs, so the step ${name} could take a ` +
          "signal that nothing waits for; pass the steps themselves to flow.race, or make the " +
          "function a workflow and race its flow.call",
      );
    }
  }
}
