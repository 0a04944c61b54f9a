// The dashboard's script. It polls the HTML of the current page from the agent and patches it into
// the document, sends the requests of action buttons, and follows logs.
//
// The agent escapes all HTML. This script adds data to the document only as text.

const POLL_MS = 2000;
const REQUEST_TIMEOUT_MS = 15000;
const SEARCH_DELAY_MS = 200;
const TOAST_MS = 5000;
const LOG_TAIL_LINES = 200;
const MAX_LOG_LINES = 2000;
const MAX_LOG_LINE_CHARS = 4000;
const CSRF_KEY = "csrfToken";

const $ = (selector) => document.querySelector(selector);
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const isLoggedIn = () => $("#login-page").hidden;

function element(tag, properties, ...children) {
  const created = Object.assign(document.createElement(tag), properties);
  created.append(...children);
  return created;
}

// ---- Requests and login ----

/** An error response of the agent, as opposed to a network failure. */
class ApiError extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** Sends a request with the session's CSRF token. Shows the login form if the session has ended. */
async function request(url, { headers, ...options } = {}) {
  const csrfToken = localStorage.getItem(CSRF_KEY);
  const response = await fetch(url, {
    cache: "no-store",
    signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
    headers: { ...headers, ...(csrfToken && { "X-CSRF-Token": csrfToken }) },
    ...options,
  });
  if (response.ok || response.status === 304) return response;
  const body = await response.json().catch(() => null);
  const error = new ApiError(response.status, body?.error?.message ?? `HTTP ${response.status}`);
  // A request from before the latest login says nothing about the new session.
  if (error.status === 401 && csrfToken === localStorage.getItem(CSRF_KEY)) {
    showLogin(csrfToken ? error.message : "");
  }
  throw error;
}

function showLogin(message) {
  $("#login-page").hidden = false;
  $("#login-error").textContent = message;
  $("#app").replaceChildren();
  $("#toasts").replaceChildren();
  $("#confirm").close();
  $("#token").focus();
  document.title = "Log in · bargee";
  shown = {};
  setStale(null);
  syncLog();
}

async function logIn(credentials) {
  try {
    const response = await request("/ui/session", {
      method: "POST",
      headers: { "Content-Type": "application/json" },
      body: JSON.stringify(credentials),
    });
    localStorage.setItem(CSRF_KEY, (await response.json()).csrfToken);
    $("#login").reset();
    $("#login-page").hidden = true;
    refresh();
  } catch (error) {
    showLogin(error.message);
  }
}

async function logOut() {
  try {
    await request("/ui/session", { method: "DELETE" });
    localStorage.removeItem(CSRF_KEY);
    polling.abort();
    showLogin("");
  } catch (error) {
    if (isLoggedIn()) toast("failing", `Failed to log out: ${error.message}`);
  }
}

// ---- Patching the document ----

/** Returns the identity by which a node is matched with its next version among its siblings. */
function keyOf(node) {
  if (node.nodeType !== Node.ELEMENT_NODE) return node.nodeName;
  return `${node.nodeName} ${node.id || (node.dataset.key ?? node.classList[0] ?? "")}`;
}

/** Makes `node` equal to `next`. Reusing nodes keeps focus, selection and scroll positions. */
function patch(node, next) {
  if (node.nodeType !== Node.ELEMENT_NODE) {
    if (node.data !== next.data) node.data = next.data;
    return;
  }
  for (const name of node.getAttributeNames()) {
    // The user opens and closes a <details> element.
    if (!next.hasAttribute(name) && name !== "open") node.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  }
  if (node.nodeName === "INPUT" && node !== document.activeElement) node.value = next.value;
  // This script owns the content of elements with `data-keep`.
  if (!node.hasAttribute("data-keep")) patchChildren(node, next);
}

