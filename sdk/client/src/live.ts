// Subscriptions to read-only methods. Equal ones of a client share one stream.
//
// While calls with optimistic updates are unfinished, a subscription shows its last result with
// these updates. Later results wait until all those calls have ended, because it is unknown which
// of their writes a result has, and an update must not be applied twice.
import { methodTarget, withOptions } from "./client.js";
import { keyOf, type Core, type LiveValue, type MethodTarget } from "./core.js";
import { notify, problemError, toCallError, unreachable, type CallError } from "./errors.js";
import { endError, Follower, report } from "./follow.js";
import { applyPatch, withPartsOf } from "./patch.js";
import type { LiveData, Problem } from "./protocol.js";
import type { Link } from "./session.js";
import { decodeResult, describe, prepare, withPayload } from "./signature.js";
import type { Method } from "./types.js";
import { fingerprint, snapshot, type Decoded } from "./values.js";
import { backOffMs, sleep } from "./waits.js";

export interface Observer<T> {
  /** Gets the first result, and then each one that differs. Do not change it: it is shared. */
  onData(data: T): void;
  /** The last result is no longer valid, and another may follow. By default it is logged. */
  onError?(error: CallError): void;
}

const subscriptions = new WeakMap<Core, Map<string, Subscription>>();

export function subscriptionKey({ address, method }: MethodTarget, args: unknown[]): string {
  return fingerprint([keyOf(address), method, args]);
}

/** Watches the result of a read-only method. Returns a function that ends the subscription. */
export function subscribe<A extends unknown[], R>(
  method: Method<A, R>,
  args: NoInfer<A>,
  observer: Observer<R>,
): () => void {
  const target = methodTarget(method);
  const key = subscriptionKey(target, args);
  const shared = subscriptions.get(target.core) ?? new Map<string, Subscription>();
  const subscription = shared.get(key) ?? new Subscription(target, args, () => shared.delete(key));
  subscriptions.set(target.core, shared.set(key, subscription));

  return subscription.add((state) => {
    if (state.error) report(observer, state.error);
    else observer.onData(state.data as R);
  });
}

/** The live values of a client, as an optimistic update changes them. */
export interface LiveValues {
  /** Changes the data of the subscription with these arguments, if there is one. Return a copy. */
  update<A extends unknown[], R>(
    method: Method<A, R>,
    args: NoInfer<A>,
    change: (data: R) => NoInfer<R>,
  ): void;
  /** The same for the subscriptions with any arguments, such as those of a list. */
  updateAll<A extends unknown[], R>(method: Method<A, R>, change: (data: R) => NoInfer<R>): void;
}

/**
 * The same method, whose calls show their effect at once. When a call has ended, the server's
 * result takes the place of its update. So the update is undone if the call fails.
 *
 * ```ts
 * const rename = withOptimisticUpdate(board.rename, (live, title) =>
 *   live.update(board.view, [], (view) => ({ ...view, title })),
 * );
 * ```
 */
export function withOptimisticUpdate<M extends (...args: never) => Promise<unknown>>(
  method: M,
  update: (live: LiveValues, ...args: Parameters<M>) => void,
): M {
  const call = withOptions(method as unknown as Method<unknown[], unknown>, { isOptimistic: true });
  const optimistic = async (...args: Parameters<M>) => {
    const ends: ((hasSucceeded: boolean) => void)[] = [];
    const hold = (watched: object, change: unknown, key?: (target: MethodTarget) => string) => {
      const target = methodTarget(watched);
      const wanted = key?.(target);
      for (const [own, subscription] of subscriptions.get(target.core) ?? []) {
        const isWanted = wanted === undefined ? subscription.isOf(target) : own === wanted;
        const end = isWanted && subscription.hold(change as Change);
        if (end) ends.push(end);
      }
    };
    const live: LiveValues = {
      update: (watched, own, change) => hold(watched, change, (it) => subscriptionKey(it, own)),
      updateAll: (watched, change) => hold(watched, change),
    };

    let hasSucceeded = false;
    try {
      update(live, ...args);
      const result = await call(...args);
      hasSucceeded = true;
      return result;
    } finally {
      for (const end of ends) end(hasSucceeded);
    }
  };
  return optimistic as unknown as M;
}

type Change = (data: unknown) => unknown;

/** The optimistic updates of one subscription. */
interface Held {
  /** The result that they change. */
  base: State;
  changes: Set<{ change: Change }>;
  unfinished: number;
}

interface State {
  data?: unknown;
  error?: CallError;
  /** What `data` was decoded from. A stream that opens again may begin with the same result. */
  json?: unknown;
  classVersion?: number;
  /** It is aborted when the user changes for whom the method has run. */
  signal?: AbortSignal;
}

type Listener = (state: State) => void;

class Subscription implements LiveValue {
  readonly #target: MethodTarget;
  readonly #args: unknown[];
  readonly #onUnused: () => void;
  readonly #follower: Follower;
  /** A listener that is joining gets nothing yet, because it can be that of the next user. */
  readonly #listeners = new Map<Listener, "joining" | "joined">();
  readonly #decoded: Decoded = new WeakMap();
  readonly #settling = new Set<() => void>();
  /** The last outcome from the server. */
  #newest?: State;
  /** What the listeners have. */
  #state?: State;
  #held?: Held;
  /** The stream, once it has had an outcome or has ended. */
  #stream?: { socket: object; isSettled(): boolean };

