import {
  Event,
  EventTarget,
  getEventAttributeValue,
  setErrorHandler,
  setEventAttributeValue,
  setWarningHandler,
} from "event-target-shim";

import { fail } from "../runtime/failure.js";
import { setTimeout } from "./timers.js";

setErrorHandler((error) => fail(error));
setWarningHandler(() => {});

export { Event, EventTarget };

export class CustomEvent extends Event {
  readonly detail: unknown;

  constructor(type: string, options?: CustomEventInit<unknown>) {
    super(type, options);
    this.detail = options?.detail ?? null;
  }
}

function abort(
  signal: AbortSignal,
  reason: unknown = new DOMException("This operation was aborted", "AbortError"),
): AbortSignal {
  if (!signal.aborted) {
    Object.assign(signal, { aborted: true, reason }).dispatchEvent(new Event("abort"));
  }
  return signal;
}

export class AbortSignal extends EventTarget {
  aborted = false;
  reason: unknown;

  static abort(reason?: unknown) {
    return abort(new AbortSignal(), reason);
  }

  static timeout(ms: number) {
    const signal = new AbortSignal();
    setTimeout(
      () =>
        abort(signal, new DOMException("The operation was aborted due to timeout", "TimeoutError")),
      ms,
    );
    return signal;
  }

  static any(sources: Iterable<AbortSignal>) {
    const signal = new AbortSignal();
    for (const source of sources) {
      if (source.aborted) return abort(signal, source.reason);
      source.addEventListener("abort", () => abort(signal, source.reason));
    }
    return signal;
  }

  get onabort() {
    return getEventAttributeValue(this, "abort");
  }

  set onabort(listener) {
    setEventAttributeValue(this, "abort", listener);
  }

  throwIfAborted() {
    if (this.aborted) throw this.reason;
  }
}

export class AbortController {
  signal = new AbortSignal();

  abort(reason?: unknown) {
    abort(this.signal, reason);
  }
}
