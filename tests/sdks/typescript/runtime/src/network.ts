import { emit, type Outcome, task } from "oprc-sdk";

import { cases as drivers } from "./driver_cases.js";
import { componentCases, cases as sockets } from "./socket_cases.js";

const cases = { ...drivers, ...sockets, ...componentCases };

export default class Cases {
  /** Runs a case in a task, and emits its outcome. `servers` is JSON. */
  start(name: string, servers: string): void {
    task(Cases.run, { reply: "ended" })(name, servers);
  }

  static async run(name: string, servers: string): Promise<string> {
    const failure = ({ code, message, stack }) => ({ code, message, stack });
    return JSON.stringify(await cases[name](JSON.parse(servers)).catch(failure));
  }

  static async fetch(request: Request): Promise<Response> {
    const { name, servers } = await request.json();
    return Response.json(await cases[name](servers));
  }

  ended(outcome: Outcome<string>): void {
    emit("ended", outcome.ok ? outcome.value : JSON.stringify(outcome));
  }

  async inTurn(name: string, servers: string): Promise<string> {
    return await Cases.run(name, servers);
  }
}
