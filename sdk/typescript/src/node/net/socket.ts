// `net.Socket`: a stream of Node.js over a `Transport`.
//
//   idle --connect--> opening --> open
//
// `destroy` leads from each state back to `idle`, and so does a failure. Reads and writes wait for
// `open`. `Duplex` does the buffering, the back pressure and the half close.
import { Buffer } from "node:buffer";
import { addAbortSignal, Duplex, type DuplexOptions } from "node:stream";

import { notAvailable } from "../../runtime/missing.js";
import { currentFrames, type Frame } from "../../runtime/stack.js";
import { watchSending } from "../../runtime/with_promises.js";
import { clearTimeout, setTimeout } from "../../web/timers.js";
import { codedError, report, requireNetwork, type Callback } from "./system.js";
import { TcpTransport } from "./tcp.js";
import { WRITE_BYTES, type Transport } from "./transport.js";

export interface SocketOptions extends Pick<
  DuplexOptions,
  "allowHalfOpen" | "highWaterMark" | "signal"
> {
  host?: string;
  port?: number | string;
  path?: string;
  family?: number;
  timeout?: number;
  keepAlive?: boolean;
  keepAliveInitialDelay?: number;
}

type Listener = () => void;
type State = { name: "idle" } | { name: "opening" | "open"; transport: Transport };

const closedError = () => codedError("ERR_SOCKET_CLOSED", "the socket is closed");

/** Throws if one of the named options is set: ignoring it would change what the program does. */
export function rejectOptions(module: string, options: object, names: string[]): void {
  const name = names.find((it) => Reflect.get(options, it));
  if (name) throw notAvailable(`the option ${name} of ${module}`);
}

/** Reads the arguments of `connect`: a path or a port and host, options, and a listener. */
export function connectArguments(args: unknown[]): [SocketOptions, Listener | undefined] {
  const [first, second] = args;
  const options: SocketOptions = {};
  if (typeof first === "string" && Number.isNaN(Number(first))) options.path = first;
  else if (typeof first === "string" || typeof first === "number") options.port = first;
  if (typeof second === "string") options.host = second;

  Object.assign(options, ...args.filter((it) => typeof it === "object"));
  return [options, args.find((it): it is Listener => typeof it === "function")];
}

export class Socket extends Duplex {
  bytesRead = 0;
  bytesWritten = 0;
  timeout?: number;
  /** The name that was connected to, which TLS verifies by default. */
  targetHost?: string;
  #state: State = { name: "idle" };
  /** What runs when the connection opens, or when the socket is destroyed before that. */
  #waiting: Listener[] = [];
  #idleTimer?: ReturnType<typeof setTimeout>;
  /** The code that has opened the connection. */
  #origin?: Frame;
  readonly #signal?: AbortSignal;

  constructor(options: SocketOptions = {}) {
    const { allowHalfOpen = false, highWaterMark, signal } = options;
    super({ allowHalfOpen, highWaterMark, emitClose: false });
    if (signal) addAbortSignal(signal, this);
    this.#signal = signal;
    rejectOptions("node:net", options, ["blockList", "fd", "onread"]);
    if (options.keepAlive) this.setKeepAlive(true, options.keepAliveInitialDelay);
  }

  connect(...args: unknown[]): this {
    const [options, listener] = connectArguments(args);
    if (options.path) throw notAvailable(`the Unix socket ${options.path}`);
    rejectOptions("node:net", options, ["localAddress", "localPort", "lookup"]);
    const port = Number(options.port);
    if (!Number.isInteger(port) || port < 0 || port > 65_535) {
      const message = `the port must be from 0 to 65535, but is ${options.port}`;
      throw codedError("ERR_SOCKET_BAD_PORT", message, RangeError);
    }

    if (listener) this.once("connect", listener);
    const target = { host: options.host || "localhost", port, family: options.family };
    this.targetHost = target.host;
    this.openTransport(new TcpTransport(target), ["connect", "ready"]);
    return this;
  }

  /** Opens the transport, and then emits these events. */
  protected openTransport(transport: Transport, events: string[]): void {
    requireNetwork();
    if (this.#transport) throw codedError("EISCONN", "the socket already has a connection");
    if (this.#signal?.aborted) return;
    // oxlint-disable-next-line no-underscore-dangle -- the name is that of Node.js
    if (this.destroyed) this._undestroy();
    const frames = currentFrames();
    this.#origin = frames.find(({ isOwn }) => isOwn) ?? frames[0];
    this.#state = { name: "opening", transport };
    this.#restartIdleTimer();

    this.#continueAfter(transport.open(), () => {
      this.#state = { name: "open", transport };
      for (const proceed of this.#waiting.splice(0)) proceed();
      for (const event of events) this.emit(event);
      // A socket that nothing reads still has to notice the end of the connection.
      this.read(0);
    });
  }

  /** A method of `Duplex` that its types lack. */
  declare _undestroy: () => void;

  get #transport(): Transport | undefined {
    return this.#state.name === "idle" ? undefined : this.#state.transport;
  }

