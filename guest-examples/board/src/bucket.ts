// Attachments are in an S3 bucket. Pages get presigned URLs, so the bytes never pass through oprc.
import { AwsClient } from "aws4fetch";
import { config, MethodError } from "oprc-sdk";

import type { Attachment } from "./card";

const FILE_MB_MAX = 100;
const URL_LIFETIME_SECONDS = 60;

/** Returns a URL for a PUT of exactly this many bytes. */
export function uploadUrl(file: Attachment, bytes: number): Promise<string> {
  if (bytes > FILE_MB_MAX * 1e6) throw new MethodError(`A file has up to ${FILE_MB_MAX} MB.`);
  return presign("PUT", urlOf(file), { "content-length": String(bytes) });
}

/** Returns a URL that makes a browser save the file under its name. */
export function downloadUrl(file: Attachment): Promise<string> {
  const url = urlOf(file);
  const name = encodeURIComponent(file.name).replaceAll("'", "%27");
  url.searchParams.set("response-content-disposition", `attachment;filename*=UTF-8''${name}`);
  return presign("GET", url);
}

export async function remove(file: Attachment): Promise<void> {
  const response = await fetch(await presign("DELETE", urlOf(file)), { method: "DELETE" });
  if (!response.ok) throw new Error(`the bucket has answered with ${response.status}`);
}

function urlOf(file: Attachment): URL {
  return new URL(`${config("S3_BUCKET_URL")}/${file.key}`);
}

async function presign(method: string, url: URL, headers?: HeadersInit): Promise<string> {
  const s3 = new AwsClient({
    service: "s3",
    region: config("S3_REGION"),
    accessKeyId: config("S3_KEY_ID")!,
    secretAccessKey: config("S3_SECRET")!,
  });
  url.searchParams.set("X-Amz-Expires", String(URL_LIFETIME_SECONDS));
  const signed = await s3.sign(url, {
    method,
    headers,
    aws: { signQuery: true, allHeaders: true },
  });
  return signed.url;
}
