// Keeps a page current, and runs traces. Everything else works without this script.
"use strict";

const REFRESH_MS = 5000;
// A page that takes long to render is refreshed less often, so that it uses at most a tenth of the node's time.
const REFRESH_FACTOR = 10;
const REFRESH_MAX_MS = 30000;
const TIMEOUT_MS = 15000;
const TRACE_LINES_MAX = 2000;

const byId = (id) => document.getElementById(id);
const parse = async (response) => new DOMParser().parseFromString(await response.text(), "text/html");
const stateOf = (card) => card.querySelector("[data-announce]")?.textContent;

// Returns whether the page was rendered for another time zone, and the node would now use the right one.
function reportTimeZone() {
  const minutes = String(-new Date().getTimezoneOffset());
  const cookie = `holdfast_utc_offset=${minutes}`;
  const isStored = () => document.cookie.split("; ").includes(cookie);
  const wasStored = isStored();
  document.cookie = `${cookie}; Path=/; Max-Age=31536000; SameSite=Lax${location.protocol === "https:" ? "; Secure" : ""}`;
  return !wasStored && isStored() && minutes !== document.documentElement.dataset.utcOffset;
}

// A screen reader announces each change of this element.
function announce(text, isWarning) {
  const status = byId("connection");
  status.className = isWarning ? "notice bad" : "unseen";
  if (status.textContent !== text) status.textContent = text;
}

// An open form or selected text must not vanish under the reader's hands.
function isInUse(element) {
  const selection = getSelection();
  return element.querySelector("details[open]") || (!selection.isCollapsed && selection.containsNode(element, true));
}

function replace(old, fresh) {
  const controls = (element) => [...element.querySelectorAll("a, button, summary")];
  const focused = controls(old).indexOf(document.activeElement);
  const scrolled = [...old.querySelectorAll(".table")].map((table) => table.scrollLeft);
  old.replaceWith(fresh);
  controls(fresh)[focused]?.focus({ preventScroll: true });
  fresh.querySelectorAll(".table").forEach((table, index) => (table.scrollLeft = scrolled[index] ?? 0));
  if (stateOf(fresh) !== stateOf(old)) announce(stateOf(fresh), false);
}

async function refresh() {
  reportTimeZone();
  const response = await fetch(location.href, { headers: { "X-Holdfast-Update": "1" }, signal: AbortSignal.timeout(TIMEOUT_MS) });
  // The login has ended, and the login page leads back here.
  if (response.redirected) return location.reload();
  const page = await parse(response);
  if (!response.ok) throw new Error(page.getElementById("failure")?.textContent ?? "The node is not ready.");
  if (byId("connection").classList.contains("bad")) announce("The page is current again.", false);
  show(page);
}

function show(page) {
  if (page.documentElement.dataset.utcOffset !== document.documentElement.dataset.utcOffset) return location.reload();
  for (const old of document.querySelectorAll("[data-live]")) {
    const fresh = page.getElementById(old.id);
    if (!fresh) return location.reload();
    if (old.isEqualNode(fresh)) continue;
    // A new state matters more than what the reader is doing.
    if (isInUse(old) && stateOf(fresh) === stateOf(old)) old.classList.add("held");
    else replace(old, fresh);
  }
}

function keepCurrent() {
  const pause = byId("pause");
  let [isPaused, isRunning, updated, timer] = [false, false, new Date(), setTimeout(round, REFRESH_MS)];
  async function round() {
    clearTimeout(timer);
    if (isRunning || isPaused || document.hidden) return;
    const begun = performance.now();
    isRunning = true;
    try {
      await refresh();
      updated = new Date();
    } catch (error) {
      const cause = error.name === "Error" ? error.message : "The node does not answer.";
      announce(`${cause} This page shows the state of ${updated.toLocaleTimeString()}, and keeps trying.`, true);
    }
    isRunning = false;
    timer = setTimeout(round, Math.min(Math.max(REFRESH_MS, REFRESH_FACTOR * (performance.now() - begun)), REFRESH_MAX_MS));
  }
  document.addEventListener("visibilitychange", round);
  pause.hidden = false;
  pause.addEventListener("click", () => {
    isPaused = !isPaused;
    announce(isPaused ? `Updates are paused. This page shows the state of ${updated.toLocaleTimeString()}.` : "", isPaused);
    pause.textContent = isPaused ? "Resume updates" : "Pause updates";
    round();
  });
}

function addTraceLine({ at_unix_us, node, came, text }) {
  const [lines, line] = [byId("trace-lines"), document.createElement("div")];
  const time = new Date(at_unix_us / 1000).toLocaleTimeString("en-GB", { hour: "2-digit", minute: "2-digit", second: "2-digit", fractionalSecondDigits: 3 });
  const isAtEnd = lines.scrollTop + lines.clientHeight >= lines.scrollHeight - 4;
  line.textContent = `${time}  node ${node}  ${came ? "in " : "out"}  ${text}`;
  lines.hidden = false;
  lines.append(line);
  if (lines.childElementCount > TRACE_LINES_MAX) lines.firstElementChild.remove();
  if (isAtEnd) lines.scrollTop = lines.scrollHeight;
}

function offerTrace(button) {
  let source = null;
  const stop = (text) => {
    source.close();
    source = null;
    button.textContent = "Start trace";
    byId("trace-state").textContent = text;
  };
  button.addEventListener("click", () => {
    if (source) return stop("The trace was stopped.");
    source = new EventSource(button.dataset.url);
    button.textContent = "Stop trace";
    source.onopen = () => (byId("trace-state").textContent = "Tracing. Messages appear when the CPE dials or renegotiates.");
    source.onerror = () => stop("The trace has ended: the node does not answer, or runs too many traces.");
    source.addEventListener("trace", (event) => addTraceLine(JSON.parse(event.data).trace));
    source.addEventListener("end", () => stop("The trace has reached its time limit."));
    source.addEventListener("failed", (event) => stop(`The trace has ended: ${JSON.parse(event.data).failed.message}.`));
  });
}

// Sends the form without leaving the page, which would end a running trace.
async function disconnect(form) {
  const button = form.querySelector("button");
  button.disabled = true;
  try {
    const body = new URLSearchParams(new FormData(form));
    const response = await fetch(form.action, { method: "POST", body, signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (new URL(response.url).pathname === "/login") return location.reload();
    const page = await parse(response);
    if (!response.ok) throw new Error(page.getElementById("failure")?.textContent);
    form.closest("details").open = false;
    show(page);
  } catch (error) {
    form.querySelector("p").textContent = error.name === "Error" ? error.message : "The node does not answer.";
    button.disabled = false;
  }
}

if (reportTimeZone() && byId("pause")) location.reload();
if (document.querySelector("[data-live]") && !byId("failure")) keepCurrent();
if (byId("trace")) offerTrace(byId("trace"));

document.addEventListener("submit", (event) => {
  if (event.target.getAttribute("action") !== "/disconnect") return;
  event.preventDefault();
  disconnect(event.target);
});

document.addEventListener("keydown", (event) => {
  const open = document.querySelector("details.confirm[open]");
  if (event.key === "Escape" && open) {
    open.open = false;
    open.querySelector("summary").focus();
  } else if (event.key === "/" && !event.ctrlKey && !event.metaKey && !event.target.closest("input") && byId("search")) {
    event.preventDefault();
    byId("search").focus();
    byId("search").select();
  }
});
