// The state of a client that outlives its users' sessions.
import { amended, CallError, notify, toCallError, unreachable, userChanged } from "./errors.js";
import { isAnyReachable } from "./http.js";
import { CallQueue, type Position } from "./order.js";
import { PendingCalls } from "./pending.js";
import type { Address, ClassDescription } from "./protocol.js";
import { Session, type Owner } from "./session.js";
import { StatusTracker } from "./status.js";
import { userOf } from "./token.js";
import { backOffMs, keepAlive, sleep, startTimer, until } from "./waits.js";

/** After this time without an answer, `token` is asked again. It doubles each time. */
const TOKEN_PATIENCE_MS = 10_000;

/** A JWT or an API key. Nothing stands for a user who is not signed in. */
export type Token = string | null | undefined;

/** What a client tells its function `token`. */
export interface TokenRequest {
  /** The server has refused the last token, so get a new one even if it seems to be fresh. */
  wasRefused: boolean;
}

export interface ClientOptions {
  /** The gateway, or several of one cluster. By default the origin of the page. */
  url?: string | readonly string[];
  /**
   * A function is asked for each call and subscription, for each reconnect, and before its last
   * token expires. So it should keep a token while that is fresh, as OIDC libraries do. It returns
   * nothing if no user is signed in, and throws if it cannot renew the token.
   */
  token?: Token | ((request: TokenRequest) => Token | PromiseLike<Token>);
  /** The time for a call with all its retries; 30 seconds by default. */
  timeoutMs?: number;
  /**
   * A writing call that fails for a transient reason, such as a timeout or an expired token, does
   * not throw. It stays in `pendingCalls` with its error, until a retry ends it or it is discarded.
   */
  keepFailedCalls?: boolean;
}

export interface CallOptions {
  timeoutMs?: number;
  /** Overrides the option of the client. */
  keepFailedCalls?: boolean;
  /**
   * Each call has a random key, so that its retries take effect once. Set it for a single call that
   * must take effect once even if your program restarts and repeats it.
   */
  idempotencyKey?: string;
  /** Stops waiting for the call, which may still take effect. */
  signal?: AbortSignal;
  /** @internal Its optimistic update is shown until it has ended. */
  isOptimistic?: boolean;
}

export interface ObjectTarget {
  core: Core;
  address: Address;
}

export interface MethodTarget extends ObjectTarget {
  method: string;
  options?: CallOptions;
}

/** Something after which a refused stream can succeed. */
export type Change = { kind: "credentials" } | { kind: "write"; object: string; exists: boolean };

export const keyOf = (address: Address): string => `${address.class}/${address.object ?? ""}`;

/** A subscription, as far as calls need it. */
export interface LiveValue {
  /** Resolves when it has an outcome from this socket, and its listeners have the last one. */
  settled(socket: object, isOptimistic?: boolean): Promise<void>;
}

interface Question {
  session: Promise<Session>;
  isOpen: boolean;
}

