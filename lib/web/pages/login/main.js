// The login page. The address after `#` is the page to return to.

import { explain, get, send } from "../lib/api.js";
import { $, fill } from "../lib/dom.js";
import { ready, shell } from "../lib/shell.js";

const [name, password] = ["#name", "#password"].map((id) => /** @type {HTMLInputElement} */ ($(id)));
const submit = /** @type {HTMLButtonElement} */ ($("#submit"));

/** The page that sent the visitor here. A link must not lead to another site after the login. */
function destination() {
  try {
    const wanted = new URL(decodeURIComponent(location.hash.slice(1)) || "/", location.origin);
    return wanted.origin === location.origin && wanted.pathname !== "/login" ? wanted.href : "/";
  } catch {
    return "/";
  }
}

$("#login").addEventListener("submit", async (event) => {
  event.preventDefault();
  submit.disabled = true;
  try {
    await send("POST", "login", { name: name.value, password: password.value });
    location.replace(destination());
  } catch (error) {
    fill($("#problem"), explain(error)).hidden = false;
    password.select();
  }
  submit.disabled = false;
});

$("#kerberos").addEventListener("click", async () => {
  try {
    await send("POST", "login/negotiate");
    location.replace(destination());
  } catch (error) {
    fill($("#problem"), explain(error)).hidden = false;
  }
});

await shell(null);
const { open, kerberos, outage } = await get("login");
$("#outage").hidden = !outage || open;
$("#kerberos").hidden = !kerberos;
if (open) {
  fill($("#why"), "This cluster has no users, so its pages need no login.");
  $("#login").hidden = true;
}
ready();
