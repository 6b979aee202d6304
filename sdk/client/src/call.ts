// A call: it follows the earlier calls of its object, and is sent until it has an outcome. It ends
// when the live values of its client have its writes.
//
// The attempts within one timeout are a round. An ordinary call has one round. A call that is kept
// (`keepFailedCalls`) waits after a failed round for the next one, as pending.ts describes. It
// holds its position meanwhile, so that no later call of its object overtakes it.
import { keyOf, type MethodTarget } from "./core.js";
import { amended, CallError, problemError, toCallError, userChanged } from "./errors.js";
import { post } from "./http.js";
import { randomKey, stringify } from "./json.js";
import type { Position } from "./order.js";
import type { Entry } from "./pending.js";
import type { Message, Returned } from "./protocol.js";
import type { Link, Session } from "./session.js";
import {
  decodeResult,
  describe,
  isKnownAsReadonly,
  prepare,
  withPayload,
  type Prepared,
} from "./signature.js";
import { fitsSocket } from "./socket.js";
import { isOutage } from "./status.js";
import type { Workflow } from "./types.js";
import { snapshot } from "./values.js";
import { backOffMs, onAbort, sleep, startTimer } from "./waits.js";

const TIMEOUT_MS = 30_000;
/** How long a call waits for a live value whose stream is still opening. */
const SETTLE_MS_MAX = 3_000;
/** Calls behind others of their objects. The other permits keep stuck objects from blocking all. */
const FOLLOWERS_MAX = 24;
const DAY_MS = 86_400_000;
/**
 * How long a kept call with an unknown outcome can be retried. Each class stores outcomes for at
 * least an hour (`idempotency_retention_hours`). After that, the same key would run the call again.
 */
const KEPT_KEY_MS = 50 * 60_000;

export class Call {
  readonly target: MethodTarget;
  /** Its idempotency key. A key of our own is temporary: it says when the attempts end. */
  key = "";
  /** The time until which the server is sure to keep the outcome for `key`. */
  #keyEndMs = 0;
  readonly #args: unknown[];
  /** The question for the token that was asked when the call was made. The first round takes it. */
  #question?: Promise<Session>;
  /** The session of the user who has made the call. Until `#question` answers, the last one. */
  #session?: Session;
  /** Absent if the method is known to be read-only. */
  #entry?: Entry;
  /** Lets the session stop dialing for a kept call. */
  #release?: () => void;
  /** It stays while an attempt may have run, because a key is only valid for the same arguments. */
  #prepared?: Prepared;
  #mayHaveRun = false;
  #lastFailure?: CallError;

  constructor(target: MethodTarget, args: unknown[]) {
    this.target = target;
    this.#args = snapshot(args);
    this.#session = target.core.lastSession;
    this.#question = target.core.session();
    // `run` reports the failure, possibly much later.
    this.#question.then(
      (session) => (this.#session = session),
      () => {},
    );
  }

  /** The session in which the call has run. */
  get session(): Session {
    return this.#session!;
  }

  /** Returns the result of the method, or the handle of its workflow. */
  async run(): Promise<unknown> {
    const { core, address, method, options } = this.target;
    const position = core.enter(address);
    // This call cannot overtake the failed calls of its object. In an outage they retry anyway.
    if (!isOutage(core.status.current)) core.pending.retryObject(address);
    try {
      return await abortable(options?.signal, (controller) => {
        const discard = () => controller.abort(new CallError("aborted", "the call was discarded"));
        if (!isKnownAsReadonly(this.target)) {
          this.#entry = core.pending.add(address, method, this.#args, discard);
        }
        return this.#runRounds(position, controller);
      });
    } catch (error) {
      throw this.#withEffect(error);
    } finally {
      this.#unlist();
      this.#release?.();
      position.leave();
    }
  }

  /** Runs one round, and for a kept call another after each transient failure. */
  async #runRounds(position: Position, controller: AbortController): Promise<unknown> {
    const { pending, status } = this.target.core;
    const { signal } = controller;
    for (let failures = 0; ; failures++) {
      const { outageChanges } = status;
      try {
        return await this.#runRound(position, controller);
      } catch (thrown) {
        const error = this.#withEffect(thrown);
        if (signal.aborted || !this.#isKept() || !this.#canSucceedLater(error)) throw error;
        this.#holdSession(controller);
        // If the server had the whole round and has failed, the application decides on a retry.
        const wasConnected =
          status.current === "connected" && status.outageChanges === outageChanges;
        await pending.fail(
          this.#entry!,
          error,
          wasConnected ? undefined : backOffMs(failures),
          signal,
        );
      }
    }
  }