function patchChildren(parent, nextParent) {
  const unused = new Map();
  for (const child of parent.childNodes) {
    const key = keyOf(child);
    if (!unused.has(key)) unused.set(key, []);
    unused.get(key).push(child);
  }
  const children = [...nextParent.childNodes].map((next) => {
    const existing = unused.get(keyOf(next))?.shift();
    if (existing) patch(existing, next);
    return existing ?? next;
  });
  for (const child of [...unused.values()].flat()) child.remove();

  // Moving a node clears its focus and selection, so move the other nodes around such a node.
  const inUse = [document.activeElement, getSelection().anchorNode];
  children.forEach((child, index) => {
    const current = () => parent.childNodes[index] ?? null;
    if (child === current()) return;
    if (child.parentNode === parent && inUse.some((node) => child.contains(node))) {
      while (current() !== child) current().remove();
    } else {
      parent.insertBefore(child, current());
    }
  });
}

// ---- Navigation and polling ----

/** The page in the document: its route, its ETag, and when the agent last confirmed it. */
let shown = {};
let polling = new AbortController();

const currentRoute = () => location.hash.replace(/^#\/?/, "");
const pathOf = (route) => route?.split("?")[0];

/** Loads the current page now, and then again periodically while the tab is visible. */
async function refresh() {
  polling.abort();
  const { signal } = (polling = new AbortController());
  while (!signal.aborted && isLoggedIn()) {
    await load(currentRoute(), signal);
    await sleep(POLL_MS);
    if (document.hidden) return;
  }
}

async function load(route, canceled) {
  const isShown = route === shown.route;
  try {
    const headers = isShown && shown.etag ? { "If-None-Match": shown.etag } : {};
    const url = new URL(`/ui/pages/${route}`, location.origin);
    // A link with `..` could otherwise load an unescaped response, such as a log, as HTML.
    if (!url.pathname.startsWith("/ui/pages/")) throw new ApiError(404, "The dashboard has no such page");
    const response = await request(url, { headers });
    const html = await response.text();
    if (canceled.aborted || !isLoggedIn()) return;
    if (response.status !== 304) {
      showPage(route, Object.assign(document.createElement("template"), { innerHTML: html }).content);
      shown = { route, etag: response.headers.get("ETag") };
    }
    shown.confirmedAt = new Date();
    setStale(null);
  } catch (error) {
    if (canceled.aborted || !isLoggedIn()) return;
    const isApiError = error instanceof ApiError;
    const isTemporary = !isApiError || error.status >= 500 || error.status === 429;
    const reason = isApiError ? error.message : "No connection to the agent";
    if (isTemporary && isShown) {
      setStale(reason);
      // After a network failure, the log stream may be dead without having ended.
      if (!isApiError) log?.pause();
      return;
    }
    showError(reason);
  }
  syncLog();
}

function showPage(route, content) {
  const isNewPage = pathOf(route) !== pathOf(shown.route);
  const isFirstPage = !$("#main");
  if (isNewPage) $("#main")?.remove();
  patchChildren($("#app"), content);
  document.title = `${$("#main h1").textContent} · ${$("#agent-name").textContent} · bargee`;
  // On a phone, the navigation scrolls sideways.
  const tab = $(".top [aria-current]");
  if (isNewPage && tab) tab.parentNode.scrollLeft = tab.offsetLeft - (innerWidth - tab.offsetWidth) / 2;
  if (isNewPage && !isFirstPage) {
    // Moving the focus makes a screen reader announce the new page.
    $("#main").focus({ preventScroll: true });
    scrollTo(0, 0);
  }
}

function showError(message) {
  shown = {};
  setStale(null);
  const content = element("div", { className: "empty card" },
    element("h1", {}, "This page is not available"),
    element("p", { className: "muted" }, message),
    element("a", { href: "#/" }, "Go to the start page"));
  if (!$("#main")) $("#app").append(element("main", { id: "main", tabIndex: -1 }));
  patchChildren($("#main"), element("main", {}, content));
}

/** Marks the page as out of date because of `reason`, or as current if `reason` is null. */
function setStale(reason) {
  const time = shown.confirmedAt?.toLocaleTimeString();
  const text = reason ? `${reason}. Showing data from ${time}. Retrying…` : "";
  if ($("#offline").textContent !== text) $("#offline").textContent = text;
  $("#offline").hidden = !reason;
  document.body.classList.toggle("stale", Boolean(reason));
}

function navigate() {
  const code = location.hash.match(/^#code=(.*)/)?.[1];
  if (code === undefined) return localStorage.getItem(CSRF_KEY) ? refresh() : showLogin("");
  // Keep the one-time code out of the browser's history.
  history.replaceState(null, "", "#/");
  polling.abort();
  logIn({ code });
}

let searchTimer;

function search(text) {
  const query = new URLSearchParams(currentRoute().split("?")[1]);
  query.delete("page");
  if (text) query.set("search", text);
  else query.delete("search");
  history.replaceState(null, "", `#/${pathOf(currentRoute())}?${query}`);
  clearTimeout(searchTimer);
  searchTimer = setTimeout(refresh, SEARCH_DELAY_MS);
}

// ---- Actions ----

/** Shows the result of an action. A failure stays until the user dismisses it. */
function toast(severity, text) {
  const close = element("button", { className: "button", onclick: () => box.remove() }, "Dismiss");
  const box = element("div", { className: `notice ${severity}` }, element("p", {}, text), close);
  $("#toasts").append(box);
  if (severity === "ok") setTimeout(() => box.remove(), TOAST_MS);
  return box;
}

/** Asks the user to confirm an action, and resolves to true if they do. */
function confirmAction(label, title, warning) {
  const dialog = $("#confirm");
  $("#confirm-title").textContent = `${title}?`;
  $("#confirm-text").textContent = warning;
  $("[data-confirm]").textContent = label;
  dialog.returnValue = "";
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.onclose = () => resolve(dialog.returnValue === "confirmed");
  });
}

