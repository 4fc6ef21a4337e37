// @ts-check
// Keeps a page current: asks for it again, and changes only what differs, so that focus and selection stay.
"use strict";

const SEEN = "X-Portolan-Seen";
/** The times in milliseconds: between two requests, for one answer, and until old content is called so. */
const PAUSE = 500;
const PATIENCE = 12000;
const STALE = 5000;

/** Changes the page in place. @param {HTMLElement} page @param {string} html */
function update(page, html) {
  const targets = new Map([...page.querySelectorAll("a")].map((link) => [link, link.href]));
  /** @param {Element} old */
  const beforeNodeMorphed = (old) => old.id !== "search";
  Idiomorph.morph(page, html, { morphStyle: "innerHTML", callbacks: { beforeNodeMorphed } });
  // A link that now leads elsewhere becomes a new element. It loses the focus, and a click that has begun on it does nothing.
  for (const [link, target] of targets) if (link.href !== target) link.replaceWith(link.cloneNode(true));
}

/** @param {HTMLElement} page @param {HTMLElement} banner @param {HTMLElement} button */
async function follow(page, banner, button) {
  let confirmed = Date.now();
  let isPaused = false;
  button.hidden = false;
  button.addEventListener("click", () => {
    isPaused = !isPaused;
    button.textContent = isPaused ? "Resume" : "Pause";
  });
  /** @param {string} problem */
  const show = (problem) => {
    const text = problem && `${problem} This page shows the state of ${new Date(confirmed).toLocaleTimeString()}.`;
    if (banner.textContent !== text) banner.textContent = text;
  };
  while (page.dataset.seen) {
    await new Promise((done) => setTimeout(done, PAUSE));
    const isSelecting = getSelection()?.isCollapsed === false;
    if (isPaused) show("Changes are paused.");
    else if (isSelecting && Date.now() - confirmed > STALE) show("Changes wait while text is selected.");
    if (document.hidden || isPaused || isSelecting) continue;
    const stop = new AbortController();
    const late = setTimeout(() => show("There is no answer."), STALE);
    const limit = setTimeout(() => stop.abort(), PATIENCE);
    try {
      const answer = await fetch(location.href, { headers: { [SEEN]: page.dataset.seen ?? "" }, signal: stop.signal });
      const seen = answer.headers.get(SEEN);
      if (seen === null) throw new Error(answer.statusText);
      if (seen === "later") {
        show(Date.now() - confirmed > STALE ? "Many pages are open, so changes come late." : "");
        continue;
      }
      if (seen !== page.dataset.seen) {
        update(page, await answer.text());
        page.dataset.seen = seen;
      }
      confirmed = Date.now();
      show("");
    } catch {
      show("The connection is lost.");
    } finally {
      clearTimeout(late);
      clearTimeout(limit);
    }
  }
  button.hidden = true;
}

{
  const page = document.getElementById("page");
  const banner = document.getElementById("connection");
  const button = document.getElementById("pause");
  if (page?.dataset.seen && banner && button) follow(page, banner, button);
}
