/** A room on the server, for a web page. It needs no packages. */
export class RemoteRoom {
  constructor(server, id) {
    this.url = `${server}/api/v1/classes/Room/objects/${encodeURIComponent(id)}`;
  }

  /**
   * Calls a method and returns its result. If the method returns an error, the exception has its
   * text.
   */
  async call(method, args = {}) {
    const response = await fetch(`${this.url}/invoke/${method}`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(args),
    });
    const text = await response.text();
    const result = text === "" ? undefined : JSON.parse(text);
    if (!response.ok) throw new Error(result?.error ?? result?.detail ?? response.statusText);
    return result;
  }

  /**
   * Passes the messages and the members to `show` whenever they change. If the connection is lost,
   * the browser opens it again, and the room is read again.
   */
  follow(show) {
    const messages = new Map();
    let members = [];
    const update = (newMessages, newMembers = members) => {
      for (const message of newMessages) messages.set(message.number, message);
      members = newMembers;
      show(
        [...messages.values()].sort((a, b) => a.number - b.number),
        members,
      );
    };
    const events = new EventSource(`${this.url}/events`);
    // the stream is open before the room is read, so no message is missed
    events.onopen = async () => update(await this.call("history"), await this.call("members"));
    events.onmessage = ({ data }) => {
      for (const { topic, payload } of JSON.parse(data).emitted) {
        if (topic === "message") update([payload]);
        if (topic === "members") update([], payload);
      }
    };
  }
}
