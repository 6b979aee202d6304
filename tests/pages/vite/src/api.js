/** Returns the answer of the class's HTTP handler, which repeats the text. */
export async function askHandler(text) {
  const response = await fetch("/echo", { method: "POST", body: text });
  return response.text();
}
