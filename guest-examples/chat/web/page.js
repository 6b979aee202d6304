import { connect, createClient, subscribe } from "oprc-client";

const element = (id) => document.getElementById(id);

function showError({ code, message }) {
  element("error").textContent = code === "denied" ? "You are banned from this room." : message;
}

function show({ messages, online }) {
  element("online").textContent = `In the room: ${online.join(", ")}`;
  const lines = messages.map(({ author, text, sentAt }) => {
    const line = document.createElement("li");
    // as text, so that a message cannot contain HTML
    line.textContent = `${sentAt.toLocaleTimeString([], { timeStyle: "short" })} ${author}: ${text}`;
    return line;
  });
  element("messages").replaceChildren(...lines);
}

/** Calls `send` with the input of a form, and shows its error. */
function onSubmit(form, send) {
  element(form).addEventListener("submit", async (event) => {
    event.preventDefault();
    element("error").textContent = "";
    const input = event.target.querySelector("input");
    try {
      await send(input.value);
      input.value = "";
    } catch (error) {
      showError(error);
    }
  });
}

onSubmit("join", (name) => {
  // Only `oprc dev` accepts this token. A published page gets one from its OIDC provider.
  const room = createClient({ token: `dev.${name}` }).Room("lobby");
  subscribe(room.view, [], { onData: show, onError: showError });
  // The room counts a user as online while she has a connection.
  connect(room, { onError: showError });
  onSubmit("say", room.say);

  element("join").hidden = true;
  element("say").hidden = false;
  element("say").elements.text.focus();
});
