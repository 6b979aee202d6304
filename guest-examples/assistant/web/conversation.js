const RECONNECT_MS = 1000;

/** The text of the newest answer so far. */
export class Draft {
  key;
  attempt;
  text = "";

  /** Adds a token of a task. Another task or attempt replaces the text. */
  add({ key, attempt }, token) {
    if (key !== this.key || attempt !== this.attempt) {
      Object.assign(this, { key, attempt, text: "" });
    }
    this.text += token;
  }
}

/** A conversation on the server, for a web page. It needs no packages. */
export class Conversation {
  constructor(server, id) {
    this.url = `${server}/api/v1/classes/Assistant/objects/${encodeURIComponent(id)}`;
  }

  /**
   * Calls a method and returns its result. If the method returns an error, the exception has its
   * text.
   */
  async call(method, args = {}) {
    const request = {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(args),
    };
    const response = await fetch(`${this.url}/invoke/${method}`, request);
    const text = await response.text();
    const result = text === "" ? undefined : JSON.parse(text);
    if (!response.ok) throw new Error(result?.error ?? result?.detail ?? response.statusText);
    return result;
  }

  /**
   * Calls `onView` with the result of `view` after each change, `onDraft` after new tokens, and
   * `onLost` before it connects again.
   */
  follow(listeners) {
    // A new stream begins with the tokens of the running attempt. So a reload and a lost connection
    // need no other code.
    const events = new EventSource(`${this.url}/events`);
    const draft = new Draft();
    let isLost = false;
    const reconnect = () => {
      if (isLost) return;
      isLost = true;
      events.close();
      listeners.onLost();
      setTimeout(() => this.follow(listeners), RECONNECT_MS);
    };
    // one after the other, so that an old view cannot replace a newer one
    let reading = Promise.resolve();
    const read = () =>
      (reading = reading
        .then(() => this.call("view"))
        .then((view) => isLost || listeners.onView(view), reconnect));
    events.onopen = read;
    events.onerror = reconnect;
    events.addEventListener("gap", read);
    events.onmessage = ({ data }) => {
      const { task, emitted } = JSON.parse(data);
      if (!task) return read();
      for (const { payload } of emitted) draft.add(task, payload);
      listeners.onDraft(draft);
    };
  }
}
