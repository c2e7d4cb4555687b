// Looks every two seconds whether there is news, and puts it in the place of the old. Without this script the page
// has a link to look again.
"use strict";
const main = document.querySelector("main[data-live]");
const key = (e) => e.href ?? e.closest("form")?.innerHTML + e.outerHTML;

// busy says that somebody types, or has marked something to copy it. Only a field has a default value.
function busy() {
  const at = document.activeElement;
  return document.hidden || !getSelection().isCollapsed || at.value !== (at.defaultValue ?? at.value);
}

// old says since when there is no answer. What it stands on looks as good as new.
const patience = 10_000; // ms
let heard = new Date();
function old() {
  if (new Date() - heard < patience || main.querySelector("[data-old]")) return;
  const p = document.createElement("p");
  p.dataset.old = p.className = "bad";
  p.role = "alert";
  p.textContent = `There has been no answer since ${heard.toLocaleTimeString()}. What you see is from then.`;
  main.prepend(p);
}

let looking = false;
async function look() {
  if (looking) return old();
  if (busy()) return;
  looking = true;
  try {
    const answer = await fetch(location.href, { cache: "no-store", credentials: "same-origin" });
    const next = new DOMParser().parseFromString(await answer.text(), "text/html").querySelector("main");
    if (answer.status === 403 && next) location.reload(); // to sign in
    if (!answer.ok || !next) return old();
    heard = new Date();
    if (busy()) return;
    if (!next.hasAttribute("data-live")) clearInterval(timer);
    if (next.innerHTML === main.innerHTML) return;
    const at = main.contains(document.activeElement) ? key(document.activeElement) : undefined;
    main.replaceChildren(...next.childNodes);
    if (at) [...main.querySelectorAll("a, button, input")].find((e) => key(e) === at)?.focus({ preventScroll: true });
  } catch { old(); } finally { looking = false; }
}
const timer = main ? setInterval(look, 2000) : 0;
