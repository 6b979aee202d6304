// The output of the tasks that a call starts.
import { abortable, afterStart, Call } from "./call.js";
import { methodTarget, objectTarget } from "./client.js";
import type { CallOptions, ObjectTarget } from "./core.js";
import { CallError } from "./errors.js";
import { endError } from "./follow.js";
import { rounded } from "./json.js";
import type { End } from "./protocol.js";
import type { Session } from "./session.js";
import type { Exchange } from "./socket.js";
import type { Method } from "./types.js";
import { onAbort } from "./waits.js";

/** What a task has emitted. */
export interface Output {
  /** The key of the task. */
  task: string;
  /** A task that runs again begins its output again, with a higher number. */
  attempt: number;
  topic: string;
  payload: unknown;
}

interface FinishedCall {
  target: ObjectTarget;
  key: string;
  session: Session;
}

const FINAL = { failed: "the task has failed", cancelled: "the task was cancelled" };

/**
 * Calls a method when the loop over the result begins, and yields what the tasks that it starts
 * emit, until they have ended. Leaving the loop does not stop them.
 */
export async function* streamOutput<A extends unknown[]>(
  method: Method<A, unknown>,
  args: NoInfer<A>,
  options: CallOptions = {},
): AsyncGenerator<Output, void> {
  const call = await startTasks(method, args, options);
  yield* outputOf(call, call.target.options?.signal);
}

/** Yields the output for an earlier call of the same user from its beginning, as after a reload. */
export async function* resumeOutput(
  object: object,
  idempotencyKey: string,
  options: Pick<CallOptions, "signal"> = {},
): AsyncGenerator<Output, void> {
  const target = objectTarget(object);
  const find = ({ signal }: AbortController) => target.core.sessionWhenOnline(signal);
  const session = await abortable(options.signal, find).catch(afterStart);
  yield* outputOf({ target, key: idempotencyKey, session }, options.signal);
}

export async function startTasks(
  method: object,
  args: unknown[],
  options: CallOptions,
): Promise<Call> {
  const target = methodTarget(method);
  if (target.address.object === undefined) {
    throw new TypeError(`${target.method} is a function, and only methods of objects start tasks`);
  }
  const call = new Call({ ...target, options: { ...target.options, ...options } }, args);
  await call.run();
  return call;
}

/** Yields the output for a finished call from its beginning, each piece once. */
export async function* outputOf(
  call: FinishedCall,
  outer?: AbortSignal,
): AsyncGenerator<Output, void> {
  const { readable, writable } = new TransformStream<Output, Output>();
  const reader = readable.getReader();
  const writer = writable.getWriter();
  const controller = new AbortController();
  const stopListening = onAbort(outer, () => controller.abort(outer?.reason));

  const reading = abortable(controller.signal, ({ signal }) => read(call, writer, signal));
  // Both fail if the loop was left.
  reading
    .then(
      () => writer.close(),
      (error) => writer.abort(error),
    )
    .catch(() => {});
  try {
    for (;;) {
      const { done, value } = await reader.read().catch(afterStart);
      if (done) return;
      yield value;
    }
  } finally {
    stopListening();
    controller.abort();
    await reader.cancel().catch(() => {});
  }
}

async function read(
  call: FinishedCall,
  writer: WritableStreamDefaultWriter<Output>,
  outer: AbortSignal,
) {
  const output = { ...call.target.address, idempotency_key: call.key };
  let since: string | undefined;
  const forward = async (exchange: Exchange) => {
    for (;;) {
      const { event, data, position } = await exchange.next();
      if (event === "gap") throw new CallError("gap", "the server no longer has all the output");
      if (event === "end" && (data as End).reason === "finished") return;
      if (event === "end") throw endError(data, FINAL);
      if (event === "output") await writer.write(rounded(data) as Output);
      since = position ?? since;
    }
  };

  const { session } = call;
  await session.run(outer, (signal) =>
    session.retry(signal, ({ socket }) =>
      socket.stream({ output: { ...output, since } }, signal, forward),
    ),
  );
}
