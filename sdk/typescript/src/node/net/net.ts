// The client's side of `node:net`.
import { isIP } from "./addresses.js";
import { connectArguments, Socket } from "./socket.js";

function connect(...args: unknown[]): Socket {
  const [options, listener] = connectArguments(args);
  const socket = new Socket(options);
  if (options.timeout) socket.setTimeout(options.timeout);
  return socket.connect(options, listener);
}

export default {
  Socket,
  Stream: Socket,
  connect,
  createConnection: connect,
  isIP,
  isIPv4: (text: unknown) => isIP(text) === 4,
  isIPv6: (text: unknown) => isIP(text) === 6,
};
