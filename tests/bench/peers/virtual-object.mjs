// The counter as a virtual object of Restate: POST /Counter/ID/increment {"by": 1}

import * as restate from "@restatedev/restate-sdk";

const counter = restate.object({
  name: "Counter",
  handlers: {
    increment: async (context, { by }) => {
      const value = ((await context.get("value")) ?? 0) + by;
      context.set("value", value);
      return value;
    },
  },
});

// A workflow whose steps are calls of a counter: POST /Saga/ID/chain {"peer": "1", "steps": 10}
const saga = restate.object({
  name: "Saga",
  handlers: {
    chain: async (context, { peer, steps }) => {
      for (let step = 0; step < steps; step++) {
        await context.objectClient(counter, peer).increment({ by: 1 });
      }
    },
  },
});

await restate.serve({ services: [counter, saga] }); // on the port in the environment variable PORT
