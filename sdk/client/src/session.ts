// The connection of one user. Each operation belongs to one session and ends with it, so nothing
// that one user has begun continues with the token of another.
//
//   idle        an operation needs the socket                 -> connecting
//   connecting  a handshake succeeds                          -> connected
//               it fails                                      -> offline
//   connected   the socket is lost                            -> offline
//               it is not used                                -> idle
//   offline     the next URL is tried after each pause        -> connected
//               the token is refused, or no operation is left -> idle
import { amended, CallError, toCallError, unreachable } from "./errors.js";
import { findRefusal, type Endpoint } from "./http.js";
import type { ClassDescription } from "./protocol.js";
import { handshake, Socket, type Ending } from "./socket.js";
import type { StatusTracker } from "./status.js";
import { Throttle } from "./throttle.js";
import { isOfVisitor, renewalInMs } from "./token.js";
import {
  backOffMs,
  keepAlive,
  onAbort,
  Semaphore,
  sleep,
  startTimer,
  until,
  type Timer,
} from "./waits.js";

const HANDSHAKE_MS = 10_000;
/** The time for a ping. It doubles after a timeout, because a link can be slow. */
const PATIENCE_MS_MIN = 5_000;
const PATIENCE_MS_MAX = 40_000;
/** With 64 requests in progress, the gateway would read no pings and tokens. */
const CALLS_MAX = 48;

/** What a session needs of its client. */
export interface Owner {
  readonly status: StatusTracker;
  urls(): string[];
  /** Asks the application for its token, and passes that to the session or ends it. */
  renewToken(): Promise<unknown>;
  /** Lets the application know, when it is next asked, that this token will not do. */
  noteRefusal(token: string): void;
}

/** An open socket, with what is valid only as long as it is. */
export interface Link extends Endpoint {
  socket: Socket;
  /** Resolves when the gateway has `token`. */
  renewal: Promise<void>;
  /** The types of classes. A server that starts afresh can use their versions again. */
  descriptions: Map<string, Promise<ClassDescription>>;
}

export class Session {
  readonly calls: Semaphore = new Semaphore(CALLS_MAX);
  /** Those of `calls` that have begun behind another call of their object. */
  followers = 0;
  readonly #owner: Owner;
  readonly #operations = new Set<AbortController>();
  readonly #throttles = new Map<string, Throttle>();
  #token: string;
  #link?: Link;
  #dialing?: { link: Promise<Link>; controller: AbortController };
  #renewalTimer?: Timer;
  #urlIndex = 0;
  #failures = 0;
  #patienceMs = PATIENCE_MS_MIN;
  #end?: CallError;

  constructor(owner: Owner, token: string) {
    this.#owner = owner;
    this.#token = token;
  }

