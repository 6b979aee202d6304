// The counter as a virtual object of Restate: POST /Counter/ID/increment {"by": 1}

import * as restate from "@restatedev/restate-sdk";

// The SDK needs this function, which Node has from version 22 on.
Promise.withResolvers ??= () => {
  const result = {};
  result.promise = new Promise((resolve, reject) => Object.assign(result, { resolve, reject }));
  return result;
};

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

await restate.serve({ services: [counter] }); // on the port in the environment variable PORT
