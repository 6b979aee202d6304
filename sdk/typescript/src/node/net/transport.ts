import type { AddressInfo } from "node:net";

/** The engine and the host copy what they are given, so a large write is made in parts. */
export const WRITE_BYTES = 65_536;

/**
 * The connection below a `Socket`: TCP, or TLS over another stream. The socket awaits `open` first,
 * and then runs at most one `read`, and one `write` or `end`, at a time.
 */
export interface Transport {
  readonly local?: AddressInfo;
  readonly remote?: AddressInfo;
  open(): Promise<void>;
  /** Returns at least one byte, or undefined after the peer's last one. */
  read(): Promise<Uint8Array | undefined>;
  /** Takes at most `WRITE_BYTES`. */
  write(bytes: Uint8Array): Promise<void>;
  /** Closes the sending half. */
  end(): Promise<void>;
  setKeepAlive(isEnabled: boolean, idleMs: number): void;
  /** Frees the connection, in any state. The outcomes of pending operations mean nothing then. */
  close(): Promise<void>;
}
