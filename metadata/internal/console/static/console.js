// Adds refreshing, copying, chart readouts and the prompt's conveniences. Every page also works without this script.
// It builds no markup: it sets text, or moves elements that the server has rendered.
"use strict";

const REFRESH_MS = 5000;
const SLOW_REFRESH_MS = 60000;
const REQUEST_MS = 30000;
const STEP_MS = 150; // Between the steps of a scan, which keeps it within a tenant's rate of API requests.
const RETRY_MS = 1000;
const byId = id => document.getElementById(id);
const say = text => { if (byId("connection").textContent !== text) byId("connection").textContent = text; };

// load requests a page. It leaves for the page to which the server redirects, such as the sign-in page.
async function load(url, options = {}) {
  const response = await fetch(url, { headers: { "Atoll-Refresh": "1" }, signal: AbortSignal.timeout(REQUEST_MS), ...options });
  if (response.redirected) {
    location.assign(response.url);
    return new Promise(() => {});
  }
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  if (!page.getElementById("main")) throw new Error(`status ${response.status}`); // Probably a proxy's error page.
  return page;
}

const failureOf = page => page.querySelector("#failure [role=alert]")?.textContent;

// replace swaps an element for its new version, and keeps the focus and the open details.
function replace(old, fresh) {
  for (const details of old.querySelectorAll("details[open]")) fresh.querySelector(`#${details.id}`)?.setAttribute("open", "");
  if (old.isEqualNode(fresh)) return;
  const key = e => `${e.tagName} ${e.getAttribute("href")} ${e.closest("[id]").id}`;
  const focused = old.contains(document.activeElement) && key(document.activeElement);
  old.replaceWith(fresh);
  if (focused) [...fresh.querySelectorAll("a, summary, button")].find(e => key(e) === focused)?.focus({ preventScroll: true });
}

// Refreshing. A hidden tab makes no requests, and text that the user has selected stays in place.
if (byId("main").hasAttribute("data-refresh")) {
  const toggle = byId("live");
  let loadedAt = new Date(), busy = false, slowly = false;
  const refresh = async () => {
    if (busy || document.hidden || toggle?.ariaPressed === "false") return;
    busy = true;
    const stale = byId("failure") ? "" : ` This page shows the state at ${loadedAt.toLocaleTimeString()}.`;
    try {
      const page = await load(location.href), selection = getSelection();
      if (!page.getElementById("standby") !== !byId("standby")) return location.reload(); // That page replaces all others.
      // An error page is loaded again as a whole, once the page works or its error has changed.
      if (byId("failure")) return failureOf(page) === failureOf(document) ? say("") : location.reload();
      if (failureOf(page)) return say(failureOf(page) + stale);
      for (const old of document.querySelectorAll("[data-live]")) {
        const fresh = page.getElementById(old.id);
        if (fresh && (selection.isCollapsed || !selection.containsNode(old, true))) replace(old, fresh);
      }
      loadedAt = new Date();
      slowly = page.getElementById("main").dataset.refresh === "slowly";
      say("");
    } catch {
      say(`The connection to the server is lost.${stale} Trying again…`);
    } finally {
      busy = false;
    }
  };
  setInterval(() => { if (!slowly || Date.now() - loadedAt >= SLOW_REFRESH_MS) refresh(); }, REFRESH_MS);
  document.addEventListener("visibilitychange", refresh);
  if (toggle) {
    toggle.hidden = false;
    toggle.addEventListener("click", () => {
      toggle.ariaPressed = String(toggle.ariaPressed !== "true");
      refresh();
    });
  }
}

// Reloading a page that shows a secret must not submit its form again.
const secret = document.querySelector("[data-reload-url]");
if (secret) history.replaceState(null, "", secret.dataset.reloadUrl);

for (const button of document.querySelectorAll("[data-copy]")) {
  button.hidden = false;
  button.addEventListener("click", async () => {
    const source = byId(button.dataset.copy);
    getSelection().selectAllChildren(source);
    // The clipboard API needs HTTPS or localhost.
    const copied = await (navigator.clipboard?.writeText(source.textContent).then(() => true, () => false) ?? document.execCommand("copy"));
    button.textContent = copied ? "Copied" : "Press Ctrl+C";
  });
}

function ago(ms) {
  const minutes = Math.round(ms / 60000), hours = Math.floor(minutes / 60);
  if (hours >= 48) return `${Math.floor(hours / 24)} days ${hours % 24} h ago`;
  return hours ? `${hours} h ${minutes % 60} min ago` : `${minutes} min ago`;
}

