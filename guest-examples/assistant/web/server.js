// Serves the page and the stand-ins on http://localhost:3000. PORT is another port.
import { readFileSync } from "node:fs";
import { createServer } from "node:http";

import { StandIns } from "./stand_ins.js";

const read = (name) => readFileSync(new URL(name, import.meta.url));
const files = new Map([
  ["/", { type: "text/html; charset=utf-8", content: read("index.html") }],
  ["/style.css", { type: "text/css", content: read("style.css") }],
  ["/page.js", { type: "text/javascript", content: read("page.js") }],
  ["/conversation.js", { type: "text/javascript", content: read("conversation.js") }],
]);
const port = process.env.PORT ?? 3000;
const standIns = new StandIns();

createServer((request, response) => {
  const file = files.get(new URL(request.url, "http://localhost").pathname);
  if (file) response.writeHead(200, { "content-type": file.type }).end(file.content);
  else standIns.handle(request, response);
}).listen(port, "127.0.0.1", () => console.log(`the assistant is on http://localhost:${port}`));
