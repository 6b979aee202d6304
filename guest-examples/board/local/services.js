// Serves an OIDC provider and a stand-in for a language model, so the board needs no accounts.
import { createServer } from "node:http";

import { StandIns } from "../../assistant/web/stand_ins.js";
import { provider } from "./provider.js";

const { PORT = 3000, SITES = "http://board.localhost:8080" } = process.env;
const oidc = provider(`http://127.0.0.1:${PORT}`, SITES.split(","));

const model = new StandIns();
model.write = ([system]) => {
  const titles = (column) => system.content.match(new RegExp(`(?<=^${column}: ).*`, "gm")) ?? [];
  const list = (column) => titles(column).join(", ") || "nothing";
  return `Done: ${list("done")}. In progress: ${list("doing")}. ${titles("todo").length} to go.`;
};

createServer((request, response) => {
  if (request.url.startsWith("/v1/")) model.handle(request, response);
  else oidc(request, response);
}).listen(PORT, "127.0.0.1");
