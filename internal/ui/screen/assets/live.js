// Looks every two seconds whether there is news, and changes only what differs: so the focus, what is unfolded and what
// is typed stay. Without this script the page has a link to look again.
"use strict";
const main = document.querySelector("main[data-live]");
// In ms. A tab in the background looks, too: it still has its title and icon.
const every = 2_000, unseenEvery = 20_000, patience = 10_000;

const key = (node) => node?.id || node?.dataset?.key;

// update makes an element like another one. Children are told apart by their keys: else a button that has the focus
// might become another one.
function update(old, next) {
  if (old.isEqualNode(next)) return;
  if (old.nodeType !== Node.ELEMENT_NODE) return void (old.nodeValue = next.nodeValue);
  for (const name of new Set([...old.getAttributeNames(), ...next.getAttributeNames()])) {
    const value = next.getAttribute(name);
    if (name === "open" || value === old.getAttribute(name)) continue;
    if (value === null) old.removeAttribute(name);
    else old.setAttribute(name, value);
  }
  const wanted = [...next.childNodes], keys = new Set(wanted.map(key));
  for (const node of [...old.children]) if (key(node) && !keys.has(key(node))) node.remove();
  let at = old.firstChild;
  for (const node of wanted) {
    let same = at;
    while (key(node) && same && key(same) !== key(node)) same = same.nextSibling;
    if (!same || key(same) !== key(node) || same.nodeName !== node.nodeName) {
      old.insertBefore(node, at);
      continue;
    }
    while (at !== same) [at] = [at.nextSibling, at.remove()];
    update(same, node);
    at = same.nextSibling;
  }
  while (at) [at] = [at.nextSibling, at.remove()];
}

// unanswered says since when there is no answer. What it stands on looks as good as new, and so would the tab.
let heard = new Date(), asked; // the first request since then. A laptop that has slept has made none
function unanswered() {
  if (new Date() - asked < patience || document.getElementById("unanswered")) return;
  const p = Object.assign(document.createElement("p"), { id: "unanswered", className: "notice trouble bad" });
  p.role = "alert";
  p.textContent = `There has been no answer since ${heard.toLocaleTimeString()}. What you see is from then.`;
  main.prepend(p);
  document.title = "No answer · Sluice";
  icon(document).href = icon(document).href.split("?")[0];
}

const icon = (page) => page.querySelector("link[rel=icon]");

let looking = false, typed = false;
main?.addEventListener("input", () => typed = true);
async function look() {
  if (looking) return unanswered();
  if (document.hidden && new Date() - heard < unseenEvery) return;
  looking = true;
  asked ??= new Date();
  try {
    const answer = await fetch(location.href, { cache: "no-store", credentials: "same-origin" });
    if (answer.redirected) return location.assign(answer.url);
    const page = new DOMParser().parseFromString(await answer.text(), "text/html"), next = page.querySelector("main");
    if (answer.status === 403 && next) return location.reload(); // to sign in
    if (!next || !answer.ok && answer.status !== 404) return unanswered();
    heard = new Date();
    asked = undefined;
    document.title = page.title;
    update(icon(document), icon(page));
    if (!next.hasAttribute("data-live")) clearInterval(timer);
    // While the store can't be read, a page has no forms. What somebody has typed must outlast that.
    const stale = page.getElementById("stale");
    if (!stale || !typed) update(main, next);
    else if (!document.getElementById("stale")) main.prepend(stale);
  } catch { unanswered(); } finally { looking = false; }
}
const timer = main ? setInterval(look, every) : 0;
document.addEventListener("visibilitychange", () => main?.hasAttribute("data-live") && look());