export class Core implements Owner {
  readonly options: ClientOptions;
  readonly pending: PendingCalls = new PendingCalls();
  readonly status: StatusTracker = new StatusTracker(() => this.#onOutageChange());
  readonly changeListeners: Set<(change: Change) => void> = new Set();
  readonly deploymentListeners: Set<(className: string) => void> = new Set();
  readonly liveValues: Set<LiveValue> = new Set();
  /** The last description of each class. It tells which calls are read-only while offline. */
  readonly descriptions: Map<string, ClassDescription> = new Map();
  readonly #queues = new Map<string, CallQueue>();
  /** The newest version of each class that has answered. */
  readonly #versions = new Map<string, number>();
  /** Until the application has given another one. */
  #refusedToken?: string;
  #current?: { user: string; session: Session };
  /** The newest question to the application's `token`. */
  #question?: Question;
  /** How often the application's `token` has answered. A later answer outdates an exception. */
  #answers = 0;
  /** The application's `token` has thrown in `refresh`, and has not answered since. */
  #mayBeSignedOut = false;
  /** The running check whether a gateway responds. */
  #probe?: Promise<boolean>;
  #closed?: CallError;

  constructor(options: ClientOptions) {
    this.options = options;
  }

  /** Not part of the constructor, because a server that renders a page has no `location`. */
  urls(): string[] {
    const page = globalThis.location?.origin;
    const urls = [this.options.url ?? page ?? []].flat().flatMap((url) => url.split(","));
    const whole = urls.map((url) => (url.startsWith("/") ? page + url : url.trim()));
    if (whole.length === 0 || !whole.every((url) => /^https?:\/\//.test(url))) {
      throw new CallError("invalid", "the client has no valid URL", {
        hint: 'pass one as in createClient({ url: "http://localhost:8080" })',
      });
    }
    return whole.map((url) => url.replace(/\/+$/, ""));
  }

  /** The session of the user whom the application has named last. */
  get lastSession(): Session | undefined {
    return this.#current?.session;
  }

  /**
   * The session of the user who is signed in now. If the application's `token` throws, this fails
   * with `unreachable` while no gateway responds, and otherwise with `unauthenticated`.
   */
  session(): Promise<Session> {
    const answers = this.#answers;
    return this.#askOnce().catch((error) => this.#explain(error, answers));
  }

  /** Like `session`, but asks again while the client is offline. */
  async sessionWhenOnline(signal?: AbortSignal, first?: Promise<Session>): Promise<Session> {
    for (let failures = 0, asked = first; ; failures++, asked = undefined) {
      try {
        return await until(asked ?? this.session(), signal);
      } catch (error) {
        if (toCallError(error).code !== "unreachable") throw error;
        await sleep(backOffMs(failures), signal);
      }
    }
  }

  /** An exception changes no status here, because the session's token may still be valid. */
  renewToken(): Promise<Session> {
    return this.#mayBeSignedOut ? this.session() : this.#askOnce();
  }

  /** Asks for the token although a question is open, whose answer can be for the previous user. */
  async refresh(): Promise<void> {
    const answers = this.#answers;
    try {
      await this.#ask();
      this.status.setRefused(false);
    } catch (error) {
      // Some libraries throw when no user is signed in, but all of them throw while offline.
      if (answers === this.#answers) this.#mayBeSignedOut = true;
      await this.#explain(error, answers);
    } finally {
      this.announce({ kind: "credentials" });
    }
  }

  /** Adds a call to those of its object. Functions have no order. */
  enter(address: Address): Position {
    if (address.object === undefined) return new CallQueue(() => {}).enter();
    const key = keyOf(address);
    const queue = this.#queues.get(key) ?? new CallQueue(() => this.#queues.delete(key));
    this.#queues.set(key, queue);
    return queue.enter();
  }

  /** Waits until the calls of an object so far have ended. */
  async afterCalls(address: Address, signal: AbortSignal): Promise<void> {
    const position = this.enter(address);
    try {
      while (!position.isFirst) await position.changed(signal);
    } finally {
      position.leave();
    }
  }

  noteRefusal(token: string): void {
    this.#refusedToken = token;
  }

  noteVersion(className: string, version: number | undefined): void {
    const known = this.#versions.get(className);
    if (version === undefined || (known !== undefined && version <= known)) return;
    this.#versions.set(className, version);
    if (known === undefined) return;
    for (const listener of this.deploymentListeners) notify(listener, className);
  }

  announce(change: Change): void {
    for (const listener of this.changeListeners) listener(change);
  }

  close(): void {
    this.#closed = new CallError("closed", "the client was closed");
    this.#current?.session.end(this.#closed);
    this.status.setRefused(false);
    this.status.setTokenFailure(undefined);
    this.announce({ kind: "credentials" });
  }

  #onOutageChange(): void {
    this.pending.retryAll();
    // A handshake with the last token can overtake the check for a sign-out.
    if (this.#mayBeSignedOut && this.status.current === "connected") this.session().catch(() => {});
  }

  /** Concurrent callers share one question. */
  #askOnce(): Promise<Session> {
    return this.#question?.isOpen ? this.#question.session : this.#ask();
  }

  /**
   * Throws the failure of a question, after finding out whether the network is its cause. `answers`
   * is the value of `#answers` before the question.
   */
  async #explain(thrown: unknown, answers: number): Promise<never> {
    const error = toCallError(thrown);
    if (error.code !== "unauthenticated") throw error;
    this.#probe ??= isAnyReachable(this.urls()).finally(() => (this.#probe = undefined));
    const isOnline = await this.#probe;
    if (this.#closed) throw this.#closed;

    if (answers === this.#answers) {
      if (isOnline && this.#mayBeSignedOut) this.#sessionOf(null);
      this.status.setTokenFailure(isOnline ? "unauthenticated" : "offline");
    }
    throw isOnline ? error : amended(unreachable(error.detail), { cause: error.cause });
  }

  async #ask(patienceMs = TOKEN_PATIENCE_MS): Promise<Session> {
    if (this.#closed) throw this.#closed;
    this.#question = undefined;
    const { token: source } = this.options;
    let answer;
    try {
      const request = { wasRefused: this.#refusedToken !== undefined };
      answer = typeof source === "function" ? source(request) : source;
    } catch (cause) {
      noToken(cause);
    }
    if (typeof answer !== "object" || answer === null) return this.#sessionOf(answer);

    const user = this.#current?.user;
    const session = new Promise<Session>((resolve, reject) => {
      const timer = startTimer(patienceMs, () => {
        const isNewest = this.#question === question;
        const next = isNewest ? this.#ask(2 * patienceMs) : this.#askOnce();
        // What waits for this answer must not go on as a user who has signed in meanwhile.
        const isSameUser = () => user === undefined || user === this.#current?.user;
        next.then((it) => (isSameUser() ? resolve(it) : reject(userChanged())), reject);
      });
      keepAlive(timer, false);
      Promise.resolve(answer)
        .finally(() => {
          question.isOpen = false;
          clearTimeout(timer);
        })
        .then((token) => {
          return this.#question === question ? this.#sessionOf(token) : this.#overtaken(token);
        }, noToken)
        .then(resolve, reject);
    });
    const question: Question = { session, isOpen: true };
    this.#question = question;
    return session;
  }

  /** The late answer to an earlier question must not bring its user back. */
  async #overtaken(token: Token): Promise<Session> {
    await this.#question?.session;
    if (this.#current?.user !== userOf(checked(token))) throw userChanged();
    return this.#current.session;
  }

  #sessionOf(answer: Token): Session {
    if (this.#closed) throw this.#closed;
    const token = checked(answer);
    this.#answers += 1;
    this.#mayBeSignedOut = false;
    this.status.setTokenFailure(undefined);
    if (token !== this.#refusedToken) this.#refusedToken = undefined;
    const user = userOf(token);
    const previous = this.#current;
    if (previous?.user === user) {
      previous.session.useToken(token);
      return previous.session;
    }

    this.#current = { user, session: new Session(this, token) };
    if (previous) {
      previous.session.end(userChanged());
      this.status.setRefused(false);
      this.announce({ kind: "credentials" });
    }
    return this.#current.session;
  }
}

function noToken(cause: unknown): never {
  throw new CallError("unauthenticated", `cannot get a token: ${String(cause)}`, { cause });
}

/** A browser would reject other characters with a message that shows the token. */
function checked(answer: Token): string {
  const token = String(answer ?? "").trim();
  return /^[\w!#$%&'*+.^`|~-]*$/.test(token)
    ? token
    : noToken('expected a JWT or API key, without "Bearer"');
}
