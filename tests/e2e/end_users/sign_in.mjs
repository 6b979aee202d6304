// An issuer that signs in one user without asking, and the official MCP client; see sign_in.rs.
import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout } from "node:timers/promises";
import { UnauthorizedError } from "@modelcontextprotocol/sdk/client/auth.js";
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";

const [issuer, url] = process.argv.slice(1);
const { publicKey, privateKey } = generateKeyPairSync("ed25519");

function accessToken(aud) {
  const claims = { iss: issuer, aud, sub: "auth0|1", exp: Math.floor(Date.now() / 1000) + 3600 };
  const encode = (part) => Buffer.from(JSON.stringify(part)).toString("base64url");
  const message = `${encode({ alg: "EdDSA", typ: "at+jwt" })}.${encode(claims)}`;
  return `${message}.${sign(null, Buffer.from(message), privateKey).toString("base64url")}`;
}

const routes = {
  "/.well-known/openid-configuration": () => ({
    issuer,
    jwks_uri: `${issuer}/keys`,
    authorization_endpoint: `${issuer}/authorize`,
    token_endpoint: `${issuer}/token`,
    response_types_supported: ["code"],
    subject_types_supported: ["public"],
    id_token_signing_alg_values_supported: ["EdDSA"],
    code_challenge_methods_supported: ["S256"],
  }),
  "/keys": () => ({ keys: [publicKey.export({ format: "jwk" })] }),
  "/token": (form) => ({ token_type: "Bearer", access_token: accessToken(form.get("resource")) }),
};
const server = createServer(async (request, response) => {
  const document = routes[request.url]?.(new URLSearchParams(await text(request)));
  response.writeHead(document ? 200 : 404, { connection: "close" });
  response.end(JSON.stringify(document));
});
await once(server.listen(new URL(issuer).port, "127.0.0.1"), "listening");

async function statusOf(path, token) {
  const headers = { authorization: `Bearer ${token}` };
  const response = await fetch(new URL(path, url), { method: "POST", headers });
  await response.text();
  return response.status;
}

for (let attempt = 0; (await statusOf(url, accessToken("web"))) === 503; attempt++) {
  assert.ok(attempt < 600, "the gateway does not find the keys");
  await setTimeout(100);
}

const saved = {};
const authProvider = {
  redirectUrl: "http://127.0.0.1/callback",
  clientMetadata: {},
  clientInformation: () => ({ client_id: "assistant" }),
  tokens: () => saved.tokens,
  saveTokens: (tokens) => Object.assign(saved, { tokens }),
  codeVerifier: () => saved.verifier,
  saveCodeVerifier: (verifier) => Object.assign(saved, { verifier }),
  redirectToAuthorization: (page) => Object.assign(saved, { page }),
};
const newTransport = () => new StreamableHTTPClientTransport(new URL(url), { authProvider });
const newClient = () => new Client({ name: "test", version: "1" });

const first = newTransport();
await assert.rejects(newClient().connect(first), UnauthorizedError);
assert.equal(saved.page.origin, issuer);
assert.equal(saved.page.searchParams.get("resource"), url);
await first.finishAuth("code");

const client = newClient();
await client.connect(newTransport());
const { tools } = await client.listTools();
assert.equal(tools.map((tool) => tool.name).join(), "create,post");

async function call(name, args) {
  const result = await client.callTool({ name, arguments: args });
  return JSON.parse(result.content[0].text);
}
await call("create", { object_id: "own" });
assert.equal((await call("post", { object_id: "own", text: "hello" })).result, 1);
assert.equal((await call("post", { object_id: "other", text: "hello" })).code, "denied");
assert.equal((await call("proceed", { object_id: "own" })).code, "denied");

// Unlike the token of the user's page, that of the assistant is only for these tools.
assert.equal(await statusOf("objects/own/invoke/notes", accessToken("web")), 200);
for (const path of ["objects/own/invoke/notes", "../Other/mcp", "http/mcp"]) {
  assert.equal(await statusOf(path, saved.tokens.access_token), 401, path);
}

await client.close();
server.close();
