// Subscriptions to read-only methods. Equal ones of a client share one stream.
import { methodTarget } from "./client.js";
import { keyOf, type Core, type MethodTarget } from "./core.js";
import { notify, problemError, toCallError, type CallError } from "./errors.js";
import { endError, Follower, report } from "./follow.js";
import { stringify } from "./json.js";
import type { Problem, Returned } from "./protocol.js";
import type { Link } from "./session.js";
import { decodeResult, describe, prepare, withPayload } from "./signature.js";
import type { Method } from "./types.js";
import { fingerprint, snapshot } from "./values.js";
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

interface State {
  data?: unknown;
  error?: CallError;
  /** The JSON of `data`. A stream that opens again begins with a result that may be the same. */
  text?: string;
  /** It is aborted when the user changes for whom the method has run. */
  signal?: AbortSignal;
}

type Listener = (state: State) => void;

class Subscription {
  readonly #target: MethodTarget;
  readonly #args: unknown[];
  readonly #onUnused: () => void;
  readonly #follower: Follower;
  /** A listener that is joining gets nothing yet, because it can be that of the next user. */
  readonly #listeners = new Map<Listener, "joining" | "joined">();
  #state?: State;

  constructor(target: MethodTarget, args: unknown[], onUnused: () => void) {
    this.#target = target;
    this.#args = snapshot(args);
    this.#onUnused = onUnused;
    this.#follower = new Follower(target, {
      read: (link, signal, onOpen) => this.#read(link, signal, onOpen),
      onError: (error) => this.#publish({ error }),
    });
  }

  add(listener: Listener): () => void {
    const isFirst = this.#listeners.size === 0;
    this.#listeners.set(listener, isFirst ? "joined" : "joining");
    if (!isFirst) void this.#join(listener);

    return () => {
      if (!this.#listeners.delete(listener) || this.#listeners.size > 0) return;
      this.#follower.stop();
      this.#onUnused();
    };
  }

  async #join(listener: Listener): Promise<void> {
    for (let failures = 0; ; failures++) {
      const error = await this.#target.core.session().then(() => undefined, toCallError);
      if (!this.#listeners.has(listener)) return;
      if (!error) break;
      if (failures === 0) notify(listener, { error });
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

    const onResult = async (returned: Returned) => {
      const text = stringify([returned.class_version, returned.result]);
      if (text === this.#state?.text) return;
      const data = await decodeResult(prepared, returned, (it) =>
        describe(link, target, it, signal),
      );
      this.#publish({ data, text, signal });
    };
    const onFailure = async (problem: Problem) => {
      const error = await withPayload(link, target, prepared, problemError(problem), signal);
      this.#publish({ error, signal });
    };

    return link.socket.stream({ live: prepared.call }, signal, async (exchange) => {
      for (;;) {
        const { event, data } = await exchange.next();
        if (event === "end") throw endError(data, {});
        onOpen();
        if (event === "result") await onResult(data as Returned);
        if (event === "failure") await onFailure(data as Problem);
      }
    });
  }
}
