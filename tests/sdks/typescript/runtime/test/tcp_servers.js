import { once } from "node:events";
import net from "node:net";
import { createInterface } from "node:readline";
import tls from "node:tls";

const ignore = () => {};
const echo = (socket) => socket.on("error", ignore).pipe(socket);

/** Returns the port. Neither the server nor its connections keep the tests running. */
async function listen(server) {
  server.on("connection", (socket) => socket.unref().on("error", ignore));
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return server.address().port;
}

const serve = (handle) => listen(net.createServer({ allowHalfOpen: true }, handle));

function flood(socket) {
  socket.write(Buffer.alloc(65_536), (error) => error || setImmediate(flood, socket));
}

/** Enough of SMTP for one mail, which it acknowledges with its subject. */
function receiveMail(socket, identity) {
  const reply = (line) => socket.write(`${line}\r\n`);
  const lines = createInterface({ input: socket }).on("error", ignore);
  let subject;
  lines.on("line", (line) => {
    if (/^(EHLO|MAIL|RCPT) /.test(line)) reply("250 OK");
    else if (line === "DATA") reply("354 Go on");
    else if (line.startsWith("Subject:")) subject = line;
    else if (line === ".") reply(`250 ${subject}`);
    else if (line === "STARTTLS") {
      reply("220 Go on");
      receiveMail(new tls.TLSSocket(socket, { isServer: true, ...identity }));
    }
  });
  if (!socket.encrypted) reply("220 Ready");
}

/** Starts the servers, and returns their ports. `identity` is the `cert` and `key` for TLS. */
export const startTcpServers = async (identity) => ({
  echo: await serve(echo),
  closing: await serve((socket) => socket.resume().end()),
  resetting: await serve((socket) => socket.on("data", () => socket.resetAndDestroy())),
  deaf: await serve(ignore),
  endless: await serve(flood),
  smtp: await serve((socket) => receiveMail(socket, identity)),
  secure: await listen(
    tls.createServer({ ...identity, allowHalfOpen: true, ALPNProtocols: ["echo"] }, echo),
  ),
  // below the ports that the system hands out
  unused: 2,
});
