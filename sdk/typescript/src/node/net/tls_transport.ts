// Moves the bytes between a TLS session of the host and a stream, which is usually a socket.
import type { AddressInfo } from "node:net";
import type { Duplex } from "node:stream";
import { Session, type Negotiated, type Options, type Progress } from "oprc:net/tls@0.1.0";

import { Socket } from "./socket.js";
import { afterJobs, codedError, payloadOf } from "./system.js";
import type { Transport } from "./transport.js";

/** The nearest code of Node.js for each one of the host. */
const CODES: Record<string, string> = {
  "expired-certificate": "CERT_HAS_EXPIRED",
  "invalid-argument": "ERR_INVALID_ARG_VALUE",
  protocol: "EPROTO",
  "untrusted-certificate": "UNABLE_TO_VERIFY_LEAF_SIGNATURE",
  "wrong-name": "ERR_TLS_CERT_ALTNAME_INVALID",
};

function withNodeErrors<T>(call: () => T): T {
  try {
    return call();
  } catch (thrown) {
    const { code, message } = payloadOf(thrown);
    if (typeof code !== "string") throw thrown;
    const advice = code === "untrusted-certificate" ? "; the option `ca` sets the authorities" : "";
    throw codedError(CODES[code], `${message}${advice}`);
  }
}

export class TlsTransport implements Transport {
  local?: AddressInfo;
  remote?: AddressInfo;
  readonly #stream: Duplex;
  readonly #options: Options;
  readonly #accept: (negotiated: Negotiated) => void;
  readonly #ciphertext: AsyncIterator<Uint8Array>;
  #session?: Session;
  /** What the session has returned last, without the plaintext that has been read. */
  #progress?: Progress;

  /** `accept` can throw to refuse the server, before any plaintext is sent or read. */
  constructor(stream: Duplex, options: Options, accept: (negotiated: Negotiated) => void) {
    this.#stream = stream;
    this.#options = options;
    this.#accept = accept;

    // The stream now carries ciphertext, which is not for its former readers.
    stream.unpipe();
    for (const event of ["data", "readable", "end"]) stream.removeAllListeners(event);
    stream.allowHalfOpen = true;
    this.#ciphertext = stream.iterator({ destroyOnReturn: false });
  }

  async open(): Promise<void> {
    const stream = this.#stream;
    const [session, hello] = withNodeErrors(() => Session.start(this.#options));
    this.#session = session;

    // A caller may resume the stream after handing it over, which would discard its data.
    await afterJobs();
    stream.pause();
    stream.write(hello);
    do {
      await this.#receive();
    } while (this.#progress && !this.#progress.established && !this.#progress.closed);

    const negotiated = session.handshake();
    if (!negotiated) {
      throw codedError("ECONNRESET", "the connection ended during the TLS handshake");
    }
    this.#accept(negotiated);

    if (stream instanceof Socket) {
      this.local = stream.address() as AddressInfo;
      this.remote = {
        address: stream.remoteAddress!,
        family: stream.remoteFamily!,
        port: stream.remotePort!,
      };
    }
  }

  /** Passes the next bytes of the stream to the session. At its end, there is no `#progress`. */
  async #receive(): Promise<void> {
    const { done, value } = await this.#ciphertext.next();
    this.#progress = done ? undefined : withNodeErrors(() => this.#session!.receive(value));
    const answer = this.#progress?.ciphertext;
    if (answer?.length && this.#stream.writable) this.#stream.write(answer);
  }

  async read(): Promise<Uint8Array | undefined> {
    await afterJobs();
    while (this.#progress) {
      const { plaintext, closed } = this.#progress;
      this.#progress.plaintext = new Uint8Array();
      if (plaintext.length > 0) return plaintext;
      if (closed) break;
      await this.#receive();
    }
    return undefined;
  }

  write(bytes: Uint8Array): Promise<void> {
    return new Promise((resolve, reject) => {
      const ciphertext = withNodeErrors(() => this.#session!.send(bytes));
      this.#stream.write(ciphertext, (error) => (error ? reject(error) : resolve()));
    });
  }

  end(): Promise<void> {
    return new Promise((resolve) => this.#stream.end(this.#session!.close(), resolve));
  }

  setKeepAlive(isEnabled: boolean, idleMs: number): void {
    if (this.#stream instanceof Socket) this.#stream.setKeepAlive(isEnabled, idleMs);
  }

  async close(): Promise<void> {
    this.#session?.[Symbol.dispose]();
    this.#stream.destroy();
  }
}
