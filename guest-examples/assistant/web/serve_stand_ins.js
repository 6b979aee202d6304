// Serves the stand-ins on http://127.0.0.1:3000. PORT is another port.
import { createServer } from "node:http";

import { StandIns } from "./stand_ins.js";

const port = process.env.PORT ?? 3000;
const standIns = new StandIns();

const server = createServer((request, response) => standIns.handle(request, response));
server.listen(port, "127.0.0.1", () => console.log(`the stand-ins listen on port ${port}`));
