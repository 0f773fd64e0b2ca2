// The login form.
import { errorOf, send, session } from "./api.js";
import { fill, h, notice, setTitle } from "./dom.js";
import { sentence } from "./format.js";

async function verify(token, signal) {
  if (!/^[!-~]+$/.test(token)) throw new Error("a token has only ASCII characters, and no spaces");
  // This path needs valid credentials, but no permission.
  const response = await send("openapi.json", { signal, token });
  if (response.status === 401) throw new Error("the token is wrong, expired or revoked");
  if (!response.ok) throw await errorOf(response);
}

/** Shows the form, and says if the last token was refused. Calls `onLogin` on success. */
export function showLogin(root, wasRefused, onLogin, signal) {
  const input = h("input", { id: "token", type: "password", required: true, autocomplete: "off" });
  const button = h("button.primary", "Log in");
  const alert = h("div", { role: "alert" },
    wasRefused && notice("warning", "You were logged out.", "The token is no longer valid."));

  async function onsubmit(event) {
    event.preventDefault();
    const token = input.value.trim();
    button.disabled = true;
    try {
      await verify(token, signal);
      session.token = token;
      onLogin();
    } catch (error) {
      fill(alert, notice("bad", "The login failed.", sentence(error.message)));
      button.disabled = false;
      input.focus();
      input.select();
    }
  }

  setTitle("Log in");
  fill(root, h("form.card.login", { onsubmit },
    h("h1", "Log in"),
    h("p", "The console shows what your token may read. An administrator creates one with ",
      h("code", "grepvine token create"), "."),
    !isSecureContext && notice("warning", "This connection is not encrypted.",
      "The token would cross the network in plaintext."),
    alert, h("label", { for: "token" }, "Token"), input, button,
    h("p.note", "Only this tab keeps the token. Log out to remove it.")));
  input.focus();
}
