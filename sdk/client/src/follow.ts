// Keeps a subscription or a connection open. What follows its end depends on the reason:
//
//   a lost socket, an overload    it opens again after a pause; only a lasting overload is reported
//   `user-changed`                it opens at once, for the new user
//   `unauthenticated`             it opens after a pause, if a function can give another token
//   `deleted`                     it opens when this client has created the object again; opening a
//                                 connection earlier could itself create the object
//   `closed`                      it has ended
//   a suspended or missing class  it opens after a pause
//   a failed message              a connection opens after a pause
//   any other, such as `denied`   it opens after this client's next write, which may grant access
//
// New credentials end each of these waits, except that for a deleted object.
import { keyOf, type Change, type ObjectTarget } from "./core.js";
import { amended, CallError, problemError, toCallError, unreachable } from "./errors.js";
import type { End } from "./protocol.js";
import type { Link } from "./session.js";
import { backOffMs, startTimer, until } from "./waits.js";

/** After this many temporary errors of the server in a row, the application hears of them. */
const QUIET_FAILURES_MAX = 3;
/** Errors that pass without an action of this client. */
const PASSING = ["internal", "not-found", "suspended"];

export interface Followed {
  /** Reads the stream until it ends, and calls `onOpen` when the server has accepted it. */
  read(link: Link, signal: AbortSignal, onOpen: () => void): Promise<never>;
  onError(error: CallError): void;
}

/** The error for the event `end`. It is temporary unless its reason is one of `final`. */
export function endError(data: unknown, final: Record<string, string>): CallError {
  const { reason, detail, problem } = data as End;
  if (problem) return problemError(problem, { replayed: true });
  const text = { deleted: "the object was deleted", ...final }[reason];
  return text ? new CallError(reason, detail || text) : unreachable(`the stream ended: ${reason}`);
}

/** Passes an error to the application, or logs it unless it is an ordinary end. */
export function report(handlers: { onError?(error: CallError): void }, error: CallError): void {
  if (handlers.onError) handlers.onError(error);
  else if (!["closed", "user-changed"].includes(error.code)) console.error(error);
}

export class Follower {
  readonly #target: ObjectTarget;
  readonly #followed: Followed;
  readonly #controller = new AbortController();
  /** The errors since the stream was last open. */
  #failures = 0;
  #reportedCode?: string;
  #wasOpen = false;
  // The reply to a write can overtake the end of the stream, so changes are noted all the time.
  #hasChanged = false;
  #life: "first" | "deleted" | "recreated" = "first";
  #wake?: () => void;

  constructor(target: ObjectTarget, followed: Followed) {
    this.#target = target;
    this.#followed = followed;
    const listener = (change: Change) => this.#note(change);
    target.core.changeListeners.add(listener);
    void this.#run().finally(() => target.core.changeListeners.delete(listener));
  }

  stop(): void {
    this.#controller.abort(new CallError("closed", "the stream was closed"));
  }

  /** Opens the stream now, if it has ended. */
  retry(): void {
    this.#hasChanged = true;
    if (this.#life === "deleted") this.#life = "recreated";
    this.#wake?.();
  }

  async #run(): Promise<void> {
    const { signal } = this.#controller;
    while (!signal.aborted) {
      const error = await this.#read().catch(toCallError);
      this.#failures += 1;
      this.#report(error);
      if (error.code === "closed") return;
      if (error.code !== "user-changed") await this.#waitAfter(error);
    }
  }

  async #read(): Promise<never> {
    this.#hasChanged = false;
    this.#wasOpen = false;
    const outer = this.#controller.signal;
    const session = await this.#target.core.sessionWhenOnline(outer);
    return session.run(outer, (signal) =>
      session.retry(signal, (link) => this.#attempt(link, signal)),
    );
  }

  async #attempt(link: Link, signal: AbortSignal): Promise<never> {
    this.#hasChanged = false;
    this.#life = "first";
    try {
      return await this.#followed.read(link, signal, () => {
        this.#wasOpen = true;
        this.#failures = 0;
        this.#reportedCode = undefined;
      });
    } catch (thrown) {
      const error = toCallError(thrown);
      if (await this.#wasRefusedTooEarly(error, signal)) {
        this.#failures += 1;
        return this.#attempt(link, signal);
      }

      const isOfServer = error.retryAfterMs !== undefined && error.code !== "unreachable";
      if (isOfServer && ++this.#failures > QUIET_FAILURES_MAX) this.#report(error);
      throw error;
    }
  }

  /**
   * A stream can overtake the call that grants access, such as `create`. So its first refusal waits
   * for this client's unfinished calls of the object, and does not count if there was a change.
   */
  async #wasRefusedTooEarly({ code }: CallError, signal: AbortSignal): Promise<boolean> {
    if (code !== "denied" || this.#wasOpen || this.#failures > 0) return false;
    const { core, address } = this.#target;
    await core.afterCalls(address, signal);
    return this.#hasChanged;
  }

  #report(error: CallError): void {
    if (this.#controller.signal.aborted || error.code === this.#reportedCode) return;
    this.#reportedCode = error.code;
    this.#followed.onError(amended(error, { mayHaveTakenEffect: false }));
  }

  async #waitAfter({ code }: CallError): Promise<void> {
    if (code === "deleted" && this.#life === "first") this.#life = "deleted";
    const isDue = () => (code === "deleted" ? this.#life === "recreated" : this.#hasChanged);
    if (isDue()) return;

    const isTimed = this.#mayPass(code);
    const timer = isTimed ? startTimer(backOffMs(this.#failures), () => this.retry()) : undefined;
    const due = new Promise<void>((resolve) => (this.#wake = () => isDue() && resolve()));
    await until(due, this.#controller.signal).catch(() => {});
    clearTimeout(timer);
  }

  #mayPass(code: string): boolean {
    if (code === "unauthenticated") return typeof this.#target.core.options.token === "function";
    if (["deleted", "denied", "unexpected-response"].includes(code)) return false;
    return this.#wasOpen || PASSING.includes(code);
  }

  #note(change: Change): void {
    this.#hasChanged = true;
    if (change.kind === "write" && change.object === keyOf(this.#target.address)) {
      if (!change.exists) this.#life = "deleted";
      else if (this.#life === "deleted") this.#life = "recreated";
    }
    this.#wake?.();
  }
}
