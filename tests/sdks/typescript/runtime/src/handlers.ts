// Several classes in one component, with each form of an HTTP handler.
/* oxlint-disable typescript/no-extraneous-class -- a class can have only a handler */
import { Hono } from "hono";
import { env } from "hono/adapter";
import { bodyLimit } from "hono/body-limit";
import { getCookie, setCookie } from "hono/cookie";
import { cors } from "hono/cors";
import { jwt, sign } from "hono/jwt";
import { streamSSE } from "hono/streaming";
import { AutoRouter } from "itty-router";
import { config, message, remote } from "oprc-sdk";
import Stripe from "stripe";

/** It has no handler: its `fetch` is an ordinary method. */
export class Journal {
  entries = new Map<string, Date>();

  add(name: string, at: Date): Map<string, Date> {
    return this.entries.set(name, at);
  }

  fetch(): string[] {
    return [...this.entries.keys()];
  }
}

const journal = (id: string) => remote<Journal>("Journal", id);

const app = new Hono<{ Bindings: { SECRET: string } }>();
app.use(cors());
app.get("/", (c) => c.html("<p>grüß dich</p>"));
app.post("/journals/:id", async (c) => {
  const { name } = await c.req.json();
  const entries = journal(c.req.param("id")).add(name, new Date(0));
  return c.json({ year: entries.get(name)!.getFullYear() }, 201);
});
app.get("/cookies", (c) => {
  setCookie(c, "a", "1", { expires: new Date(0) });
  setCookie(c, "b", getCookie(c, "seen") ?? "");
  return c.body(null, 204);
});
app.get("/token", async (c) => c.text(await sign({ sub: "ann" }, env(c).SECRET)));
app.use("/me", (c, next) => jwt({ secret: c.env.SECRET, alg: "HS256" })(c, next));
app.get("/me", (c) => c.json(c.get("jwtPayload")));
app.post("/small", bodyLimit({ maxSize: 4 }), (c) => c.text("fits"));
app.post("/form", async (c) => {
  const { title, file } = await c.req.parseBody<{ title: string; file: File }>();
  return new Response(file, { headers: { "x-names": encodeURI(`${title}/${file.name}`) } });
});
app.get("/events", (c) =>
  streamSSE(c, async (stream) => {
    await stream.writeSSE({ data: "waiting" });
    while (journal("events").fetch().length === 0) await stream.sleep(200);
    await stream.writeSSE({ event: "end", data: "done" });
  }),
);
app.get("/farewell", (c) =>
  streamSSE(c, async (stream) => {
    await stream.writeSSE({ data: "hello" });
    while (!stream.aborted || !c.req.raw.signal.aborted) await stream.sleep(20);
    journal("farewell").add("left", new Date());
  }),
);
export default app;

export class Router {
  static fetch = AutoRouter().get("/greet/:name", ({ name, query }) => ({ name, ...query })).fetch;
}

export class Billing {
  static async fetch(request: Request): Promise<Response> {
    const { webhooks } = new Stripe("sk_test");
    const body = await request.text();
    const signature = request.headers.get("stripe-signature")!;
    try {
      const event = request.url.endsWith("?async")
        ? await webhooks.constructEventAsync(body, signature, config("SECRET")!)
        : webhooks.constructEvent(body, signature, config("SECRET")!);
      return Response.json([...journal("billing").add(event.id, new Date()).keys()]);
    } catch (error) {
      if (!(error instanceof Stripe.errors.StripeSignatureVerificationError)) throw error;
      return new Response("forged", { status: 400 });
    }
  }
}

async function feed(writable: WritableStream) {
  await writable.getWriter().write(Uint8Array.of(1));
  throw new Error("no more");
}

type Execution = { waitUntil(work: Promise<unknown>): void };

export class Plain {
  visits = 0;

  async fetch(request: Request, _env: unknown, execution: Execution): Promise<Response> {
    const { url, method, headers, body } = request;
    const routes: Record<string, () => unknown> = {
      "/head": () => Response.json({ url, method, headers: Object.fromEntries(headers) }),
      "/text": async () => new Response(`got ${await request.text()}`, { status: 202 }),
      "/echo": () => new Response(body),
      "/proxy": () => fetch(`${config("API")}/echo`, request),
      "/timer": () => new Response(`${AbortSignal.timeout(3_600_000).aborted}`),
      "/exception": () => JSON.parse("{"), // line: exception
      "/state": () => this.visits++,
      "/message": () => message<Journal>("Journal", "a").fetch(),
      "/nothing": () => undefined,
      "/later": () => execution.waitUntil(Promise.resolve()),
      "/producer"() {
        const { readable, writable } = new TransformStream();
        feed(writable);
        return new Response(readable);
      },
    };
    return routes[new URL(url).pathname]() as Response;
  }
}
