// Uses of node:net, node:tls and node:dns. Each gets the servers of test/tcp_servers.js.
import dns from "node:dns";
import { once } from "node:events";
import net from "node:net";
import tls from "node:tls";
import { promisify } from "node:util";

const HOST = "127.0.0.1";
const MIB = 2 ** 20;

/** Returns the events of a socket until it closes. */
function eventsOf(socket) {
  const events = [];
  for (const name of ["connect", "secureConnect", "timeout", "end"]) {
    socket.on(name, () => events.push(name));
  }
  socket.on("data", (data) => events.push(`data ${data}`));
  socket.on("error", ({ code }) => events.push(code));
  return new Promise((resolve) => socket.on("close", (failed) => resolve([...events, failed])));
}

async function textOf(socket) {
  let text = "";
  for await (const part of socket.setEncoding("utf8")) text += part;
  return text;
}

/** Echoes almost 2 MiB in one write, and returns whether they came back. */
async function echoesMuch(socket) {
  const sent = "0123456789abcde".repeat(MIB / 8);
  return (await textOf(socket.end(sent))) === sent;
}

const secureEcho = ({ secure }, options) =>
  textOf(tls.connect(secure, "localhost", options).end("hello")).catch(({ code }) => code);

/** These have the same results in Node.js. */
export const cases = {
  "a write before the connection, and a half close": ({ echo }) =>
    eventsOf(net.connect(echo, HOST).end("hello")),

  async "the properties of a socket"({ echo }) {
    const socket = net.connect({ host: HOST, port: echo, keepAlive: true });
    const states = [socket.readyState, socket.connecting];
    await once(socket, "connect");
    states.push(socket.readyState, socket.remoteAddress, socket.remotePort, socket.localAddress);
    await textOf(socket.end("grüß"));
    return [...states, socket.readyState, socket.bytesRead, socket.bytesWritten];
  },

  async "a write after the server's half close"({ closing }) {
    const socket = net.connect({ host: HOST, port: closing, allowHalfOpen: true });
    await once(socket, "end");
    return [socket.readyState, await eventsOf(socket.end("more"))];
  },

  "a server that closes": ({ closing }) => once(net.connect(closing, HOST), "close"),
  "a refused connection": ({ unused }) => eventsOf(net.connect(unused, HOST).end("lost")),
  "a refused connection with TLS": ({ unused }) => eventsOf(tls.connect(unused, HOST)),
  "a destruction while connecting": ({ echo }) => eventsOf(net.connect(echo, HOST).destroy()),

  "a reset"({ resetting }) {
    const socket = net.connect(resetting, HOST, () => socket.write("hello"));
    return eventsOf(socket);
  },

  async "a reset during a write"({ resetting }) {
    const socket = net.connect(resetting, HOST).end(Buffer.alloc(8 * MIB));
    const [{ code }] = await once(socket, "error");
    return [["ECONNRESET", "EPIPE"].includes(code), await once(socket, "close")];
  },

  async "a timeout, which keeps the connection"({ echo }) {
    const socket = net.connect(echo, HOST);
    await once(socket, "connect");
    return eventsOf(socket.setTimeout(10, () => socket.setTimeout(0).end("late")));
  },

  "an abort"({ echo }) {
    const controller = new AbortController();
    const { signal } = controller;
    return eventsOf(net.connect({ host: HOST, port: echo, signal }, () => controller.abort()));
  },

  async "a server that does not read holds the writer back"({ deaf }) {
    const socket = net.connect(deaf, HOST);
    await once(socket, "connect");
    const part = Buffer.alloc(MIB);
    const fill = () => socket.write(part) && fill();
    fill();
    await once(socket.on("drain", fill).setTimeout(100), "timeout");
    return [socket.bytesWritten < 64 * MIB, await eventsOf(socket.destroy())];
  },

  async "a client that does not read holds the server back"({ endless }) {
    const socket = net.connect(endless, HOST);
    await once(socket, "readable");
    await once(socket.setTimeout(100), "timeout");
    return socket.destroy().bytesRead < MIB;
  },

  async "timers run while data keeps arriving"({ endless }) {
    const socket = net.connect(endless, HOST);
    await once(socket, "data");
    setTimeout(() => socket.destroy(), 10);
    return once(socket, "close");
  },

  async "closed sockets are freed, and can connect again"({ echo }) {
    const socket = new net.Socket();
    let text = "";
    // more than a run may have at a time
    for (let count = 0; count < 40; count++) {
      socket.connect(echo, HOST).write("a");
      text += await once(socket, "data");
      await once(socket.destroy(), "close");
    }
    return text;
  },

  "much data": ({ echo }) => echoesMuch(net.connect(echo, HOST)),
  "much data with TLS": ({ secure, ca }) => echoesMuch(tls.connect(secure, "localhost", { ca })),

  async "the properties of a TLS socket"({ secure, ca }) {
    const socket = tls.connect({
      host: HOST,
      port: secure,
      servername: "localhost",
      ca: [Buffer.from(ca)],
      ALPNProtocols: ["echo"],
    });
    const events = eventsOf(socket);
    await once(socket, "secureConnect");
    const { authorized, alpnProtocol, remotePort } = socket;
    const certificate = socket.getPeerCertificate().raw.toString("hex");
    const protocol = socket.getProtocol();
    socket.end("hello");
    return [authorized, alpnProtocol, remotePort, certificate, protocol, await events];
  },

  "the verification of certificates"(servers) {
    const { ca } = servers;
    const options = [
      {},
      { ca },
      { secureContext: tls.createSecureContext({ ca }) },
      { rejectUnauthorized: false },
      { ca, servername: "other.test" },
      { ca, servername: "other.test", checkServerIdentity() {} },
      { checkServerIdentity() {} },
      { ca, checkServerIdentity: () => Object.assign(new Error(), { code: "NOT_PINNED" }) },
    ];
    return Promise.all(options.map((it) => secureEcho(servers, it)));
  },

  "a server that closes during the handshake": ({ closing }) =>
    once(tls.connect(closing, HOST), "secureConnect").catch(({ code }) => code),

  lookups: async () => [
    await dns.promises.lookup("localhost", 4),
    await promisify(dns.lookup)("2001:db8:0:0:1::", { all: true }),
    await new Promise((resolve) =>
      dns.lookup("localhost", { family: 4 }, (...all) => resolve(all)),
    ),
  ],

  async addresses() {
    const valid = ["1.2.3.4", "::", "::1", "1:2:3:4:5:6:7:8", "::ffff:1.2.3.4", "fe80::1%eth0"];
    const invalid = ["", "1.2.3", "01.2.3.4", "1.2.3.256", ":::", "1::2::3", "1:2", "1.2.3.4::"];
    return [...valid, ...invalid].map(net.isIP);
  },

  "fetch beside sockets": async ({ api }) => (await fetch(`${api}/echo`)).json(),
};

/** These run only in a component. */
export const componentCases = {
  denied: async () => await once(net.connect(1, HOST), "connect"),
  unix: async () => net.connect("/run/postgresql"),
  certificateField: ({ secure, ca }) =>
    textOf(tls.connect(secure, "localhost", { ca, checkServerIdentity: (_, it) => it.subject })),

  async leftOpen({ deaf }) {
    const socket = net.connect(deaf, HOST).resume();
    await once(socket, "connect");
    socket.write(Buffer.alloc(8 * MIB));
    return "returned";
  },
};