  get isOfVisitor(): boolean {
    return isOfVisitor(this.#token);
  }

  /** Runs an operation. Its signal is aborted with `outer`, and at the end of the session. */
  async run<T>(
    outer: AbortSignal | undefined,
    body: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    if (this.#end) throw this.#end;
    const controller = new AbortController();
    const stopListening = onAbort(outer, () => controller.abort(outer?.reason));
    const release = this.hold(controller);
    try {
      const result = await body(controller.signal);
      if (this.#end) throw amended(this.#end, { mayHaveTakenEffect: true });
      return result;
    } finally {
      stopListening();
      release();
    }
  }

  /** Counts as an operation until the returned function is called. The session's end aborts it. */
  hold(controller: AbortController): () => void {
    if (this.#end) controller.abort(this.#end);
    this.#operations.add(controller);
    return () => {
      this.#operations.delete(controller);
      if (this.#operations.size === 0 && !this.#link && !this.#end) this.#stopDialing();
    };
  }

  /** Repeats an attempt, each time with an open socket, while its failure is temporary. */
  async retry<T>(signal: AbortSignal, attempt: (link: Link) => Promise<T>): Promise<T> {
    for (let failures = 0; ; failures++) {
      signal.throwIfAborted();
      const link = this.#link ?? (await until(this.#dial(), signal));
      await until(link.renewal, signal);
      const start = Date.now();
      try {
        return await attempt(link);
      } catch (thrown) {
        const { code, retryAfterMs } = toCallError(thrown);
        if (retryAfterMs === undefined) throw thrown;
        // This gateway may be cut off from the cluster.
        const isCutOff = failures > 0 && ["no-quorum", "unavailable"].includes(code);
        if (isCutOff && this.#owner.urls().length > 1) link.socket.close("lost");
        // A stream that has lasted for a while has recovered from its earlier failures.
        if (Date.now() - start > PATIENCE_MS_MIN) failures = 0;
        await sleep(retryAfterMs + backOffMs(failures), signal);
      }
    }
  }

  /** Each class has its own, so that one which is overloaded delays no calls of another. */
  throttle(className: string): Throttle {
    if (!this.#throttles.has(className)) this.#throttles.set(className, new Throttle());
    return this.#throttles.get(className)!;
  }

  /** Takes a token of the same user. Later requests wait until the gateway has it. */
  useToken(token: string): void {
    this.#token = token;
    const link = this.#link;
    if (!link || link.token === token) return;
    link.token = token;
    link.renewal = link.renewal.then(async () => {
      if (link.token === token) await this.#synchronize(link, { token });
    });
  }

  end(reason: CallError): void {
    this.#end = reason;
    for (const operation of this.#operations) operation.abort(reason);
    this.#link?.socket.close("unused");
    this.#stopDialing();
  }

  #dial(): Promise<Link> {
    if (!this.#dialing) {
      const controller = new AbortController();
      const link = this.#connect(controller.signal).finally(() => {
        if (this.#dialing?.link === link) this.#dialing = undefined;
      });
      this.#dialing = { link, controller };
    }
    return this.#dialing.link;
  }

  #stopDialing(): void {
    this.#dialing?.controller.abort();
    this.#dialing = undefined;
    this.#owner.status.setConnection("idle");
  }

  /** Tries the URLs in turn, until a gateway accepts the token or refuses it. */
  async #connect(signal: AbortSignal): Promise<Link> {
    const urls = this.#owner.urls();
    for (let refusals = 0; ;) {
      this.#owner.status.setConnection(this.#failures === 0 ? "connecting" : "offline");
      if (this.#failures > 0) {
        await sleep(backOffMs(Math.floor(this.#failures / urls.length)), signal);
        await until(this.#askForToken(), signal);
      }

      const endpoint = { url: urls[this.#urlIndex % urls.length]!, token: this.#token };
      try {
        return await this.#open(endpoint, signal);
      } catch (error) {
        signal.throwIfAborted();
        this.#failures += 1;
        this.#urlIndex += 1;
        const { code } = toCallError(error);
        if (code === "unauthenticated" && refusals++ === 0) {
          this.#owner.noteRefusal(endpoint.token);
          await until(this.#askForToken(), signal);
        }
        // The last socket was dead and not slow, so the next one needs no more time for a ping.
        if (code === "unreachable") this.#patienceMs = PATIENCE_MS_MIN;
        else if (endpoint.token === this.#token || refusals > 2) {
          if (code === "unauthenticated") this.#owner.status.setRefused(true);
          throw error;
        }
      }
    }
  }

  async #open(endpoint: Endpoint, outer: AbortSignal): Promise<Link> {
    const controller = new AbortController();
    const giveUp = () => controller.abort(unreachable(`${endpoint.url} does not answer`));
    const stopListening = onAbort(outer, giveUp);
    const timer = startTimer(HANDSHAKE_MS, giveUp);
    try {
      const webSocket = await handshake(endpoint, controller.signal);
      if (outer.aborted) webSocket.close();
      outer.throwIfAborted();
      return this.#adopt(endpoint, webSocket);
    } catch (error) {
      throw (await findRefusal(endpoint, controller.signal)) ?? error;
    } finally {
      clearTimeout(timer);
      stopListening();
    }
  }

  #adopt(endpoint: Endpoint, webSocket: WebSocket): Link {
    const socket = new Socket(webSocket, this.#patienceMs, {
      onClose: (ending) => this.#closed(ending),
      onRefusal: () => {
        // A visitor has called what needs a token, which says nothing about the socket.
        if (isOfVisitor(link.token)) return false;
        this.#owner.noteRefusal(link.token);
        return true;
      },
    });
    const link: Link = { ...endpoint, socket, renewal: Promise.resolve(), descriptions: new Map() };
    this.#link = link;
    this.#failures = 0;
    void this.#synchronize(link, { ping: true });
    this.useToken(this.#token);
    this.#owner.status.setConnection("connected");
    return link;
  }

  #closed(ending: Ending): void {
    this.#link = undefined;
    clearTimeout(this.#renewalTimer);
    const doubled = Math.min(2 * this.#patienceMs, PATIENCE_MS_MAX);
    this.#patienceMs = ending === "silent" ? doubled : PATIENCE_MS_MIN;
    if (ending !== "unused") {
      this.#failures += 1;
      this.#urlIndex += 1;
    }
    this.#owner.status.setConnection(
      ending !== "unused" && this.#operations.size > 0 ? "offline" : "idle",
    );
  }

  /** Sends a request whose reply has the gateway's time, and plans the renewal by that clock. */
  async #synchronize(link: Link, request: object): Promise<void> {
    try {
      const { result } = await link.socket.request(request);
      this.#planRenewal(link, (result as { now_ms: number }).now_ms - Date.now());
    } catch {
      link.socket.close("lost");
    }
  }

  #planRenewal(link: Link, skewMs: number): void {
    if (link !== this.#link) return;
    clearTimeout(this.#renewalTimer);
    this.#renewalTimer = startTimer(renewalInMs(link.token, Date.now() + skewMs), async () => {
      await this.#askForToken();
      this.#planRenewal(link, skewMs);
    });
    keepAlive(this.#renewalTimer, false);
  }

  /** While the application cannot get a token, the last one serves until a gateway refuses it. */
  async #askForToken(): Promise<void> {
    await this.#owner.renewToken().catch(() => {});
  }
}