  /** Calls `use` once the connection is open, or without a transport if it never will be. */
  #whenOpen(use: (transport?: Transport) => void): void {
    if (this.#state.name === "open") use(this.#transport);
    else this.#waiting.push(() => use(this.#transport));
  }

  /** A failure of `work` destroys the socket. If that has happened, the outcome is dropped. */
  #continueAfter<T>(work: Promise<T>, proceed: (value?: T) => void): void {
    const transport = this.#transport;
    report(work, (error, value) => {
      if (this.#transport !== transport) return;
      this.#restartIdleTimer();
      if (error) this.destroy(error);
      else proceed(value);
    });
  }

  override _read(): void {
    this.#whenOpen((transport) => {
      if (!transport) return;
      this.#continueAfter(transport.read(), (bytes) => {
        this.bytesRead += bytes?.length ?? 0;
        this.push(bytes ? Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length) : null);
        if (!bytes) this.read(0);
      });
    });
  }

  /**
   * Sends the writes of one job together. WASI cannot turn off Nagle's algorithm, so a second small
   * write would wait for the delayed acknowledgement of the first.
   */
  override write(...args: unknown[]): boolean {
    if (!this.writableCorked) {
      this.cork();
      queueMicrotask(() => this.uncork());
    }
    return Reflect.apply(super.write, this, args);
  }

  /** Node.js would have sent the writes that are held back. */
  override destroy(...args: [error?: Error]): this {
    this.uncork();
    return super.destroy(...args);
  }

  override _writev(parts: { chunk: Buffer }[], callback: Callback): void {
    const bytes =
      parts.length === 1 ? parts[0].chunk : Buffer.concat(parts.map(({ chunk }) => chunk));
    if (!this.#transport) return callback(closedError());

    this.bytesWritten += bytes.length;
    const sending = new Promise<void>((resolve) => {
      this.#whenOpen((transport) => resolve(this.#send(transport, bytes)));
    });
    const sent = report(sending, callback);
    // A method that returns before its bytes are sent gets a warning.
    if (this.#origin) watchSending(sent, this.#origin);
  }

  async #send(transport: Transport | undefined, bytes: Uint8Array): Promise<void> {
    if (!transport) throw closedError();
    for (let start = 0; start < bytes.length; start += WRITE_BYTES) {
      await transport.write(bytes.subarray(start, start + WRITE_BYTES));
      if (this.#transport !== transport) throw closedError();
      this.#restartIdleTimer();
    }
  }

  override _final(callback: Callback): void {
    if (!this.#transport) return callback(null);
    this.#whenOpen((transport) => {
      if (transport) this.#continueAfter(transport.end(), () => callback(null));
    });
  }

  override _destroy(error: Error | null, callback: Callback): void {
    const transport = this.#transport;
    this.#state = { name: "idle" };
    clearTimeout(this.#idleTimer);
    for (const proceed of this.#waiting.splice(0)) proceed();

    // As in Node.js, `error` comes at once, and `close` when the connection is freed.
    callback(error);
    report(transport?.close() ?? Promise.resolve(), (failure) => {
      if (failure) throw failure;
      this.emit("close", Boolean(error));
    });
  }

  destroySoon(): void {
    this.end(() => this.destroy());
  }

  /** Emits `timeout` after this time without traffic, but keeps the connection. 0 means never. */
  setTimeout(ms: number, listener?: Listener): this {
    this.timeout = ms;
    if (listener && ms) this.once("timeout", listener);
    else if (listener) this.off("timeout", listener);
    this.#restartIdleTimer();
    return this;
  }

  #restartIdleTimer(): void {
    clearTimeout(this.#idleTimer);
    if (!this.timeout || !this.#transport) return;
    this.#idleTimer = setTimeout(() => this.emit("timeout"), Math.min(this.timeout, 2 ** 31 - 1));
  }

  setKeepAlive(isEnabled = false, idleMs = 0): this {
    this.#whenOpen((transport) => transport?.setKeepAlive(Boolean(isEnabled), idleMs));
    return this;
  }

  /** WASI has no such option. */
  setNoDelay(): this {
    return this;
  }

  /** No socket keeps a call running. */
  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }

  get connecting(): boolean {
    return this.#state.name === "opening";
  }

  get pending(): boolean {
    return this.#state.name !== "open";
  }

  get readyState(): string {
    if (this.connecting) return "opening";
    if (this.readable) return this.writable ? "open" : "readOnly";
    return this.writable ? "writeOnly" : "closed";
  }

  get bufferSize(): number {
    return this.writableLength;
  }

  address() {
    return this.#transport?.local ?? {};
  }

  get localAddress() {
    return this.#transport?.local?.address;
  }

  get localFamily() {
    return this.#transport?.local?.family;
  }

  get localPort() {
    return this.#transport?.local?.port;
  }

  get remoteAddress() {
    return this.#transport?.remote?.address;
  }

  get remoteFamily() {
    return this.#transport?.remote?.family;
  }

  get remotePort() {
    return this.#transport?.remote?.port;
  }
}
