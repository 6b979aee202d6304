// Forms as `multipart/form-data` (RFC 7578), with the escapes of the HTML standard.
import { make as makeParser } from "multipasta";

import { Blob, File } from "./blob.js";
import { FormData } from "./form_data.js";

const withCrlf = (text: string) => text.replace(/\r\n?|\n/g, "\r\n");
const quoted = (name: string) => `"${name.replace(/["\r\n]/g, encodeURIComponent)}"`;
const unescaped = (name: string) => name.replace(/%(22|0D|0A)/gi, decodeURIComponent);
const randomWord = () => Math.random().toString(36).slice(2);

/** The type of the blob has the boundary. */
export function encodeMultipart(form: FormData): Blob {
  const boundary = `oprc-${randomWord()}${randomWord()}`;
  const parts = [...form].flatMap(([name, value]) => {
    const head = `--${boundary}\r\nContent-Disposition: form-data; name=${quoted(withCrlf(name))}`;
    if (typeof value === "string") return `${head}\r\n\r\n${withCrlf(value)}\r\n`;

    const type = value.type || "application/octet-stream";
    const fileHead = `${head}; filename=${quoted(value.name)}\r\nContent-Type: ${type}\r\n\r\n`;
    return [fileHead, value, "\r\n"];
  });
  return new Blob([...parts, `--${boundary}--\r\n`], {
    type: `multipart/form-data; boundary=${boundary}`,
  });
}

function refuse(reason: string): never {
  throw new TypeError(`the body is not a valid multipart form: ${reason}`);
}

/** Throws a `TypeError` if the body is malformed or incomplete. */
export function decodeMultipart(body: Uint8Array, contentType: string): FormData {
  const form = new FormData();
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  let isComplete = false;

  const parser = makeParser({
    headers: { "content-type": contentType },
    // the limits of the class bound the body
    maxFieldSize: Infinity,
    isFile({ contentDisposition, filename }) {
      if (contentDisposition !== "form-data") refuse("InvalidDisposition");
      return filename !== undefined;
    },
    onField: ({ name }, value) => form.append(unescaped(name), decoder.decode(value)),
    onFile({ name, filename, headers }) {
      const type = String(headers["content-type"] ?? "text/plain");
      const chunks: Uint8Array[] = [];
      return (chunk) => {
        if (chunk) chunks.push(chunk);
        else form.append(unescaped(name), new File(chunks, unescaped(filename!), { type }));
      };
    },
    onError: ({ _tag: reason }) => isComplete || refuse(reason),
    onDone: () => (isComplete = true),
  });
  parser.write(body);
  parser.end();

  if (!isComplete) refuse("EndNotReached");
  return form;
}
