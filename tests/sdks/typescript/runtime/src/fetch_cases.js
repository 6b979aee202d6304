// The classes of Fetch and of the File API. Each case has the same result in Node.js.
const ADDRESS = "http://a.example/";

/** Applies `probe` to each input. Returns its results, or the names of its errors. */
function each(inputs, probe) {
  const attempt = async (input) => probe(input);
  return Promise.all(inputs.map((input) => attempt(input).catch(({ name }) => name)));
}

const pick = (object, names) => names.split(" ").map((name) => object[name]);
const posted = (body) => new Request(ADDRESS, { method: "POST", body, duplex: "half" });
const shownEntries = (form) =>
  each([...form], async ([name, value]) =>
    typeof value === "string" ? [name, value] : [name, value.name, value.type, await value.text()],
  );

export const fetchCases = {
  "sources of headers": () =>
    each(
      [
        null,
        1,
        "",
        [["a"]],
        [["a", "b", "c"]],
        ["ab"],
        { "a b": 1 },
        { a: "Ā" },
        { B: " \t1 2\n" },
      ],
      (source) => [...new Headers(source)],
    ),
  "headers that change during an iteration"() {
    const headers = new Headers({ a: "1", b: "2", d: "4", "set-cookie": "x" });
    return Array.from(headers, (pair, index) => {
      if (index === 0) headers.delete("b");
      if (index === 1) headers.append("Set-Cookie", "y");
      return pair;
    });
  },
  "immutable headers": async (api) =>
    each(
      [
        new Response(),
        Response.error().clone(),
        Response.redirect(api),
        await fetch(`${api}/echo`),
      ],
      ({ headers }) => headers.set("a", "b"),
    ),
  "options of a request": () =>
    each(
      [
        null,
        1,
        { method: "post", cache: "no-store", credentials: "include", keepalive: 1 },
        { redirect: "manual", mode: "same-origin", referrer: "", integrity: "a" },
        ...["TRACE", "a b", "report"].map((method) => ({ method })),
        ...["cache", "mode", "redirect", "referrerPolicy", "body"].map((name) => ({ [name]: "?" })),
      ],
      (options) =>
        pick(
          new Request(ADDRESS, options).clone(),
          "url method cache credentials keepalive redirect mode referrer integrity duplex",
        ),
    ),
  "options of a response": () =>
    each(
      [
        null,
        { statusText: "\n" },
        { statusText: 1 },
        ...[199, "201", 204].map((status) => ({ status })),
      ],
      (options) => pick(new Response("", options).clone(), "status statusText ok type url"),
    ),
  "types of bodies": () =>
    each(
      [
        null,
        "",
        "\ud800",
        1,
        new Blob(["a"], { type: "A/b" }),
        new URLSearchParams("a=ä"),
        Uint8Array.of(1, 2, 3).subarray(1),
      ],
      async (body) => {
        const request = posted(body);
        const blob = await request.blob();
        return [blob.type, [...(await blob.bytes())], request.bodyUsed, request.body?.locked];
      },
    ),
  "a body is read once": () =>
    each(
      [
        (request) => request.text(),
        (request) => request.body.getReader(),
        (request) => request.body.getReader().releaseLock(),
        (request) => request.body.getReader({ mode: "byob" }).read(new Uint8Array(1)),
        (request) => request.body.cancel(),
        (request) => new Request(request),
        (request) => new Request(request, { method: "GET" }),
        async (request) => new Uint8Array(await request.clone().arrayBuffer()).fill(0),
      ],
      async (use) => {
        const request = posted("abc");
        await each([request], use);
        return [request.bodyUsed, await each([request], () => request.text())];
      },
    ),
  async "blobs and files"() {
    const parts = ["ä", new Blob(["bc"]), Uint8Array.of(100).buffer, 5];
    const file = new File(parts, "a", { type: "ä", lastModified: 7 });
    (await file.bytes()).fill(0);
    const ranges = [[], [2], [-3, -1], [4, 2]];
    return [
      `${file}`,
      pick(file, "name size type lastModified"),
      await each(ranges, (range) => new Response(file.slice(...range).stream()).text()),
      await each(["a", null, {}], (invalid) => new Blob(invalid)),
    ];
  },
  async "a form keeps its order, also as a multipart body"() {
    const form = new FormData();
    for (const name of ["a", "b", "a", 'ä"', "b"]) form.append(name, "1\n2");
    form.set("b", new Blob(["\r\n--"]));
    form.append("empty", "");
    form.append("file", new File([], "猫.txt", { type: "text/plain" }));
    return each([form, await new Response(form).formData()], shownEntries);
  },
  "forms that are unusual or malformed"() {
    const multipart = 'Multipart/Form-Data; boundary="B"';
    const head = '--B\r\nContent-Disposition: form-data; name="a"';
    const bodies = [
      [multipart, `${head}\r\n\r\n1\r\n--B--`],
      [multipart, `${head}; filename=""\r\n\r\n\r\n--B--\r\n`],
      [multipart, `${head}\r\n\r\ncut`],
      [multipart, "--B\r\nA: b\r\n\r\n1\r\n--B--"],
      [multipart, ""],
      ["multipart/form-data", head],
      ["application/x-www-form-urlencoded; charset=utf-8", "a=1+%C3%A4&b&a=%"],
      ["text/plain", "a=1"],
    ];
    return each(bodies, async ([type, body]) =>
      shownEntries(await new Response(body, { headers: { "content-type": type } }).formData()),
    );
  },
};
