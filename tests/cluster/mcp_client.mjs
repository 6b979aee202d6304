// Makes the same payment at each gateway; see mcp_clients.rs. The client checks results against
// their schemas.
import assert from "node:assert/strict";
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";

const [token, ...urls] = process.argv.slice(1);

async function connect(url, headers) {
  const client = new Client({ name: "test", version: "1" });
  await client.connect(
    new StreamableHTTPClientTransport(new URL(url), { requestInit: { headers } }),
  );
  return client;
}

for (const url of urls) {
  await assert.rejects(connect(url, {}), { code: 401 });
  const client = await connect(url, { authorization: `Bearer ${token}` });
  assert.equal(client.transport.protocolVersion, "2025-11-25");
  const { tools } = await client.listTools();
  assert.deepEqual(
    tools.map((tool) => [tool.name, tool.annotations.readOnlyHint]),
    [
      ["balance", true],
      ["withdraw", false],
    ],
  );
  const paid = await client.callTool({
    name: "withdraw",
    arguments: { amount: 30, idempotency_key: "rent" },
  });
  assert.deepEqual(paid.structuredContent, { result: 70 });
  const refused = await client.callTool({ name: "withdraw", arguments: { amount: 71 } });
  assert.ok(refused.isError);
  assert.match(refused.content[0].text, /overdraft/);
  assert.deepEqual((await client.callTool({ name: "balance" })).structuredContent, { result: 70 });
  await client.close();
}
