// Serves the page on http://localhost:3000. PORT is another port.
import { readFileSync } from "node:fs";
import { createServer } from "node:http";

const read = (name) => readFileSync(new URL(name, import.meta.url));
const files = new Map([
  ["/", { type: "text/html; charset=utf-8", content: read("index.html") }],
  ["/room.js", { type: "text/javascript", content: read("room.js") }],
]);
const port = process.env.PORT ?? 3000;

createServer((request, response) => {
  const file = files.get(new URL(request.url, "http://localhost").pathname);
  if (file) response.writeHead(200, { "content-type": file.type }).end(file.content);
  else response.writeHead(404).end();
}).listen(port, "127.0.0.1", () => console.log(`the chat is on http://localhost:${port}`));
