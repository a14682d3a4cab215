// The search shortcut, and hooks for htmx, which refreshes pages, continues searches and tails topics.
"use strict";
const TAIL_ROWS_MAX = 500;
const hasSelection = () => String(getSelection()) !== "";

htmx.on("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.altKey) return;
  if (event.target.closest("input, textarea, select")) return;
  event.preventDefault();
  htmx.find("#search").focus();
});

// Keep the current content if a request fails or is redirected to the sign-in page.
htmx.on("htmx:after:request", (event) => {
  const { ok, redirected } = event.detail.ctx.response.raw;
  if (!ok || redirected) event.preventDefault();
});

// Do not refresh a background tab, or content that the user is interacting with.
for (const name of ["htmx:before:request", "htmx:before:swap"]) {
  htmx.find("#live")?.addEventListener(name, (event) => {
    if (document.hidden || hasSelection() || event.target.matches(":focus-within")) event.preventDefault();
  });
}

const button = htmx.find("#tail-button");
if (button) {
  const [status, body] = [htmx.find("#tail-status"), htmx.find("#tail tbody")];
  let isActive = false, shown = 0, dropped = 0, throttled = 0;
  const summary = () => `New records: ${shown} shown, ${dropped + throttled} skipped`;
  const setActive = (active, message) => {
    if (active === isActive) return;
    [isActive, button.textContent, status.textContent] = [active, active ? "Stop" : "Live tail", message];
    htmx.trigger(button, active ? "start" : "htmx:abort");
  };
  button.hidden = false;
  htmx.on(button, "click", () => setActive(!isActive, isActive ? summary() : "Waiting for new records…"));
  htmx.on(button, "htmx:sse:before:message", (event) => {
    const { event: type, data } = event.detail.message;
    if (type === "ended") return setActive(false, `Stopped: ${JSON.parse(data)}`);
    if (type === "passed") throttled = Number(data);
    else if (hasSelection() || body.matches(":hover")) { dropped += 1; event.preventDefault(); }
    else { shown += 1; body.rows[TAIL_ROWS_MAX - 1]?.remove(); }
    if (isActive) status.textContent = summary();
  });
  htmx.on(button, "htmx:finally:request", () => setActive(false, "Stopped: connection lost"));
  // Browsers limit the connections per host, so a background tab must release its stream.
  htmx.on("visibilitychange", () => document.hidden && setActive(false, "Paused"));
}
