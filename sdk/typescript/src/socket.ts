import { noteAccess } from "./access.js";
import { shown } from "./errors.js";
import { host } from "./host.js";
import type { Receiver } from "./imports.js";
import { checkedText } from "./passed.js";

/** An open connection of a client to this object. */
export interface Connection {
  /** Unique in the cluster. */
  id: string;
  /** The id of its {@link User}; undefined without authentication. */
  user: string | undefined;
}

const only = (connection: string): Receiver => ({
  tag: "connection",
  val: checkedText("the id of a connection", connection),
});

function send(to: Receiver, data: string | Uint8Array): void {
  if (typeof data === "string") host("connections").sendText(to, data);
  else if (data instanceof Uint8Array) host("connections").sendBytes(to, data);
  else {
    throw new TypeError(
      `a message to a WebSocket is a string or a Uint8Array, not ${shown(data)}; use JSON.stringify`,
    );
  }
}

/**
 * The WebSockets of this object. Messages are sent when the method has committed: a string as text,
 * bytes as a binary message.
 */
export const socket: {
  /**
   * Returns the open connections, oldest first: with the new one in `on_connect`, and without the
   * closed one in `on_close`. A live method that calls this runs again when they change.
   */
  connections(): Connection[];
  /** Sends to the connection with this id, if it is open. */
  send(connection: string, data: string | Uint8Array): void;
  /** Sends to all connections. */
  broadcast(data: string | Uint8Array): void;
  /** Closes a connection with the code 1008. */
  close(connection: string, reason?: string): void;
} = {
  connections() {
    noteAccess("socket.connections()");
    const open = host("connections").list();
    return open.map(({ id, user }) => ({ id, user: user ?? undefined }));
  },
  send: (connection, data) => send(only(connection), data),
  broadcast: (data) => send({ tag: "all" }, data),
  close(connection, reason = "") {
    host("connections").close(only(connection), reason);
  },
};
