// Elements, number formats and requests. The server concatenates the scripts, starting with this one.
"use strict";
/** @type {(id: string) => any} */
const $ = id => document.getElementById(id);

// Untrusted input is always inserted as text, never as markup.
function make(name, attributes = {}, ...children) {
  const element = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    // The Content Security Policy forbids style attributes, but not the style object.
    if (key === "style") Object.assign(element.style, value);
    else element.setAttribute(key, value);
  }
  element.append(...children.filter(child => child !== null && child !== undefined));
  return element;
}
const code = text => make("code", {}, text);
const note = (text, kind = "soft") => make("p", { class: "card " + kind }, text);
const color = index => `var(--color-${index % 6})`;
const swatch = index => make("i", { class: "swatch", style: { background: color(index) } });

// Shows a table in the element `id`, and retains its scroll position.
function table(id, heads, rows, empty = "None.") {
  if (!rows.length) return $(id).replaceChildren(note(empty));
  const frame = $(id).querySelector(".scroll") || make("div", { class: "card scroll", tabindex: 0 });
  frame.replaceChildren(make("table", {},
    make("thead", {}, make("tr", {}, ...heads.map(head => make("th", { scope: "col" }, head)))),
    make("tbody", {}, ...rows.map(row => make("tr", {}, ...row.map(cell => make("td", {}, cell)))))));
  if (!frame.isConnected) $(id).replaceChildren(frame);
}

// Gives a select the options `names`, and retains its choice.
function offer(id, names) {
  const select = $(id), chosen = select.value;
  if ([...select.options].map(option => option.value).join() === names.join()) return;
  select.replaceChildren(...names.map(name => make("option", { value: name }, name)));
  if (names.includes(chosen)) select.value = chosen;
}

const count = number => Math.round(number).toLocaleString("en");
const short = number => number.toLocaleString("en", { notation: "compact", maximumSignificantDigits: 3 });
const rounded = number => String(Number(number.toPrecision(3)));
const percent = number => rounded(number) + "%";
function bytes(number) {
  const units = ["B", "KB", "MB", "GB", "TB"];
  let at = 0;
  while (number >= 1024 && at < units.length - 1) { number /= 1024; at++ }
  return (number < 100 ? rounded(number) : Math.round(number)) + " " + units[at];
}
function span(seconds) {
  if (seconds < 120) return Math.round(seconds) + " s";
  if (seconds < 7200) return Math.round(seconds / 60) + " min";
  return seconds < 172800 ? Math.round(seconds / 3600) + " h" : Math.round(seconds / 86400) + " d";
}
const took = usec => usec < 1000 ? rounded(usec) + " µs" : usec < 1e6 ? rounded(usec / 1e3) + " ms" : rounded(usec / 1e6) + " s";
const clock = ms => new Date(ms).toLocaleTimeString("en-GB");
const sum = numbers => numbers.reduce((total, number) => total + number, 0);

// Returns the response to a request, and throws its error.
async function send(path, parameters, options) {
  // `fetch` rejects a URL with credentials, which the address of the page may contain.
  const url = new URL(path + "?" + new URLSearchParams(parameters), location.origin + location.pathname);
  const response = await fetch(url, options);
  if (response.status === 431) throw new Error("The key name or pattern is too long for the console. Use redoubt cli.");
  if (!response.ok) throw new Error((await response.text()).trim());
  return response;
}

async function request(path, parameters = {}, method = "GET") {
  const response = await send(path, parameters, { method, signal: AbortSignal.timeout(path === "state" ? 5000 : 30000) });
  return response.json();
}

// Runs `load`, and shows its error in the element `id`.
async function attempt(id, load) {
  try { await load() } catch (error) { $(id).replaceChildren(note(error.message, "warn")) }
}
