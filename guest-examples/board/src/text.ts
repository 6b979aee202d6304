// The rule for titles and names. The class enforces it, and the page checks it before a call.

const LENGTH_MAX = 200;

/** Returns why a text is not acceptable, in words for the user. */
export function problemOf(text: string): string | undefined {
  const { length } = text.trim();
  if (length === 0 || length > LENGTH_MAX) return `Please write 1 to ${LENGTH_MAX} characters.`;
}
