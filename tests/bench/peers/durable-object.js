// The counter as a Durable Object: POST /ID {"by": 1}

import { DurableObject } from "cloudflare:workers";

export class Counter extends DurableObject {
  async increment(by) {
    const value = ((await this.ctx.storage.get("value")) ?? 0) + by;
    await this.ctx.storage.put("value", value);
    return value;
  }
}

export default {
  async fetch(request, env) {
    const { by } = await request.json();
    const counter = env.COUNTER.get(env.COUNTER.idFromName(new URL(request.url).pathname));
    return Response.json(await counter.increment(by));
  },
};
