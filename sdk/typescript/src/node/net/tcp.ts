// A TCP connection over `wasi:sockets` 0.3.
import type { AddressInfo } from "node:net";
import { TcpSocket, type Completion, type IpAddress } from "wasi:sockets/types@0.3.0";

import { clearTimeout, setTimeout } from "../../web/timers.js";
import { familyOf, formatAddress } from "./addresses.js";
import { addressesOf } from "./dns.js";
import { afterJobs, systemError } from "./system.js";
import type { Transport } from "./transport.js";

interface Target {
  host: string;
  port: number;
  family?: number;
}

/** Each direction has a stream, and a future that says why the stream has ended. */
interface Connection {
  socket: TcpSocket;
  input: wit.ByteReader;
  received: Completion;
  output: wit.ByteWriter;
  sent: Completion;
}

/** The time that an address gets if the name has another one. It allows for one lost SYN. */
const ATTEMPT_MS = 2000;
const { Stream } = globalThis.wit;
/**
 * The engine has a type `stream<u8>` for each package, in the order of wit/component.wit. Only the
 * first one, that of `wasi:http`, gets a name.
 */
const SOCKET_BYTES = Stream.U8 + 1;

const described = (address: IpAddress, port: number): AddressInfo => ({
  address: formatAddress(address),
  family: `IPv${familyOf(address)}`,
  port,
});

async function throwIfFailed(completion: Completion, syscall: string): Promise<void> {
  const outcome = await completion.read();
  if (outcome.tag === "err") throw systemError(outcome.val, syscall);
}

export class TcpTransport implements Transport {
  local?: AddressInfo;
  remote?: AddressInfo;
  readonly #target: Target;
  #connecting?: wit.Pending<void>;
  #connection?: Connection;
  #writing?: Promise<number>;
  #isClosed = false;

  constructor(target: Target) {
    this.#target = target;
  }

  /** Tries the addresses of the host in their order. */
  async open(): Promise<void> {
    const { host, port, family } = this.#target;
    const addresses = await addressesOf(host, family);
    const errors = [];
    for (const address of addresses) {
      if (this.#isClosed) return;
      try {
        return await this.#connect(address, address === addresses.at(-1));
      } catch (thrown) {
        const text = formatAddress(address);
        const error = systemError(thrown, "connect", `${text}:${port}`);
        errors.push(Object.assign(error, { address: text, port }));
      }
    }
    // If the manifest allows one of the addresses, its failure is the one that matters.
    throw errors.findLast(({ code }) => code !== "EACCES") ?? errors[0];
  }

  async #connect(address: IpAddress, isLast: boolean): Promise<void> {
    const { tag } = address;
    const { port } = this.#target;
    const socket = TcpSocket.create(tag);
    const connecting = socket.connect({
      tag,
      val: { address: address.val, port, flowInfo: 0, scopeId: 0 },
    });
    const timer = isLast ? undefined : setTimeout(() => connecting.cancel?.(), ATTEMPT_MS);
    this.#connecting = connecting;
    try {
      await connecting;
      if (this.#isClosed) return;

      const local = socket.getLocalAddress().val;
      this.local = described({ tag, val: local.address }, local.port);
      this.remote = described(address, port);

      const [input, received] = socket.receive();
      const { readable, writable: output } = Stream(SOCKET_BYTES);
      this.#connection = { socket, input, received, output, sent: socket.send(readable) };
    } finally {
      clearTimeout(timer);
      if (!this.#connection) socket[Symbol.dispose]();
    }
  }

  async read(): Promise<Uint8Array | undefined> {
    const { input, received } = this.#connection!;
    await afterJobs();
    while (!this.#isClosed) {
      const { done, value } = await input.next();
      if (done) break;
      // The copy frees the buffer of the read, which is large also for a few bytes.
      if (value.length > 0) return value.slice();
    }
    await throwIfFailed(received, "read");
    return undefined;
  }

  async write(bytes: Uint8Array): Promise<void> {
    const { output, sent } = this.#connection!;
    for (let start = 0; start < bytes.length && !this.#isClosed;) {
      this.#writing = output.write(bytes.subarray(start));
      const count = await this.#writing;
      this.#writing = undefined;
      if (count === 0) {
        await throwIfFailed(sent, "write");
        throw systemError({ tag: "connection-broken" }, "write");
      }
      start += count;
    }
  }

  async end(): Promise<void> {
    const { output, sent } = this.#connection!;
    output.drop();
    await throwIfFailed(sent, "shutdown");
  }

  setKeepAlive(isEnabled: boolean, idleMs: number): void {
    const { socket } = this.#connection!;
    socket.setKeepAliveEnabled(isEnabled);
    if (idleMs >= 1000) socket.setKeepAliveIdleTime(BigInt(Math.floor(idleMs)) * 1_000_000n);
  }

  /** A stream or future can be dropped only while none of its operations is pending. */
  async close(): Promise<void> {
    this.#isClosed = true;
    // After this, `#writing` is set only if the write is blocked.
    await afterJobs();
    if (!this.#connection) return this.#connecting?.cancel?.();

    const { socket, input, received, output, sent } = this.#connection;
    if (this.#writing) output.cancelWrite();
    await Promise.allSettled([this.#writing, input.return()]);
    output.drop();

    await Promise.all([received.read(), sent.read()]);
    received.drop();
    sent.drop();
    socket[Symbol.dispose]();
  }
}
