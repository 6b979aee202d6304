// The counter as an actor of Rivet: POST /gateway/counter/action/increment?... {"args": [1]}

import { actor, setup } from "rivetkit";

const counter = actor({
  state: { count: 0 },
  actions: {
    increment: async (context, by) => {
      context.state.count += by;
      const { count } = context.state;
      // By default, Rivet replies first and saves the state later.
      await context.saveState({ immediate: true });
      return count;
    },
  },
});

setup({ use: { counter } }).start(); // connects to the engine in the variable RIVET_ENDPOINT
