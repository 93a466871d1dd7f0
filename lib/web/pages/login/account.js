// The visitor's name in the top bar, with a button to log out.

import { get, send } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";

/** An element for the top bar. It stays empty in a cluster without users. */
export function account() {
  const place = h("span");
  const logOut = async () => {
    await send("DELETE", "login");
    location.assign("/login");
  };
  get("login").then(({ user }) => {
    if (user) fill(place, h("button", { class: "button plain", onclick: logOut, title: `Logged in as ${user}` },
      `Log out ${user}`));
  }, () => {});
  return place;
}
