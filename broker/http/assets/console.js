// Adds live updates, dialogs and shortcuts to pages that also work without it.
// All markup comes from the server: this file never builds HTML from text.
"use strict";

const REFRESH_MS = 2000;
const REFRESH_TIMEOUT_MS = 8000;
const SEARCH_DELAY_MS = 200;
// In URL-safe Base64, a file of this size stays within the server's limit for a form.
const FILE_BYTES_MAX = 4 << 20;
const LOGIN = new URL("../login", document.currentScript.src).pathname;

const root = document.documentElement;
const byId = (id) => document.getElementById(id);
const isLogin = (response) => Boolean(response) && new URL(response.url).pathname === LOGIN;
// A change can also end its own login, after it has been made.
const isUnsent = (response) => isLogin(response) && new URL(response.url).searchParams.has("unsent");
const UNSENT = "Your login has ended, so nothing was sent or changed.";

/** Calls the handler for events from within elements that match the selector, including elements that are added later. */
function on(type, selector, handler) {
  document.addEventListener(type, (event) => {
    const target = event.target.closest?.(selector);
    if (target) handler(target, event);
  });
}

async function load(url, options) {
  const response = await fetch(url, { headers: { "X-Console-Background": "1" }, ...options });
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  return { response, page };
}

// Theme

root.classList.add("scripted");
try {
  if (localStorage.theme) root.dataset.theme = localStorage.theme;
} catch {
  // Storage is disabled, so the system's preference applies.
}

on("click", "#theme", () => {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const chosen = (root.dataset.theme || system) === "dark" ? "light" : "dark";
  // Switching back to the system's theme follows the system again.
  root.dataset.theme = chosen === system ? "" : chosen;
  try {
    localStorage.theme = root.dataset.theme;
  } catch {
    // The choice lasts until the next page.
  }
});

// Live updates

const keyOf = (node) => `${node.nodeName} ${node.id || node.dataset?.key || ""}`;

/** Whether the user is selecting text in this card, or reading values off this chart. */
function isInUse(element) {
  if (element.matches(".chart") && element.querySelector("svg:hover")) return true;
  const selection = getSelection();
  return element.matches(".card, .notice, .heading") && !selection.isCollapsed && selection.containsNode(element, true);
}

/** Makes `current` equal to `fresh` and keeps its nodes where possible, which preserves focus, scrolling and typed text. */
function morph(current, fresh) {
  if (current.isEqualNode(fresh)) return;
  if (current.nodeType !== Node.ELEMENT_NODE) {
    current.nodeValue = fresh.nodeValue;
    return;
  }
  if (isInUse(current)) return;
  for (const name of current.getAttributeNames()) {
    if (!fresh.hasAttribute(name)) current.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (current.getAttribute(name) !== value) current.setAttribute(name, value);
  }
  const unused = Map.groupBy(current.childNodes, keyOf);
  const children = [...fresh.childNodes].map((child) => {
    const match = unused.get(keyOf(child))?.shift();
    if (match) morph(match, child);
    return match ?? child;
  });
  for (const node of [...unused.values()].flat()) node.remove();
  // Moving a node takes its focus away, so the others are arranged around the one that has it.
  const pivot = children.findIndex((child) => child.contains(document.activeElement));
  let next = null;
  for (const [index, child] of [...children.entries()].reverse()) {
    if (index !== pivot && (child.parentNode !== current || child.nextSibling !== next)) current.insertBefore(child, next);
    next = child;
  }
}

function showBanner(text, isStale) {
  byId("other-nodes").hidden = true;
  byId("log-in").hidden = true;
  const label = byId("banner").querySelector("span");
  if (label.textContent !== text) label.textContent = text;
  byId("banner").hidden = !text;
  byId("content").classList.toggle("stale", isStale);
}

function showNodeLost() {
  const isLive = byId("content").hasAttribute("data-live");
  showBanner(`This node does not answer.${isLive ? " The page will update when it is back." : ""}`, true);
  byId("other-nodes").hidden = false;
}

let timer;
let latestRefresh = 0;

function scheduleRefresh(delay) {
  clearTimeout(timer);
  if (!document.hidden && byId("content")?.hasAttribute("data-live")) timer = setTimeout(refresh, delay);
}

