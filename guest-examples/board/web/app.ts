// All that connects the page to its provider and its server.
import { UserManager } from "oidc-client-ts";
import { createClient } from "oprc-client";

const provider = await (await fetch("/oidc.json")).json();
export const users = new UserManager({ ...provider, redirect_uri: location.origin });

export const app = createClient<typeof import("../src/index")>({
  token: async () => (await users.getUser())?.access_token,
});
export type Board = ReturnType<typeof app.Board>;
