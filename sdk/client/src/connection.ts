// Connections to objects, which their methods list, send to and close.
import { objectTarget } from "./client.js";
import { CallError, notify } from "./errors.js";
import { endError, Follower, report } from "./follow.js";
import { fromBase64, toBase64 } from "./json.js";
import { checkSize, type Exchange } from "./socket.js";

/** Messages that wait while the connection opens. */
const UNSENT_MAX = 256;

export interface ConnectionHandlers {
  onMessage?(message: string | Uint8Array): void;
  /** The object has accepted the connection under this id. Each reconnect has another. */
  onOpen?(id: string): void;
  /** The connection is no longer open. Unless an error follows, the client connects again. */
  onClose?(): void;
  /** The connection was refused or ended. By default this is logged. */
  onError?(error: CallError): void;
}

export interface Connection {
  /**
   * Sends a message, at most once. It waits while the client connects. After an error of the
   * connection, it throws that error until the connection is open again.
   */
  send(message: string | Uint8Array): void;
  close(): void;
}

/** Connects to an object, and again after each loss of the connection. */
export function connect(object: object, handlers: ConnectionHandlers = {}): Connection {
  const target = objectTarget(object);
  const unsent: object[] = [];
  let open: Exchange | undefined;
  let failure: CallError | undefined;

  const receive = async (exchange: Exchange, onOpen: () => void): Promise<never> => {
    for (;;) {
      const { event, data } = await exchange.next();
      if (event === "end") throw endError(data, { closed: "the object has closed the connection" });
      if (event === "open") {
        onOpen();
        open = exchange;
        failure = undefined;
        for (const message of unsent.splice(0)) exchange.send(message);
        notify((id) => handlers.onOpen?.(id), (data as { connection: string }).connection);
      } else if (event === "message") {
        const { text, bytes } = data as { text?: string; bytes: string };
        notify((message) => handlers.onMessage?.(message), text ?? fromBase64(bytes));
      }
    }
  };
  const onLoss = () => {
    if (!open) return;
    open = undefined;
    notify(() => handlers.onClose?.(), undefined);
  };

  const follower = new Follower(target, {
    read: ({ socket }, signal, onOpen) =>
      socket.stream({ connect: target.address }, signal, (it) =>
        receive(it, onOpen).finally(onLoss),
      ),
    onError(error) {
      // The next connection can be that of another user.
      unsent.length = 0;
      failure = error;
      notify((it) => report(handlers, it), error);
    },
  });

  return {
    send(message) {
      if (failure) throw failure;
      const request = { send: content(message) };
      checkSize(request);
      if (open) open.send(request);
      else if (unsent.length < UNSENT_MAX) unsent.push(request);
      else throw new CallError("unreachable", `${UNSENT_MAX} messages wait for the connection`);
    },
    close() {
      open = undefined;
      failure = new CallError("closed", "the connection was closed");
      follower.stop();
    },
  };
}

function content(message: string | Uint8Array): object {
  if (message instanceof Uint8Array) return { bytes: toBase64(message) };
  // As in a WebSocket, half of a surrogate pair becomes the replacement character.
  if (typeof message === "string") return { text: message.replace(/\p{Surrogate}/gu, "\ufffd") };
  throw new TypeError("a message must be a string or a Uint8Array; use JSON.stringify for others");
}
