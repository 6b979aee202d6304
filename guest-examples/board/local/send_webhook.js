// Adds a card as another system would: node local/send_webhook.js BOARD_ID TITLE [DELIVERY_ID]
import { readFileSync } from "node:fs";

import { Webhook } from "standardwebhooks";

const {
  OPRC_SERVER = "http://127.0.0.1:8080",
  WEBHOOK_SECRET = readFileSync(new URL("../.oprc/webhook-secret", import.meta.url), "utf8"),
} = process.env;
const [board, title, id = crypto.randomUUID()] = process.argv.slice(2);

const body = JSON.stringify({ board, title });
const now = new Date();
const response = await fetch(`${OPRC_SERVER}/api/v1/classes/Board/http/webhook`, {
  method: "POST",
  headers: {
    "webhook-id": id,
    "webhook-timestamp": String(Math.floor(now / 1000)),
    "webhook-signature": new Webhook(WEBHOOK_SECRET.trim()).sign(id, now, body),
  },
  body,
});
console.log(response.status, response.statusText);
