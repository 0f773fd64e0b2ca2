// The entry point: shows the view that the address names, or the login form.
import { session } from "./api.js";
import { showCluster } from "./cluster.js";
import { showDocument } from "./document.js";
import { showLogin } from "./login.js";
import { showSearch } from "./search.js";
import { showTop } from "./top.js";

const main = document.querySelector("main");
const searchTab = document.getElementById("search-tab");
const pages = new Map([["cluster", showCluster], ["top", showTop]]);
const logIn = document.getElementById("log-in");
const logOut = document.getElementById("log-out");
let current = new AbortController();

/** Replaces the view. A view stops its requests and timers when its signal is aborted. */
function show(view) {
  current.abort();
  current = new AbortController();
  logIn.hidden = true;
  logOut.hidden = !session.token;
  main.replaceChildren();
  main.focus({ preventScroll: true });
  scrollTo(0, 0);
  view(current.signal);
}

function route() {
  const parameters = new URLSearchParams(location.search);
  const page = pages.get(parameters.get("view"));
  const isDocument = parameters.has("key") || parameters.has("key_bytes");
  for (const tab of searchTab.parentNode.children) {
    const isCurrent = pages.get(new URLSearchParams(tab.search).get("view")) === page;
    tab.setAttribute("aria-current", isCurrent ? "page" : "false");
  }
  const view = page ?? (isDocument ? showDocument : showSearch);
  show((signal) => view(main, parameters, signal));
}

/** Follows a link within the console without loading the page again. */
function followLink(event) {
  const link = event.target.closest("a[href]");
  if (!link || link.download || event.defaultPrevented) return;
  if (event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  event.preventDefault();
  const { href } = new URL(link.getAttribute("href"), location);
  // The results put the focus back on this link when the user returns to them.
  history.replaceState({ ...history.state, opened: href }, "");
  history.pushState(null, "", href);
  route();
}

function focusSearch(event) {
  if (event.key !== "/" || event.ctrlKey || event.metaKey) return;
  if (event.target.matches("input:not([type=checkbox]), select")) return;
  event.preventDefault();
  if (!document.getElementById("pattern")) searchTab.click();
  document.getElementById("pattern")?.focus();
  document.getElementById("pattern")?.select();
}

session.onLoginNeeded = (wasRefused) =>
  show((signal) => showLogin(main, wasRefused, route, signal));
session.onRefusal = () => (logIn.hidden = Boolean(session.token));
logIn.addEventListener("click", () => session.onLoginNeeded(false));
logOut.addEventListener("click", () => {
  session.token = null;
  route();
});
addEventListener("popstate", route);
addEventListener("click", followLink);
addEventListener("keydown", focusSearch);
route();