async function refresh() {
  const number = ++latestRefresh;
  const { response, page } = await load(location.href, { signal: AbortSignal.timeout(REFRESH_TIMEOUT_MS) }).catch(() => ({}));
  if (number !== latestRefresh) return;
  const content = page?.getElementById("content");
  if (isLogin(response)) {
    // An open dialog may hold values that the user has typed.
    if (!byId("dialog").open) location.assign(response.url);
  } else if (!content) {
    showNodeLost();
  } else if (response.status === 503 && !byId("reason")) {
    showBanner("Waiting for a master. The values below are out of date, and will update when a master is elected.", true);
  } else {
    // Whatever the error is, the page may be back with the next update.
    if (!response.ok) content.toggleAttribute("data-live", true);
    morph(byId("content"), content);
    morph(byId("other-nodes"), page.getElementById("other-nodes"));
    document.title = page.title;
    showBanner(page.querySelector("#banner span").textContent, false);
  }
  scheduleRefresh(REFRESH_MS);
}

addEventListener("pageshow", () => scheduleRefresh(REFRESH_MS));
document.addEventListener("visibilitychange", () => scheduleRefresh(0));

function urlOf(form, submitter) {
  return `${form.getAttribute("action") ?? location.pathname}?${new URLSearchParams(new FormData(form, submitter))}`;
}

on("input", "form[data-instant]", (form) => {
  history.replaceState(null, "", urlOf(form));
  latestRefresh++;
  scheduleRefresh(SEARCH_DELAY_MS);
});

// Takes the further steps of a search for a message. After an error or many results, the link stays.
async function continueSearch() {
  const next = document.querySelector("#searched a");
  if (!next || document.querySelectorAll("[data-result]").length > 500) return;
  const { page } = await load(next.href).catch(() => ({}));
  if (!page?.getElementById("searched")) return;
  byId("searched").replaceWith(...page.querySelectorAll("[data-result]"));
  const ended = (card) => Number(card.dataset.ended) || Number.MAX_SAFE_INTEGER;
  byId("searched").before(...[...document.querySelectorAll("[data-ended]")].sort((a, b) => ended(a) - ended(b)));
  continueSearch();
}

addEventListener("load", continueSearch);

// Dialogs

function showPrompt(prompt) {
  const dialog = byId("dialog");
  dialog.replaceChildren(prompt);
  if (!dialog.open) dialog.showModal();
  prompt.querySelector("[autofocus]")?.focus();
  if (prompt.hasAttribute("data-continue")) prompt.requestSubmit();
}

async function openDialog(url) {
  const { page } = await load(url).catch(() => ({}));
  const prompt = page?.getElementById("prompt");
  if (prompt) showPrompt(prompt);
  else location.assign(url);
}

