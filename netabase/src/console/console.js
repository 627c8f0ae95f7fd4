// Keeps the page up to date: fetches it again, and replaces each part with `data-live` that has changed.
"use strict";

const PAUSE_MS = 1000;
const PAUSE_MS_MAX = 10000;
const TIMEOUT_MS = 30000;

// The HTML of each part as the server sent it. The user may have opened a `details` element since then.
const parts = new Map([...document.querySelectorAll("[data-live]")].map((part) => [part, part.innerHTML]));

async function update() {
  const response = await fetch(location.href, { signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (!response.ok) throw new Error(response.statusText);
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  const selection = getSelection();
  for (const [part, shown] of parts) {
    const next = page.getElementById(part.id);
    const isSelected = !selection.isCollapsed && selection.containsNode(part, true);
    if (next && next.innerHTML !== shown && !isSelected && !part.querySelector(":checked")) {
      parts.set(part, next.innerHTML);
      part.replaceChildren(...next.childNodes);
    }
  }
}

async function repeat() {
  const began = performance.now();
  if (!document.hidden) {
    document.getElementById("offline").hidden = await update().then(() => true, () => false);
  }
  // A page that is expensive for the node is updated less often.
  setTimeout(repeat, Math.min(PAUSE_MS + 4 * (performance.now() - began), PAUSE_MS_MAX));
}

if (document.querySelector("main [data-live]")) setTimeout(repeat, PAUSE_MS);

document.addEventListener("submit", (event) => {
  const question = event.target.dataset.confirm;
  if (question && !confirm(question)) event.preventDefault();
});
