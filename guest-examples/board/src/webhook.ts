// Other systems add cards by a webhook, signed as https://www.standardwebhooks.com specifies.
import { config } from "oprc-sdk";
import { Webhook } from "standardwebhooks";
import * as z from "zod";

import { problemOf } from "./text";

const Payload = z.object({ board: z.uuid(), title: z.string().refine((text) => !problemOf(text)) });

/** Returns nothing if the signature is wrong or old, or the payload has another shape. */
export async function verifiedDelivery(request: Request) {
  const webhook = new Webhook(config("WEBHOOK_SECRET")!);
  const headers = Object.fromEntries(request.headers);
  const body = await request.text();
  try {
    return { id: headers["webhook-id"], ...Payload.parse(webhook.verify(body, headers)) };
  } catch {
    return undefined;
  }
}