  /** Sends the call until it has an outcome or its timeout is over. */
  #runRound(position: Position, controller: AbortController): Promise<unknown> {
    const question = this.#question;
    this.#question = undefined;
    this.#lastFailure = undefined;
    // A call that cannot have run may wait for any time, because it can take a key with a new time.
    const isKeyInUse = this.#prepared !== undefined && Date.now() <= this.#keyEndMs;
    if (!isKeyInUse && !this.#mayHaveRun) {
      this.#chooseKey((endMs) => `until-${endMs}-${randomKey()}`);
    }

    return this.#withTimeout(controller.signal, async (limit) => {
      const session = await this.target.core.sessionWhenOnline(limit, question);
      if (session !== (this.#session ??= session)) throw userChanged();
      if (this.#isKept()) this.#holdSession(controller);
      return session.run(limit, (signal) => this.#complete(session, position, signal));
    });
  }

  #chooseKey(create: (endMs: number) => string): void {
    const lifeMs = Math.max(this.#timeoutMs(), this.#isKept() ? KEPT_KEY_MS : 0);
    this.#keyEndMs = Math.ceil(Date.now() + Math.min(lifeMs, DAY_MS));
    this.key = this.target.options?.idempotencyKey ?? create(this.#keyEndMs);
  }

  #isKept(): boolean {
    const { core, options } = this.target;
    const isWanted = options?.keepFailedCalls ?? core.options.keepFailedCalls ?? false;
    return isWanted && this.#entry !== undefined;
  }

  #canSucceedLater({ code, isTransient = false }: CallError): boolean {
    if (code !== "unauthenticated") return isTransient;
    // A visitor who signs in is another user, for whom this call must not run.
    const isOfUser = this.#session !== undefined && !this.#session.isOfVisitor;
    return isOfUser && typeof this.target.core.options.token === "function";
  }

