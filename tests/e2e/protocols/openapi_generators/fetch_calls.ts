// Calls each method with the clients of `typescript-fetch`. The argument is the server's URL.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

import * as sdk from "./sdk_fetch/index.js";
import * as wit from "./wit_fetch/index.js";

const basePath = process.argv[2];
const api = new wit.MethodsApi(new wit.Configuration({ basePath }));
const sdkApi = new sdk.MethodsApi(new sdk.Configuration({ basePath }));
const id = "o";

/** The value survives the conversion to a model, and the method returns an equal model. */
async function valueComesBack(document: string, method: string, value: unknown): Promise<void> {
  const [models, methods]: object[] = document === "wit" ? [wit, api] : [sdk, sdkApi];
  const camel = method.replace(/[-_](.)/g, (_, letter: string) => letter.toUpperCase());
  const pascal = camel[0].toUpperCase() + camel.slice(1);
  const body = Reflect.get(models, `${pascal}ArgumentsFromJSON`)({ value });
  const sent = JSON.stringify(Reflect.get(models, `${pascal}ArgumentsToJSON`)(body));
  assert.deepEqual(JSON.parse(sent).value ?? null, value);
  const request = { id, [`${camel}Arguments`]: body };
  const result: unknown = await Reflect.get(methods, `invoke${pascal}`).call(methods, request);
  // A list of models that can be null is plain JSON as a result.
  assert.deepEqual(result, method === "echo-optional-jobs" ? value : body.value);
}

async function main(): Promise<void> {
  const documents: Record<string, Record<string, unknown[]>> = JSON.parse(
    readFileSync("values.json", "utf8"),
  );
  const echoes = Object.entries(documents).flatMap(([document, methods]) =>
    Object.entries(methods).flatMap(([method, values]) =>
      values.map((value) => valueComesBack(document, method, value)),
    ),
  );
  await Promise.all(echoes);

  assert.equal((await api.invokeClosePeriodRaw({ id })).raw.status, 204);
  const functions = new wit.FunctionsApi(new wit.Configuration({ basePath }));
  const sum: number = await functions.callAdd({ addArguments: { left: 2, right: -5 } });
  assert.equal(sum, -3);

  const colour = wit.Colour.DarkGreen;
  const job: wit.Job = await api.readDescribe({ id, colour, sizes: [1, 2], note: "5" });
  assert.deepEqual(job, { cpuMs: 3, note: "5" });
  const posted = await api.invokeDescribe({ id, describeArguments: { colour, sizes: [4] } });
  assert.deepEqual(posted, { cpuMs: 4, note: null });

  // A result is an argument of the same type.
  const usage = await api.invokeEchoUsage({ id, echoUsageArguments: { value: { batchJob: job } } });
  assert.equal(typeof usage === "object" && "batchJob" in usage && usage.batchJob.cpuMs, 3);
  const line: sdk.Line = await sdkApi.invokeFirstLine({ id });
  const value: sdk.Payment = { kind: "invoice", lines: [line] };
  const payment = await sdkApi.invokeEchoPayment({ id, echoPaymentArguments: { value } });
  assert.equal(payment.kind === "invoice" && payment.lines[0].unitCount, 3);

  assert.equal(await api.invokeCheck({ id, checkArguments: { reason: 0 } }), colour);
  const failure = await api.invokeCheck({ id, checkArguments: { reason: 7 } }).catch((it) => it);
  assert.ok(failure instanceof wit.ResponseError);
  const problem = wit.ProblemFromJSON(await failure.response.json());
  assert.deepEqual(wit.RefusalFromJSON(problem.error), { reasonCode: 7 });

  console.log("all calls succeeded");
}

void main();
