// Polling and navigation.
const PERIOD_MS = 1000, DETAILS_MS = 3000, CHARTS_MS = 5000, FINDINGS_MS = 15000, VIEWS = ["overview", "activity", "keys", "indexes"];
const consoles = new Map(); // by node: the URL of its console
let latest = null, ownNode = null, isPaused = false, wasUnreachable = false;
const currentView = () => VIEWS.find(view => location.hash === "#" + view) || VIEWS[0];

// Each refresh queries all nodes, so the periods grow with a cluster of more than 100 nodes.
const slowdown = () => Math.max(1, (latest?.nodes.length || 0) / 100);

// Returns a function that runs `task` at most every `period`, unless its argument has changed, and never concurrently.
function throttled(period, task) {
  let last = -Infinity, lastKey, isRunning = false;
  return async key => {
    if (isRunning || key === lastKey && performance.now() - last < period * slowdown()) return;
    [isRunning, lastKey] = [true, key];
    try { await task() } finally { [isRunning, last] = [false, performance.now()] }
  };
}
const refreshActivity = throttled(DETAILS_MS, showActivity);
const refreshCharts = throttled(CHARTS_MS, () => attempt("chart-error", showCharts));
const refreshIndexes = throttled(DETAILS_MS, () => attempt("index-list", showIndexes));
const refreshFindings = throttled(FINDINGS_MS, () => request("findings").then(report => showFindings(report.findings), () => showFindings([])));

function showView() {
  const view = currentView();
  for (const name of VIEWS) $("view-" + name).hidden = name !== view;
  for (const link of document.querySelectorAll("nav a")) link.setAttribute("aria-current", String(link.getAttribute("href") === "#" + view));
  if (!latest) return;
  if (view === "overview") refreshCharts(JSON.stringify(chartParameters()));
  if (view === "activity") refreshActivity($("activity-node").value);
  if (view === "indexes") refreshIndexes($("indexes-node").value);
  if (view === "keys" && !scan) attempt("key-list", () => showKeys(true));
}

// Records the consoles of the other nodes. A node on the same host is reached under the host name of this page.
function recordConsoles(nodes) {
  const hostOf = node => node.address?.replace(/:\d+$/, "");
  consoles.clear();
  for (const node of nodes.filter(node => node !== ownNode && node.metrics_port)) {
    const url = new URL(location.origin), host = hostOf(node);
    if (host !== hostOf(ownNode)) url.hostname = host.includes(":") && !host.startsWith("[") ? `[${host}]` : host;
    url.port = node.metrics_port;
    consoles.set(node.address, url);
  }
}

// Offers the other consoles while this node is unreachable. The links are not replaced under the pointer.
function offerConsoles() {
  const isHidden = !wasUnreachable || !consoles.size;
  if ($("consoles").hidden && !isHidden) $("consoles").replaceChildren("This page is out of date. Open the console of another node:",
    ...[...consoles].map(([name, url]) => make("a", { href: url }, name)));
  for (const link of $("consoles").querySelectorAll("a")) link.hash = location.hash;
  $("consoles").hidden = isHidden;
}

async function refresh() {
  const state = await request("state");
  // A restarted node serves the console before it has loaded its data. Until then, it reports no other node.
  if (latest?.members.length && !state.members.length) throw new Error("it has not joined its cluster yet");
  latest = state;
  [ownNode] = state.nodes;
  showOverview(state, wasUnreachable);
  recordConsoles(state.nodes);
  const up = state.nodes.filter(node => node.up);
  offer("chart-node", [ALL_NODES, ...up.map(node => node.address).filter(Boolean).sort()]);
  offer("activity-node", up.map(nameOf));
  // A replica of a cluster redirects requests for keys.
  const readable = up.filter(node => isPrimary(node) || !state.members.length).map(nameOf);
  offer("keys-node", state.members.length ? [ALL_SHARDS, ...readable] : readable);
  offer("indexes-node", readable);
  showView();
  refreshFindings(state.nodes.map(node => [nameOf(node), node.role, node.linked, Boolean(node.rejects_writes)]).join());
}

async function poll() {
  const started = performance.now();
  if (!isPaused && !document.hidden) {
    try {
      await refresh();
      wasUnreachable = false;
    } catch (error) {
      wasUnreachable = true;
      $("state").className = "bad";
      $("state").textContent = "cannot query this node: " + error.message;
    }
    document.body.classList.toggle("stale", wasUnreachable);
    offerConsoles();
  }
  setTimeout(poll, Math.max(50, PERIOD_MS * slowdown() - (performance.now() - started)));
}

const on = (id, event, handler) => $(id).addEventListener(event, handler);
on("pause", "click", () => {
  isPaused = !isPaused;
  $("pause").setAttribute("aria-pressed", isPaused);
  $("pause").textContent = isPaused ? "Resume" : "Pause";
});
for (const id of ["chart-node", "chart-period", "activity-node", "indexes-node"]) on(id, "change", showView);
for (const id of ["keys-node", "keys-db"]) on(id, "change", () => { clearPrefixes(); clearLargest() });
for (const id of ["keys-node", "keys-type"]) on(id, "change", () => $("scan").requestSubmit());
on("find", "submit", event => { event.preventDefault(); attempt("key-list", findKey) });
on("scan", "submit", event => { event.preventDefault(); attempt("key-list", () => showKeys(true)) });
on("more-keys", "click", () => attempt("key-list", () => showKeys(false)));
on("stop-keys", "click", () => { scan.isStopped = true });
on("more-value", "click", () => attempt("value", () => showValue(shownValue)));
on("download", "click", downloadValue);
on("measure", "click", () => attempt("largest", showLargest));
on("stop-largest", "click", stopLargest);
on("estimate", "click", () => attempt("prefixes", showPrefixes));
on("sample", "click", () => attempt("hot-keys", async () => {
  await request("hot-keys", { ...target("activity-node"), token: latest.token }, "POST");
  await showHotKeys();
}));
addEventListener("hashchange", showView);
showView();
poll();