  /** Between its rounds, the call keeps the session dialing, and ends with the session. */
  #holdSession(controller: AbortController): void {
    this.#release ??= this.#session?.hold(controller);
  }

  #unlist(): void {
    if (this.#entry) this.target.core.pending.remove(this.#entry);
    this.#entry = undefined;
  }

  #withEffect(error: unknown): CallError {
    const mayHaveTakenEffect = this.#mayHaveRun && !this.#prepared?.method?.readonly;
    return amended(toCallError(error), { mayHaveTakenEffect });
  }

  async #complete(session: Session, position: Position, signal: AbortSignal): Promise<unknown> {
    // A call must not take the permit that an earlier one needs.
    const canFollow = () => position.earlier && session.followers < FOLLOWERS_MAX;
    while (!position.isFirst && !canFollow()) await position.changed(signal);

    const followers = position.isFirst ? 0 : 1;
    session.followers += followers;
    const attempt = (link: Link) => this.#attempt(session, link, position, signal);
    const reply = await session.calls
      .run(signal, () => session.retry(signal, attempt))
      .finally(() => (session.followers -= followers));
    this.#mayHaveRun = true;
    if (reply.invocation) return this.#workflow(session, reply.invocation.id);
    return this.#result(session, reply, signal);
  }

  /** Sends the call once, when it is its turn. */
  async #send(session: Session, link: Link, position: Position, signal: AbortSignal) {
    const { socket } = link;
    const request = { call: this.#prepared!.call, idempotency_key: this.key };
    const fits = fitsSocket(request);
    const throttle = session.throttle(this.target.address.class);
    const isRetry = this.#lastFailure !== undefined;

    for (let skippedAfter; ;) {
      const { earlier } = position;
      const canFollow = fits && earlier?.socket === socket && earlier !== skippedAfter;
      if (!position.isFirst && !canFollow && !(fits && socket.isClosed)) {
        await position.changed(signal);
        continue;
      }

      if (this.#mayHaveRun && this.#isKept() && Date.now() > this.#keyEndMs) {
        throw new CallError(
          "key-expired",
          "the server may no longer know the outcome of the call",
          {
            hint: "check whether the call has taken effect",
          },
        );
      }

      const sync = this.#needsSync() || undefined;
      const reply = await throttle.run(isRetry, async () => {
        if (!fits) {
          return new Promise<Message>((resolve, reject) => {
            post(link, request, signal).then(resolve, (it) =>
              socket.deliver(toCallError(it), reject),
            );
          });
        }
        const replied = socket.request({ ...request, after: earlier?.id, sync }, signal);
        if (!socket.isClosed) position.setSent({ socket, id: socket.lastId });
        return replied.catch((error) => {
          if (!signal.aborted) position.setSent(undefined);
          throw error;
        });
      });
      if (!reply.skipped) {
        await this.#awaitLiveValues(link, fits && sync, signal);
        return reply;
      }
      position.setSent(undefined);
      skippedAfter = earlier;
    }
  }

  #needsSync(): boolean {
    return this.target.core.liveValues.size > 0 && !this.#prepared?.method?.readonly;
  }

  /** `hasSynced` says that the gateway has sent their results before its reply. It never fails. */
  async #awaitLiveValues({ socket }: Link, hasSynced: boolean | undefined, outer: AbortSignal) {
    if (!this.#needsSync()) return;
    const wait = async ({ signal }: AbortController) => {
      if (!hasSynced) await socket.request({ sync: true }, signal);
      const { core, options } = this.target;
      const values = [...core.liveValues].map((it) => it.settled(socket, options?.isOptimistic));
      await Promise.race([Promise.all(values), sleep(SETTLE_MS_MAX, signal)]);
    };
    await abortable(outer, (it) => wait(it).finally(() => it.abort())).catch(() => {});
  }

  async #attempt(
    session: Session,
    link: Link,
    position: Position,
    signal: AbortSignal,
  ): Promise<Message> {
    const { target } = this;
    const prepared = (this.#prepared ??= await prepare(link, target, this.#args, signal));
    if (prepared.method?.readonly) this.#unlist();
    let error: CallError;
    try {
      return await this.#send(session, link, position, signal);
    } catch (thrown) {
      error = this.#lastFailure = toCallError(thrown);
    }

    // The method's own error is the outcome of all attempts. A refusal says nothing of the others.
    if (error.code === "function-error") this.#mayHaveRun = false;
    this.#mayHaveRun ||= error.mayHaveTakenEffect;

    // This machine's clock is behind. No attempt has run, so a key without a time will do.
    const isOwnKey = target.options?.idempotencyKey === undefined && this.key.startsWith("until-");
    if (error.code === "key-expired" && isOwnKey && !this.#mayHaveRun) {
      this.#chooseKey(randomKey);
      return this.#attempt(session, link, position, signal);
    }

    // A deployment may have changed how the same arguments are written.
    if (error.code === "invalid" && !this.#mayHaveRun) {
      this.#prepared = await prepare(link, target, this.#args, signal, "fresh");
      const hasChanged = stringify(this.#prepared.call) !== stringify(prepared.call);
      if (hasChanged) return this.#attempt(session, link, position, signal);
    }

    // A function that was interrupted is not finished, so only the application can decide to retry.
    const isRepeatable = target.address.object !== undefined || prepared.method?.readonly;
    if (this.#mayHaveRun && !isRepeatable) error = amended(error, { retryAfterMs: undefined });
    throw await withPayload(link, target, prepared, error, signal);
  }

  async #result(session: Session, returned: Returned, signal: AbortSignal): Promise<unknown> {
    const { core, address } = this.target;
    const prepared = this.#prepared!;
    core.noteVersion(address.class, returned.class_version);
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
      if (state === "paused") throw new CallError("paused", problem?.detail ?? "it has paused");
      // A later server can have further states before the end.
      if (state !== "done" && state !== "failed") continue;
      if (problem) {
        const error = problemError(problem, { replayed: true });
        throw await withPayload(link, this.target, this.#prepared!, error, signal);
      }
      await this.#awaitLiveValues(link, false, signal);
      return { result, version, class_version: reply.class_version };
    }
  }

  #timeoutMs(): number {
    const { core, options } = this.target;
    return options?.timeoutMs ?? core.options.timeoutMs ?? TIMEOUT_MS;
  }

  #withTimeout<T>(outer: AbortSignal | undefined, body: (limit: AbortSignal) => Promise<T>) {
    const ms = this.#timeoutMs();
    const controller = new AbortController();
    const stopListening = onAbort(outer, () => controller.abort(outer?.reason));
    const timer = startTimer(ms, () => controller.abort(this.#timedOut(ms)));
    return body(controller.signal).finally(() => {
      clearTimeout(timer);
      stopListening();
    });
  }

  #timedOut(ms: number): CallError {
    const { core, method } = this.target;
    const isOffline = ["connecting", "offline"].includes(core.status.current);
    if (isOffline && this.#lastFailure?.code !== "function-error") {
      return new CallError("unreachable", `cannot reach ${core.urls().join(" or ")}`, {
        hint: "check that the server runs; a page of another origin needs its --cors-origin",
        isTransient: true,
      });
    }
    if (this.#lastFailure) return amended(this.#lastFailure, { retryAfterMs: undefined });
    return new CallError("deadline", `${method} has no result after ${ms} ms`, {
      hint: "allow more time with the option timeoutMs",
      isTransient: true,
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