on("click", "a[data-dialog]", (link, event) => {
  if (event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  openDialog(link.href);
});

on("click", "button[data-dialog]", (button, event) => {
  event.preventDefault();
  const url = new URL(button.formAction);
  for (const [key, value] of new FormData(button.form, button)) url.searchParams.set(key, value);
  openDialog(url);
});

on("submit", "form[data-dialog]", (form, event) => {
  event.preventDefault();
  openDialog(urlOf(form, event.submitter));
});

on("click", "dialog [data-cancel]", (_, event) => {
  event.preventDefault();
  byId("dialog").close();
});

function post(form, extra = []) {
  const body = new URLSearchParams([...new FormData(form), ...extra]);
  if (body.has("data")) body.set("data", body.get("data").replaceAll("+", "-").replaceAll("/", "_"));
  return load(form.action, { method: "POST", body }).catch(() => ({}));
}

on("submit", "#prompt", async (form, event) => {
  event.preventDefault();
  const button = form.querySelector("button:last-of-type");
  const isInDialog = Boolean(form.closest("dialog"));
  button.disabled = true;
  let { response, page } = await post(form);
  // Closing the dialog stops a long operation. A last request turns its counts into an outcome.
  const unfinished = page?.querySelector("#prompt[data-continue]");
  if (unfinished && isInDialog && !form.closest("dialog[open]")) ({ response, page } = await post(unfinished, [["stop", "1"]]));
  const prompt = page?.getElementById("prompt");
  if (response?.redirected && !isUnsent(response)) {
    location.assign(response.url);
    return;
  }
  if (!prompt) {
    const alert = form.querySelector("[role=alert]");
    const unknown = form.hasAttribute("data-continue")
      ? "The node stopped answering, and may have handled more messages than are counted here. Check on another node, and repeat the action there for the rest."
      : "The node did not answer, so the action may or may not have happened. Check before you repeat it.";
    if (!response) showNodeLost();
    alert.textContent = page?.getElementById("reason")?.textContent ?? unknown;
    if (isUnsent(response)) {
      const advice = document.createElement("span");
      advice.append(form.hasAttribute("data-continue") ? "Your login has ended. " : `${UNSENT} `, ...byId("log-in").cloneNode(true).childNodes);
      alert.replaceChildren(advice);
    }
    alert.hidden = false;
    button.disabled = false;
    form.removeAttribute("data-continue");
  }
  if (isInDialog || unfinished) {
    form.remove();
    showPrompt(prompt ?? form);
  } else if (prompt) {
    form.replaceWith(prompt);
    prompt.querySelector("[autofocus]")?.focus();
  }
});

// Charts

on("pointermove", ".chart svg", (svg, event) => {
  const chart = svg.closest(".chart");
  const points = chart.dataset.points.split(",").filter(Boolean).map((point) => point.split(" "));
  if (!points.length) return;
  const box = svg.getBoundingClientRect();
  const distance = ([x]) => Math.abs(x - ((event.clientX - box.left) / box.width) * svg.viewBox.baseVal.width);
  const [x, time, ...values] = points.reduce((best, point) => (distance(point) < distance(best) ? point : best));
  chart.querySelector(".cursor").setAttribute("d", `M${x} 0V100`);
  chart.querySelector(".moment").textContent = new Date(Number(time)).toLocaleTimeString();
  chart.querySelectorAll("[data-latest]").forEach((label, index) => (label.textContent = values[index]));
});

on("pointerout", ".chart svg", (svg) => {
  const chart = svg.closest(".chart");
  chart.querySelector(".cursor").removeAttribute("d");
  chart.querySelector(".moment").textContent = "";
  for (const label of chart.querySelectorAll("[data-latest]")) label.textContent = label.dataset.latest;
});

// Forms and keys

// The page stays, so it keeps its values whatever happens, and a reload submits nothing.
on("submit", "form[data-form]", async (form, event) => {
  event.preventDefault();
  if (form.ariaBusy) return;
  form.ariaBusy = "true";
  const { response, page } = await post(form);
  if (response?.redirected && !isUnsent(response)) return location.assign(response.url);
  form.ariaBusy = null;
  byId("outcome")?.remove();
  if (!page?.querySelector("form[data-form]")) {
    const unknown = "The node did not answer. You can safely submit this form again.";
    showBanner(isUnsent(response) ? UNSENT : (page?.getElementById("reason")?.textContent ?? unknown), false);
    byId("log-in").hidden = !isUnsent(response);
    return;
  }
  // A response never repeats a password.
  const password = form.elements.password?.value;
  showBanner("", false);
  byId("content").replaceWith(...page.querySelectorAll("#outcome, #content"));
  if (password) document.querySelector("form[data-form]").elements.password.value = password;
  scrollTo(0, 0);
});

// The second click of a double click may land on the form that has replaced the submitted one.
on("click", ":is(form[data-form], #prompt) button", (button, event) => {
  if (event.detail > 1 && button.type === "submit") event.preventDefault();
});

// A warning is about the values that were submitted.
on("input", "form[data-form]", (form) => form.elements.warned?.remove());

function countSelected() {
  const boxes = [...document.querySelectorAll("input[form=selection]")];
  if (!boxes.length) return;
  const count = boxes.filter((box) => box.checked).length;
  document.querySelector("#selection output").value = count;
  byId("select-all").checked = count === boxes.length;
  byId("select-all").indeterminate = count > 0 && count < boxes.length;
}

on("change", "#select-all", (all) => {
  for (const box of document.querySelectorAll("input[form=selection]")) box.checked = all.checked;
});
on("change", ".check input", countSelected);
addEventListener("pageshow", countSelected);

on("click", "[data-add-row]", (button) => {
  const row = button.previousElementSibling.cloneNode(true);
  for (const input of row.querySelectorAll("input")) input.value = "";
  button.before(row);
  row.querySelector("input").focus();
});

on("change", "#file", (input) => {
  const [file] = input.files;
  if (!file) return;
  if (file.size > FILE_BYTES_MAX) {
    input.value = "";
    showBanner("The file is larger than 4 MiB. Send it with a messaging client.", false);
    return;
  }
  const reader = new FileReader();
  reader.onload = () => (input.form.elements.data.value = reader.result.split(",")[1] ?? "");
  reader.readAsDataURL(file);
  showBanner("", false);
});

on("click", "#menu", (button) => (button.ariaExpanded = button.ariaExpanded !== "true"));

on("keydown", "body", (_, event) => {
  const search = document.querySelector("input[type=search]");
  const isTyping = event.target.matches("input:not([type=checkbox]), textarea, select");
  if (event.key !== "/" || !search || isTyping || event.ctrlKey || event.metaKey) return;
  event.preventDefault();
  search.focus();
  search.select();
});
