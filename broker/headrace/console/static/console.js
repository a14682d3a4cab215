// The search shortcut, expandable records, and hooks for htmx, which refreshes pages and tails topics.
"use strict";
const TAIL_ROWS_MAX = 500;
const HIGHLIGHT_CHARS_MAX = 50_000;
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

// Do not refresh a background tab, selected text or a form in use.
const live = htmx.find("#live");
for (const name of ["htmx:before:request", "htmx:before:swap"]) {
  live?.addEventListener(name, (event) => {
    if (document.hidden || hasSelection() || live.querySelector("form:focus-within")) event.preventDefault();
  });
}
// Old figures must not pass for current ones.
live?.addEventListener("htmx:error", () => { htmx.find("#stale").hidden = false; });
live?.addEventListener("htmx:after:request", (event) => {
  const { ok, redirected } = event.detail.ctx.response.raw;
  htmx.find("#stale").hidden = ok && !redirected;
});

// Colors the server's text without parsing it, which would round 64-bit numbers.
function highlight(root) {
  for (const block of root.querySelectorAll("pre.json")) {
    if (block.textContent.length > HIGHLIGHT_CHARS_MAX) continue;
    const parts = block.textContent.split(/("(?:[^"\\]|\\.)*"|[\w.+-]+)/);
    block.replaceChildren(...parts.map((textContent, index) => {
      if (index % 2 === 0) return textContent;
      const kind = parts[index + 1].startsWith(":") ? "key" : textContent.startsWith('"') ? "string" : "literal";
      return Object.assign(document.createElement("span"), { className: `json-${kind}`, textContent });
    }));
  }
}
highlight(document);

async function toggleRecord(row) {
  const toggle = row.querySelector(".expand");
  toggle.ariaExpanded = String(toggle.ariaExpanded !== "true");
  if (toggle.ariaExpanded === "false") return row.nextElementSibling?.remove();
  const cell = row.parentNode.insertRow(row.sectionRowIndex + 1).insertCell();
  cell.parentNode.className = "expanded";
  Object.assign(cell, { colSpan: row.cells.length, textContent: "Loading…" });
  const html = await fetch(row.querySelector("a").href).then((response) => response.text()).catch(() => "");
  const detail = new DOMParser().parseFromString(html, "text/html").querySelector(".record-detail, #error");
  cell.replaceChildren(detail ?? "Cannot load this record. Reload the page to try again.");
  highlight(cell);
}

async function copy(trigger) {
  const block = trigger.closest("section").querySelector("pre");
  try {
    await navigator.clipboard.writeText(block.textContent);
    trigger.textContent = "Copied";
    setTimeout(() => { trigger.textContent = "Copy"; }, 2000);
  } catch {
    // Browsers offer the clipboard only over HTTPS and on loopback.
    getSelection().selectAllChildren(block);
  }
}

htmx.on("click", ({ target }) => {
  const row = target.closest("tr.record");
  if (target.matches(".copy")) copy(target);
  else if (row && !target.closest("a") && (target.closest(".expand") || !hasSelection())) toggleRecord(row);
});

// In the produce form, a key or value is either null or text.
htmx.on("input", ({ target }) => {
  const isNull = target.form?.elements[`no_${target.name}`];
  if (isNull) isNull.checked = false;
  const text = target.checked && target.name.startsWith("no_") && target.form.elements[target.name.slice(3)];
  if (text) text.value = "";
});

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
    else if (hasSelection() || body.matches(":hover, :has(.expanded)")) { dropped += 1; event.preventDefault(); }
    else { shown += 1; body.rows[TAIL_ROWS_MAX - 1]?.remove(); }
    if (isActive) status.textContent = summary();
  });
  htmx.on(button, "htmx:finally:request", () => setActive(false, "Stopped: connection lost"));
  // Browsers limit the connections per host, so a background tab must release its stream.
  htmx.on("visibilitychange", () => document.hidden && setActive(false, "Paused"));
}
