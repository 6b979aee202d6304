// The status of a client. It is the state of the connection, unless the credentials have failed.
//
// The session keeps dialing with a refused token, and the application keeps being asked for a new
// one. A failure therefore stays until it is mended, so that the status does not flicker.
import { notify } from "./errors.js";

/** The states of a session, which session.ts describes. */
export type ConnectionStatus = Exclude<Status, "unauthenticated">;

/**
 * The state of a client's connection.
 *
 * - `idle`: nothing needs a connection.
 * - `offline`: the connection has failed, and the client tries again.
 * - `unauthenticated`: the server refuses the token, or the function `token` throws although the
 *   server responds. The user must sign in again.
 */
export type Status = "idle" | "connecting" | "connected" | "offline" | "unauthenticated";

/** Whether no call can succeed in this status. */
export function isOutage(status: Status): boolean {
  return status === "offline" || status === "unauthenticated";
}

export class StatusTracker {
  readonly listeners: Set<(status: Status) => void> = new Set();
  current: Status = "idle";
  /** How often an outage has begun, changed its kind or ended. */
  outageChanges = 0;
  readonly #onOutageChange: () => void;
  #connection: ConnectionStatus = "idle";
  /** Whether a handshake was refused even after the application was asked for a new token. */
  #isRefused = false;
  /** What the last exception of the function `token` means. Its next answer clears this. */
  #tokenFailure?: "offline" | "unauthenticated";

  constructor(onOutageChange: () => void) {
    this.#onOutageChange = onOutageChange;
  }

  setConnection(connection: ConnectionStatus): void {
    this.#connection = connection;
    if (connection === "connected") {
      this.#isRefused = false;
      if (this.#tokenFailure === "offline") this.#tokenFailure = undefined;
    }
    this.#update();
  }

  setRefused(isRefused: boolean): void {
    this.#isRefused = isRefused;
    this.#update();
  }

  setTokenFailure(failure: "offline" | "unauthenticated" | undefined): void {
    this.#tokenFailure = failure;
    this.#update();
  }

  #update(): void {
    const previous = this.current;
    const status = this.#tokenFailure ?? (this.#isRefused ? "unauthenticated" : this.#connection);
    if (status === previous) return;
    this.current = status;
    if (isOutage(previous) || isOutage(status)) {
      this.outageChanges += 1;
      this.#onOutageChange();
    }
    // later, because a listener can use the client, which is in the middle of a transition
    queueMicrotask(() => {
      for (const listener of this.listeners) notify(listener, status);
    });
  }
}
