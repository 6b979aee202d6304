// A gateway whose replies a test writes, for orders of events that a real one rarely shows.
// tests/sdks/typescript/declared/test/client.ts uses a real one.
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import type { TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { WebSocketServer, type WebSocket } from "ws";

import { close, createClient, type ClientOptions } from "../src/index.js";
import type { MethodDescription, Schema } from "../src/protocol.js";

export declare class Room {
  post(text: unknown): unknown;
  view(filter?: unknown): unknown;
  static post(text: unknown): unknown;
  static view(): unknown;
}

export interface Received {
  /** That of the handshake. */
  token?: string;
  text: string;
  message: Record<string, Record<string, unknown> | undefined>;
  reply(members: object | string): void;
  event(event: string, data: unknown, position?: string): void;
  fail(code: string, more?: object): void;
  disconnect(): void;
}

export function described(
  name: string,
  param: Schema = {},
  result: Schema = {},
): MethodDescription {
  const params = [{ name: "value", required: false, schema: param }];
  return { name, readonly: name === "view", schema: { name, params, result } };
}

export async function eventually<T>(read: () => T): Promise<NonNullable<T>> {
  for (const end = Date.now() + 60_000; Date.now() < end; await sleep(2)) {
    const value = read();
    if (value) return value;
  }
  throw new Error(`it never became true: ${read}`);
}

function tokenOf({ headers }: IncomingMessage): string | undefined {
  const ofSocket = headers["sec-websocket-protocol"]?.split("oprc.bearer.")[1];
  return ofSocket ?? headers.authorization?.replace("Bearer ", "");
}

/** A JWT without a signature. Those with the same `sub` belong to one user. */
export function jwt(sub: string, serial = 0): string {
  return `e30.${Buffer.from(JSON.stringify({ sub, serial })).toString("base64url")}.`;
}

export class Gateway {
  url = "";
  description = { version: 1, methods: [described("post"), described("view")] };
  /** The messages that the test has not taken yet. */
  readonly inbox: Received[] = [];
  isFrozen = false;
  /** The tokens for which handshakes and HTTP calls get status 401. */
  readonly refusedTokens = new Set<string | undefined>();
  /** The token and the idempotency key of each call over HTTP. */
  readonly posts: { token?: string; key: unknown }[] = [];
  #isDown = false;
  #sockets?: WebSocketServer;

  static async start(test: TestContext): Promise<Gateway> {
    const gateway = new Gateway();
    const server = createServer((request, response) => gateway.#respond(request, response));
    const verifyClient = ({ req }: { req: IncomingMessage }) =>
      !gateway.#isDown && !gateway.refusedTokens.has(tokenOf(req));
    const sockets = new WebSocketServer({ server, verifyClient });
    gateway.#sockets = sockets.on("connection", (socket, request) => {
      socket.on("message", (text) => gateway.#receive(socket, String(text), tokenOf(request)));
    });
    test.after(() => {
      for (const socket of sockets.clients) socket.terminate();
      server.close();
    });

    await once(server.listen(0, "127.0.0.1"), "listening");
    gateway.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    return gateway;
  }

  /** Takes the oldest message with this request. */
  async next(kind: string): Promise<Received> {
    const received = await eventually(() => this.inbox.find(({ message }) => kind in message));
    this.inbox.splice(this.inbox.indexOf(received), 1);
    return received;
  }

  has(kind: string): boolean {
    return this.inbox.some(({ message }) => kind in message);
  }

  /** While it is down, it has no sockets, and a proxy seems to respond in its place. */
  setDown(isDown: boolean): void {
    this.#isDown = isDown;
    if (isDown) for (const socket of this.#sockets!.clients) socket.terminate();
  }

  #respond(request: IncomingMessage, response: ServerResponse): void {
    const token = tokenOf(request);
    const isCall = request.method === "POST";
    if (isCall) this.posts.push({ token, key: request.headers["idempotency-key"] });
    request.resume().on("end", () => {
      if (this.#isDown) response.writeHead(502).end();
      else if (!this.refusedTokens.has(token)) response.writeHead(isCall ? 204 : 400).end();
      else response.writeHead(401).end('{"code":"unauthenticated","detail":"expired"}');
    });
  }

  #receive(socket: WebSocket, text: string, token?: string): void {
    if (this.isFrozen) return;
    const message = JSON.parse(text);
    const reply = (members: object | string) => {
      const rest = typeof members === "string" ? members : JSON.stringify(members).slice(1, -1);
      socket.send(`{"id":"${message.id}",${rest}}`);
    };
    if (message.describe) reply({ result: this.description });
    if (message.ping || message.token) reply({ result: { now_ms: Date.now() } });
    this.inbox.push({
      token,
      text,
      message,
      reply,
      event: (event, data, position) => reply({ event, data, position }),
      fail: (code, more) => reply({ error: { code, detail: code, ...more } }),
      disconnect: () => socket.terminate(),
    });
  }
}

export async function setUp<T = { Room: typeof Room }>(test: TestContext, options?: ClientOptions) {
  const gateway = await Gateway.start(test);
  const app = createClient<T>({ url: gateway.url, ...options });
  test.after(() => close(app));

  /** Answers the next call, and returns the outcome of `call`. */
  const answer = async <R>(call: Promise<R>, members: object | string = { result: null }) => {
    (await gateway.next("call")).reply(members);
    return call;
  };
  return { gateway, app, answer };
}