async function runAction(button) {
  const { url, title, warning } = button.dataset;
  if (warning && !(await confirmAction(button.textContent, title, warning))) return;
  const progress = toast("progressing", `${title}…`);
  try {
    const { task } = await (await request(url, { method: "POST" })).json();
    refresh();
    const outcome = task === undefined ? "accepted" : await waitForTask(task, title, progress);
    if (outcome) toast("ok", `${title}: ${outcome}`);
  } catch (error) {
    const outcome = error instanceof ApiError ? "failed" : "may not have reached the agent";
    if (isLoggedIn()) toast("failing", `${title} ${outcome}: ${error.message}`);
  } finally {
    progress.remove();
  }
}

/** Returns the final state of a task, or nothing if the user dismisses the `progress` toast. */
async function waitForTask(id, title, progress) {
  while (progress.isConnected) {
    const { state, message } = await (await request(`/v1/tasks/${id}`)).json();
    if (state === "failed") throw new ApiError(0, message);
    if (state === "done" || state === "superseded") return state;
    if (message) progress.firstChild.textContent = `${title}: ${message}`;
    await sleep(POLL_MS / 2);
  }
}

// ---- Logs ----

const TIMESTAMPED_LINE = /^(\d{4}-\S+Z) (.*)$/s;
const ANSI_ESCAPE = /\x1b\[[ -?]*[@-~]/g;

/** Streams a workload's log into a view. The agent continues a stream across restarts. */
class LogFollower {
  constructor(view) {
    this.view = view;
    this.url = view.dataset.url;
    /** The timestamp of the newest line, after which a new stream continues. */
    this.newest = "";
    view.replaceChildren();
    view.onscroll = () => this.showStatus(this.status);
  }

  isAtEnd() {
    return this.view.scrollHeight - this.view.scrollTop - this.view.clientHeight < 24;
  }

  showStatus(status) {
    this.status = status;
    const hint = this.isAtEnd() ? "" : " · scroll to the end to follow";
    if (this.view.isConnected) $("#log-status").textContent = status + hint;
  }

  pause() {
    this.stream?.abort();
    this.stream = null;
    this.showStatus("Disconnected");
  }

  /** Opens the stream, unless it is open or has already ended for the container's current run. */
  async resume() {
    const { run } = this.view.dataset;
    if (this.stream || this.endedRun === run) return;
    const stream = (this.stream = new AbortController());
    try {
      await this.read(stream.signal);
      this.endedRun = run;
      this.showStatus("End of log");
    } catch (error) {
      if (stream.signal.aborted) return;
      if (error.status < 500 && error.status !== 429) this.endedRun = run;
      this.showStatus(error instanceof ApiError ? error.message : "Reconnecting…");
    }
    this.stream = null;
  }

  async read(signal) {
    const after = this.newest;
    const url = new URL(this.url, location.origin);
    url.searchParams.set("follow", true);
    url.searchParams.set("timestamps", true);
    url.searchParams.set("tail", after ? MAX_LOG_LINES : LOG_TAIL_LINES);
    if (after) url.searchParams.set("since", Date.parse(after));
    const response = await request(url, { signal });
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    this.showStatus("Live");
    let partial = "";
    for (;;) {
      const { value, done } = await reader.read();
      if (done) return this.append(partial ? [partial] : [], after);
      const lines = (partial + value).split("\n").map((line) => line.slice(0, MAX_LOG_LINE_CHARS));
      partial = lines.pop();
      this.append(lines.slice(-MAX_LOG_LINES), after);
    }
  }

  /** Adds `lines` to the view, except for those up to the timestamp `after`, which it has. */
  append(lines, after) {
    const wasAtEnd = this.isAtEnd();
    for (const line of lines) {
      const [, timestamp, text = line] = line.match(TIMESTAMPED_LINE) ?? [];
      if (timestamp <= after) continue;
      const row = element("div", {}, text.replace(ANSI_ESCAPE, ""));
      if (timestamp) {
        this.newest = timestamp;
        const time = new Date(timestamp).toTimeString().slice(0, 8);
        row.prepend(element("time", { title: timestamp }, time), " ");
      }
      this.view.append(row);
    }
    while (this.view.childElementCount > MAX_LOG_LINES) this.view.firstChild.remove();
    if (wasAtEnd) this.view.scrollTop = this.view.scrollHeight;
  }
}

let log = null;

/** Follows the log on the current page. A stream holds a thread of the agent, so hidden tabs don't. */
function syncLog() {
  const view = $("#logs");
  if (log && (log.view !== view || log.url !== view.dataset.url)) {
    log.pause();
    log = null;
  }
  if (view) log ??= new LogFollower(view);
  if (document.hidden) log?.pause();
  else log?.resume();
}

// ---- Events ----

const CLICK_HANDLERS = {
  "[data-action]": runAction,
  "[data-confirm]": () => $("#confirm").close("confirmed"),
  "[data-cancel]": () => $("#confirm").close(),
  "[data-reveal]": (link) => document.getElementById(link.dataset.reveal)?.scrollIntoView(),
  ".pager a[href]": () => scrollTo(0, 0),
  "#logout": logOut,
  "#skip": () => ($("#main") ?? $("#token")).focus(),
};

addEventListener("click", (event) => {
  for (const [selector, handle] of Object.entries(CLICK_HANDLERS)) {
    const target = event.target.closest(selector);
    if (target) handle(target);
  }
});
addEventListener("input", ({ target }) => target.name === "search" && search(target.value));
addEventListener("hashchange", navigate);
document.addEventListener("visibilitychange", () => (document.hidden ? syncLog() : refresh()));
$("#login").addEventListener("submit", (event) => {
  event.preventDefault();
  logIn({ token: $("#token").value.trim() });
});
navigate();