  constructor(target: MethodTarget, args: unknown[], onUnused: () => void) {
    this.#target = target;
    this.#args = snapshot(args);
    this.#onUnused = onUnused;
    this.#follower = new Follower(target, {
      read: (link, signal, onOpen) => {
        this.#stream = undefined;
        return this.#read(link, signal, onOpen).finally(() => {
          // After a refusal, the next attempt can itself wait for a call.
          this.#stream = { socket: link.socket, isSettled: () => true };
          this.#checkSettled();
        });
      },
      onError: (error) => this.#accept({ error }),
    });
    target.core.liveValues.add(this);
  }

  add(listener: Listener): () => void {
    const isFirst = this.#listeners.size === 0;
    this.#listeners.set(listener, isFirst ? "joined" : "joining");
    if (!isFirst) void this.#join(listener);

    return () => {
      if (!this.#listeners.delete(listener) || this.#listeners.size > 0) return;
      this.#follower.stop();
      this.#onUnused();
      this.#target.core.liveValues.delete(this);
      this.#checkSettled();
    };
  }

  isOf({ address, method }: MethodTarget): boolean {
    return method === this.#target.method && keyOf(address) === keyOf(this.#target.address);
  }

  settled(socket: object, isOptimistic = false): Promise<void> {
    return new Promise((resolve) => {
      const check = () => {
        const stream = this.#stream?.socket === socket ? this.#stream : undefined;
        const isDone = stream ? stream.isSettled() : this.#newest?.error;
        const isShown = isOptimistic || !this.#held;
        if (!(isDone && isShown) && this.#listeners.size > 0) return;
        this.#settling.delete(check);
        resolve();
      };
      this.#settling.add(check);
      check();
    });
  }

  /** Shows a change until the returned function is called. Without data, it does nothing. */
  hold(change: Change): ((hasSucceeded: boolean) => void) | undefined {
    const state = this.#state;
    if (!state || state.error) return undefined;
    const data = change(state.data);
    const held = (this.#held ??= { base: state, changes: new Set(), unfinished: 0 });
    const entry = { change };
    held.changes.add(entry);
    held.unfinished += 1;
    this.#publish({ ...state, data });

    return (hasSucceeded) => {
      if (this.#held !== held) return;
      if (--held.unfinished === 0) {
        this.#held = undefined;
        this.#publish(this.#newest!);
        this.#checkSettled();
      } else if (!hasSucceeded) {
        held.changes.delete(entry);
        const rest = [...held.changes].reduce((sum, it) => it.change(sum), held.base.data);
        this.#publish({ ...held.base, data: rest });
      }
    };
  }

  #checkSettled(): void {
    for (const check of this.#settling) check();
  }

  #accept(state: State): void {
    this.#newest = state;
    if (state.error) this.#held = undefined;
    if (!this.#held) this.#publish(state);
    if (state.error) this.#checkSettled();
  }

  async #join(listener: Listener): Promise<void> {
    for (let failures = 0, isReported = false; ; failures++) {
      const error = await this.#target.core.session().then(() => undefined, toCallError);
      if (!this.#listeners.has(listener)) return;
      if (!error) break;
      if (!isReported && error.code !== "unreachable") {
        isReported = true;
        notify(listener, { error });
      }
      if (error.code === "closed") return;
      await sleep(backOffMs(failures));
    }

    this.#listeners.set(listener, "joined");
    const state = this.#state;
    if (state && !state.signal?.aborted) notify(listener, state);
    if (state?.error) this.#follower.retry();
  }

  #publish(state: State): void {
    this.#state = state;
    for (const [listener, phase] of this.#listeners) {
      if (phase === "joined" && !state.signal?.aborted) notify(listener, state);
    }
  }

  async #read(link: Link, signal: AbortSignal, onOpen: () => void): Promise<never> {
    const target = this.#target;
    const prepared = await prepare(link, target, this.#args, signal);

    const { socket } = link;
    let last: LiveData | undefined;

    const onResult = async (next: LiveData) => {
      if (next.patch && next.base !== last?.tag) throw unreachable("a patch lacks its base");
      const shown = this.#newest;
      const json = next.patch
        ? applyPatch(last!.result, next.patch)
        : withPartsOf(shown?.json, next.result ?? null);
      last = { ...next, result: json };

      const classVersion = next.class_version;
      if (!shown?.error && json === shown?.json && classVersion === shown?.classVersion) return;
      const learn = (it: "kept" | "fresh" | number) => describe(link, target, it, signal);
      const data = await decodeResult(prepared, last, learn, this.#decoded);
      this.#accept({ data, json, classVersion, signal });
      target.core.noteVersion(target.address.class, classVersion);
    };
    const onFailure = async (problem: Problem) => {
      const error = await withPayload(link, target, prepared, problemError(problem), signal);
      this.#accept({ error, signal });
    };

    return socket.stream({ live: prepared.call, patches: true }, signal, async (exchange) => {
      // Each message counts as unsettled from its arrival until the listeners have it.
      let handled = 0;
      const stream = { socket, isSettled: () => handled === exchange.received() };
      for (;;) {
        const { event, data } = await exchange.next();
        if (event === "end") throw endError(data, {});
        onOpen();
        if (event === "result" || event === "patch") await onResult(data as LiveData);
        if (event === "failure") await onFailure(data as Problem);
        handled += 1;
        this.#stream = stream;
        this.#checkSettled();
      }
    });
  }
}
