// Keeps the calls of one object in their order, without a round trip between them.
//
// A call is sent as soon as the one before it is on its way, and names that one in `after`. The
// gateway runs it when that call has an outcome. If that call must be repeated, the gateway skips
// this one, which then follows the next attempt. So a retry is never overtaken.
import { until } from "./waits.js";

/** Calls of one object that are on their way. */
const SENT_MAX = 16;

/** An attempt that has no reply yet. */
export interface Sent {
  socket: object;
  id: string;
}

/** The unfinished calls of one object. */
export class CallQueue {
  readonly #positions: Position[] = [];
  readonly #onEmpty: () => void;

  constructor(onEmpty: () => void) {
    this.#onEmpty = onEmpty;
  }

  /** Adds a call, which must `leave` in the end. */
  enter(): Position {
    const position = new Position(this.#positions, () => {
      for (const each of this.#positions.slice(0, SENT_MAX)) each.wake?.();
      if (this.#positions.length === 0) this.#onEmpty();
    });
    this.#positions.push(position);
    return position;
  }
}

export class Position {
  /** Ends its present wait. */
  wake?: () => void;
  readonly #all: Position[];
  readonly #onChange: () => void;
  #sent?: Sent;
  #hasLeft = false;

  constructor(all: Position[], onChange: () => void) {
    this.#all = all;
    this.#onChange = onChange;
  }

  /** Whether all earlier calls have ended. */
  get isFirst(): boolean {
    return this.#all[0] === this;
  }

  /** The attempt that this call can follow now. */
  get earlier(): Sent | undefined {
    const index = this.#all.slice(0, SENT_MAX).indexOf(this);
    return index > 0 ? this.#all[index - 1]!.#sent : undefined;
  }

  setSent(sent: Sent | undefined): void {
    this.#sent = sent;
    this.#onChange();
  }

  /** Waits until the queue has changed. */
  changed(signal: AbortSignal): Promise<void> {
    return until(new Promise((resolve) => (this.wake = resolve)), signal);
  }

  leave(): void {
    // An attempt that waits at the gateway can still run, so the next call must follow it.
    this.#hasLeft = true;
    if (!this.#sent) this.#all.splice(this.#all.indexOf(this), 1);
    while (this.#all[0] && this.#all[0].#hasLeft) this.#all.shift();
    this.#onChange();
  }
}