// A chart shows the value under the pointer in place of the newest one.
function readChart(event) {
  const chart = event.target.closest?.(".chart");
  if (!chart) return;
  const value = chart.querySelector("strong"), box = chart.querySelector("svg").getBoundingClientRect();
  const values = chart.dataset.values.split("|"), last = values.length - 1;
  const i = Math.round(last * (event.clientX - box.left) / box.width);
  const shown = event.type === "pointermove" && values[i];
  chart.dataset.latest ??= value.textContent;
  value.textContent = shown || chart.dataset.latest;
  chart.querySelector(".when").textContent = shown ? chart.dataset.times?.split("|")[i] ?? ago((last - i) * chart.dataset.step) : "";
  chart.querySelector(".cursor").setAttribute("d", shown ? `M${600 * i / last} 0V100` : "");
}
document.addEventListener("pointermove", readChart);
document.addEventListener("pointerout", readChart);

// Counting and deleting keys continue by themselves, one bounded request after another, until the user stops them.
(async () => {
  let stopped = false;
  // The link is replaced at every step, possibly between the press and the release of a click.
  document.addEventListener("pointerdown", event => { stopped ||= event.target.id === "stop"; });
  for (let form; (form = document.querySelector("form[data-continue]"));) {
    const button = form.querySelector("button"), fields = new URLSearchParams(new FormData(form));
    button.disabled = true;
    await new Promise(resolve => setTimeout(resolve, form.dataset.continue === "later" ? RETRY_MS : STEP_MS));
    if (stopped) return location.assign(byId("stop").href);
    try {
      const page = await (form.method === "post" ? load(form.action, { method: "POST", body: fields }) : load(`${form.action}?${fields}`));
      if (stopped) return location.assign(byId("stop").href);
      if (!page.getElementById("scan")) return byId("main").replaceWith(page.getElementById("main"));
      replace(byId("scan"), page.getElementById("scan"));
    } catch {
      button.disabled = false;
      return say("The connection to the server is lost. The last step may or may not have been made.");
    }
  }
})();

// The prompt keeps a transcript and a history, and completes the names of commands with the Tab key.
if (byId("prompt")) {
  const form = byId("prompt"), input = byId("command"), transcript = byId("transcript");
  const commands = [...byId("commands").options].map(o => ({ name: o.value, args: o.getAttribute("label") }));
  const typed = [];
  let position = 0, busy = false;
  input.removeAttribute("list"); // The browser's own menu would take the arrow keys.
  input.selectionStart = input.value.length; // A key's page may have begun the command.
  const text = () => input.value.trimStart().toUpperCase();
  const candidates = () => text() ? commands.map(c => c.name).filter(name => name.startsWith(text())) : [];
  const showHint = () => {
    const known = commands.findLast(c => `${text()} `.startsWith(`${c.name} `)), names = candidates();
    let hint = known ? `${known.name} ${known.args}` : "";
    if (!known?.args && names.some(name => name !== text())) hint = `Tab completes: ${names.slice(0, 10).join(", ")}${names.length > 10 ? ", …" : ""}`;
    byId("hint").textContent = hint;
  };
  input.addEventListener("input", showHint);
  input.addEventListener("keydown", event => {
    const names = candidates().map(name => `${name} `);
    const common = names.reduce((a, b) => { while (!b.startsWith(a)) a = a.slice(0, -1); return a; }, names[0] ?? "");
    if (event.key === "Tab" && !event.shiftKey && common.length > text().length) { // Otherwise Tab moves the focus as usual.
      input.value = common;
    } else if (event.key === "ArrowUp" || event.key === "ArrowDown") {
      position = Math.min(Math.max(position + (event.key === "ArrowUp" ? -1 : 1), 0), typed.length);
      input.value = typed[position] ?? "";
    } else {
      return;
    }
    event.preventDefault();
    showHint();
  });
  form.addEventListener("submit", async event => {
    event.preventDefault();
    if (busy) return;
    busy = true;
    const line = input.value;
    position = typed.at(-1) === line ? typed.length : typed.push(line);
    try {
      const page = await load(form.action, { method: "POST", body: new URLSearchParams(new FormData(form)) });
      if (failureOf(page)) return say(failureOf(page));
      say("");
      transcript.append(...page.querySelectorAll(".exchange"));
      transcript.scrollTop = transcript.scrollHeight;
      if (input.value === line) input.value = page.getElementById("command").value;
      byId("confirm").value = "";
      byId("confirmation").hidden = page.getElementById("confirmation").hidden;
      (byId("confirmation").hidden ? input : byId("confirm")).focus();
      showHint();
    } catch {
      say("The connection to the server is lost. The command may or may not have run.");
    } finally {
      busy = false;
    }
  });
}
