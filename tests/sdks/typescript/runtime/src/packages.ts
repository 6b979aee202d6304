import { cases } from "./package_cases.js";

export default class Cases {
  async run(name: string, api: string): Promise<string> {
    return JSON.stringify(await cases[name](api));
  }
}
