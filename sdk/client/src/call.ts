// A call: it waits for the earlier calls of its object, and is sent until it has an outcome.
import { keyOf, type MethodTarget } from "./core.js";
import { amended, CallError, problemError, toCallError } from "./errors.js";
import { post } from "./http.js";
import { randomKey, stringify } from "./json.js";
import type { Message, Returned } from "./protocol.js";
import type { Link, Session } from "./session.js";
import { decodeResult, describe, prepare, withPayload, type Prepared } from "./signature.js";
import { fitsSocket } from "./socket.js";
import type { Throttle } from "./throttle.js";
import type { Workflow } from "./types.js";
import { snapshot } from "./values.js";
import { onAbort, startTimer, until } from "./waits.js";

const TIMEOUT_MS = 30_000;
const DAY_MS = 86_400_000;

export class Call {
  readonly target: MethodTarget;
  /** Its idempotency key. A key of our own is temporary: it says when the attempts end. */
  key: string;
  /** That of the user who has made the call. */
  readonly session: Promise<Session>;
  readonly #args: unknown[];
  /** It stays while an attempt may have run, because a key is only valid for the same arguments. */
  #prepared?: Prepared;
  #mayHaveRun = false;
  #lastFailure?: CallError;

  constructor(target: MethodTarget, args: unknown[]) {
    this.target = target;
    const untilMs = Math.ceil(Date.now() + Math.min(this.#timeoutMs(), DAY_MS));
    this.key = target.options?.idempotencyKey ?? `until-${untilMs}-${randomKey()}`;
    this.#args = snapshot(args);
    this.session = target.core.session();
    // `run` reports the failure, possibly much later.
    this.session.catch(() => {});
  }

  /** Returns the result of the method, or the handle of its workflow. */
  async run(): Promise<unknown> {
    const { core, address, options } = this.target;
    try {
      return await this.#withTimeout(options?.signal, (limit) =>
        core.inOrder(address, limit, async () => {
          const session = await until(this.session, limit);
          return session.run(limit, (signal) => this.#complete(session, signal));
        }),
      );
    } catch (error) {
      const mayHaveTakenEffect = this.#mayHaveRun && !this.#prepared?.method?.readonly;
      throw amended(toCallError(error), { mayHaveTakenEffect });
    }
  }

  async #complete(session: Session, signal: AbortSignal): Promise<unknown> {
    const throttle = session.throttle(this.target.address.class);
    const reply = await session.calls.run(signal, () =>
      session.retry(signal, (link) => this.#attempt(link, throttle, signal)),
    );
    this.#mayHaveRun = true;
    if (reply.invocation) return this.#workflow(session, reply.invocation.id);
    return this.#result(session, reply, signal);
  }

  async #attempt(link: Link, throttle: Throttle, signal: AbortSignal): Promise<Message> {
    const { target } = this;
    const prepared = (this.#prepared ??= await prepare(link, target, this.#args, signal));
    const request = { call: prepared.call, idempotency_key: this.key };
    let error: CallError;
    try {
      return await throttle.run(this.#lastFailure !== undefined, () =>
        fitsSocket(request) ? link.socket.request(request, signal) : post(link, request, signal),
      );
    } catch (thrown) {
      error = this.#lastFailure = toCallError(thrown);
    }

    // The method's own error is the outcome of all attempts. A refusal says nothing of the others.
    if (error.code === "function-error") this.#mayHaveRun = false;
    this.#mayHaveRun ||= error.mayHaveTakenEffect;

    // This machine's clock is behind. No attempt has run, so a key without a time will do.
    const isOwnKey = target.options?.idempotencyKey === undefined && this.key.startsWith("until-");
    if (error.code === "key-expired" && isOwnKey && !this.#mayHaveRun) {
      this.key = randomKey();
      return this.#attempt(link, throttle, signal);
    }

    // A deployment may have changed how the same arguments are written.
    if (error.code === "invalid" && !this.#mayHaveRun) {
      this.#prepared = await prepare(link, target, this.#args, signal, "fresh");
      const hasChanged = stringify(this.#prepared.call) !== stringify(prepared.call);
      if (hasChanged) return this.#attempt(link, throttle, signal);
    }

    // The server stores no outcomes of functions, so the key does not keep one from running twice.
    const isRepeatable = target.address.object !== undefined || prepared.method?.readonly;
    if (this.#mayHaveRun && !isRepeatable) error = amended(error, { retryAfterMs: undefined });
    throw await withPayload(link, target, prepared, error, signal);
  }

  async #result(session: Session, returned: Returned, signal: AbortSignal): Promise<unknown> {
    const { core, address } = this.target;
    const prepared = this.#prepared!;
    if (!prepared.method?.readonly) {
      core.announce({ kind: "write", object: keyOf(address), exists: returned.version !== 0 });
    }

    return decodeResult(prepared, returned, (wanted) =>
      session.retry(signal, (link) => describe(link, this.target, wanted, signal)),
    );
  }

  #workflow(session: Session, id: string): Workflow<unknown> {
    const result = async (signal: AbortSignal) => {
      const returned = await session.retry(signal, (link) => this.#waitFor(id, link, signal));
      return this.#result(session, returned, signal);
    };
    const cancel = async (signal: AbortSignal) => {
      await session.retry(signal, ({ socket }) => socket.request({ cancel: id }, signal));
    };
    const outer = this.target.options?.signal;
    return {
      id,
      result: () => abortable(outer, ({ signal }) => session.run(signal, result)).catch(afterStart),
      cancel: () => this.#withTimeout(undefined, (it) => session.run(it, cancel)).catch(afterStart),
    };
  }

  async #waitFor(id: string, link: Link, signal: AbortSignal): Promise<Returned> {
    for (;;) {
      const reply = await link.socket.stream({ wait: id }, signal, (exchange) => exchange.next());
      const { state, problem, result, version } = reply.invocation!;
      if (state === "pending" || state === "running") continue;
      if (state === "paused") throw new CallError("paused", problem?.detail ?? "it has paused");
      if (problem) {
        const error = problemError(problem, { replayed: true });
        throw await withPayload(link, this.target, this.#prepared!, error, signal);
      }
      return { result, version, class_version: reply.class_version };
    }
  }

  #timeoutMs(): number {
    const { core, options } = this.target;
    return options?.timeoutMs ?? core.options.timeoutMs ?? TIMEOUT_MS;
  }

  #withTimeout<T>(outer: AbortSignal | undefined, body: (limit: AbortSignal) => Promise<T>) {
    const ms = this.#timeoutMs();
    return abortable(outer, (controller) => {
      const timer = startTimer(ms, () => controller.abort(this.#timedOut(ms)));
      return body(controller.signal).finally(() => clearTimeout(timer));
    });
  }

  #timedOut(ms: number): CallError {
    const { core, method } = this.target;
    if (core.status === "connecting" || core.status === "offline") {
      return new CallError("unreachable", `cannot reach ${core.urls().join(" or ")}`, {
        hint: "check that the server runs; a page of another origin needs its --cors-origin",
      });
    }
    if (this.#lastFailure) return amended(this.#lastFailure, { retryAfterMs: undefined });
    return new CallError("deadline", `${method} has no result after ${ms} ms`, {
      hint: "allow more time with the option timeoutMs",
    });
  }
}

/** Runs `body` with a controller that follows a signal of the application. */
export function abortable<T>(
  outer: AbortSignal | undefined,
  body: (controller: AbortController) => Promise<T>,
): Promise<T> {
  const controller = new AbortController();
  const stopListening = onAbort(outer, () => {
    controller.abort(new CallError("aborted", "the wait was aborted", { cause: outer?.reason }));
  });
  return body(controller).finally(stopListening);
}

/** Throws the failure of a workflow or task, whose start and finished steps stand. */
export function afterStart(error: unknown): never {
  throw amended(toCallError(error), { mayHaveTakenEffect: true });
}
