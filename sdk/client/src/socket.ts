// One WebSocket to a gateway, from its handshake to its end. It carries exchanges: a request and
// the messages that repeat its id.
//
// While there are exchanges, a silent gateway is pinged and then given up, and Node.js keeps
// running. Without any, the socket closes after a while.
import { amended, CallError, problemError, unreachable } from "./errors.js";
import type { Endpoint } from "./http.js";
import { parse, stringify } from "./json.js";
import type { Message } from "./protocol.js";
import { keepAlive, until, type Timer } from "./waits.js";

/** The gateway closes the socket at 64 KiB. The rest is for the id and the options. */
const REQUEST_BYTES_MAX = 65_450;
const IDLE_TICKS_MAX = 6;

export type Ending = "lost" | "silent" | "unused";

export function fitsSocket(request: object): boolean {
  return new TextEncoder().encode(stringify(request)).length <= REQUEST_BYTES_MAX;
}

export function checkSize(request: object): void {
  if (fitsSocket(request)) return;
  throw new CallError("payload-too-large", "a message on the WebSocket is limited to 64 KiB", {
    hint: "pass large values in a call",
  });
}

/** Node.js gets the package `ws`, because its own `WebSocket` always keeps the process running. */
async function createWebSocket({ url, token }: Endpoint): Promise<WebSocket> {
  const address = `${url.replace(/^http/, "ws")}/api/v1/ws`;
  const protocols = token ? ["oprc.v1", `oprc.bearer.${token}`] : ["oprc.v1"];
  if (!globalThis.process?.versions?.node) return new WebSocket(address, protocols);

  const { default: NodeWebSocket } = await import("ws");
  const socket = new NodeWebSocket(address, protocols);
  socket.once("upgrade", (response) => response.socket.unref());
  // `close` would wait for the answer of a dead server, with a timer that keeps the process too.
  const close = socket.close.bind(socket);
  socket.close = () => {
    close();
    socket.terminate();
  };
  return socket as unknown as WebSocket;
}

/** Resolves when the handshake has succeeded. */
export async function handshake(endpoint: Endpoint, signal: AbortSignal): Promise<WebSocket> {
  const socket = await createWebSocket(endpoint);
  const opened = new Promise((resolve, reject) => {
    socket.addEventListener("open", resolve);
    socket.addEventListener("error", () => reject(unreachable(`cannot reach ${endpoint.url}`)));
  });
  try {
    await until(opened, signal);
    return socket;
  } catch (error) {
    socket.close();
    throw error;
  }
}

export interface Exchange {
  /** Waits for the next message. Throws if it is an error, or if the socket has closed. */
  next(): Promise<Message>;
  /** Sends another message with the same id, unless the gateway has ended the exchange. */
  send(message: object): void;
  /** The number of messages that have arrived so far. */
  received(): number;
}

/** What a socket tells its session. */
export interface SocketOwner {
  onClose(ending: Ending): void;
  /** The gateway has refused the token. Returns whether the next handshake may have another. */
  onRefusal(): boolean;
}

export class Socket {
  readonly #socket: WebSocket;
  readonly #owner: SocketOwner;
  readonly #receivers = new Map<unknown, (item: Message | CallError) => void>();
  readonly #ticks: Timer;
  #lastId = 0;
  #silentTicks = 0;
  #idleTicks = 0;
  #isClosed = false;
  readonly #onLoss = (): void => this.close("lost");

  constructor(socket: WebSocket, tickMs: number, owner: SocketOwner) {
    this.#socket = socket;
    this.#owner = owner;
    this.#ticks = setInterval(() => this.#tick(), tickMs);
    keepAlive(this.#ticks, false);
    socket.addEventListener("message", ({ data }) => this.#receive(data));
    socket.addEventListener("close", this.#onLoss);
    // A browser knows at once that its network has gone, but can leave the socket open.
    globalThis.addEventListener?.("offline", this.#onLoss);
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** The id of the request that was sent last. */
  get lastId(): string {
    return String(this.#lastId);
  }

  /** Sends a request that has a single reply, before it returns. */
  request(request: object, signal?: AbortSignal): Promise<Message> {
    return this.#exchange(request, signal, (exchange) => exchange.next());
  }

  /** Opens a stream for as long as `read` runs. */
  stream<T>(request: object, signal: AbortSignal, read: (it: Exchange) => Promise<T>): Promise<T> {
    checkSize(request);
    return this.#exchange(request, signal, (exchange) =>
      read(exchange).finally(() => exchange.send({ unsubscribe: true })),
    );
  }

  /**
   * Passes an error of the gateway to `receive`. If the gateway has refused the token, the error
   * becomes temporary and the socket closes: only the refusal of the next handshake is final.
   */
  deliver(error: CallError, receive: (error: CallError) => void): void {
    if (error.code !== "unauthenticated" || !this.#owner.onRefusal()) return receive(error);
    receive(amended(error, { retryAfterMs: 0 }));
    this.close("lost");
  }

  close(ending: Ending): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    clearInterval(this.#ticks);
    globalThis.removeEventListener?.("offline", this.#onLoss);
    this.#socket.close();
    this.#owner.onClose(ending);
    for (const receive of this.#receivers.values()) {
      receive(unreachable("the connection was lost before the reply", true));
    }
  }

  async #exchange<T>(
    request: object,
    signal: AbortSignal | undefined,
    read: (exchange: Exchange) => Promise<T>,
  ): Promise<T> {
    signal?.throwIfAborted();
    if (this.#isClosed) throw unreachable("the connection was lost");

    const id = String(++this.#lastId);
    const inbox: (Message | CallError)[] = [];
    let wake: (() => void) | undefined;
    let hasEnded = false;
    let received = 0;
    const send = (message: object) => {
      if (!hasEnded) this.#send({ id, ...message });
    };
    const next = async () => {
      if (inbox.length === 0) {
        await until(new Promise<void>((resolve) => (wake = resolve)), signal).catch(() => {});
      }
      if (signal?.aborted) throw amended(signal.reason, { mayHaveTakenEffect: true });
      const item = inbox.shift()!;
      if (item instanceof CallError) throw item;
      return item;
    };

    this.#receivers.set(id, (item) => {
      hasEnded = item instanceof CallError || !item.event || item.event === "end";
      inbox.push(item);
      received += 1;
      wake?.();
    });
    this.#idleTicks = 0;
    keepAlive(this.#ticks, true);
    try {
      send(request);
      return await read({ next, send, received: () => received });
    } finally {
      this.#receivers.delete(id);
      keepAlive(this.#ticks, this.#receivers.size > 0);
    }
  }

  #send(message: object): void {
    if (!this.#isClosed) this.#socket.send(stringify(message));
  }

  #receive(text: string): void {
    this.#silentTicks = 0;
    let message: Message;
    try {
      message = parse(text) as Message;
    } catch {
      return this.close("lost");
    }

    const receive = this.#receivers.get(message.id);
    const error = message.error && problemError(message.error, message);
    if (error) this.deliver(error, (it) => receive?.(it));
    else receive?.(message);
  }

  /** Counts ticks and not time, because browsers suspend the timers of hidden pages. */
  #tick(): void {
    if (this.#receivers.size === 0) {
      if (++this.#idleTicks > IDLE_TICKS_MAX) this.close("unused");
      return;
    }
    this.#silentTicks += 1;
    if (this.#silentTicks === 2) this.#send({ id: "ping", ping: true });
    if (this.#silentTicks > 2) this.close("silent");
  }
}
