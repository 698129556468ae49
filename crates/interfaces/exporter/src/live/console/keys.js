// The Keys view: lookup by name, pages of keys and values, downloads, and the tree of prefixes.
const ALL_SHARDS = "All shards", KEYS_PER_PAGE = 50, DOWNLOAD_RETAINED_MS = 60000;
let scan = null, shownValue = null, shownTree = null;

const database = () => $("keys-db").value || 0;

// Returns the request parameters for each selected node. A failed primary with slots is included, so that its error is shown.
function selectedPlaces() {
  if ($("keys-node").value !== ALL_SHARDS) return [{ ...target("keys-node"), db: database() }];
  return latest.members.filter(slotCount).map(member => ({ node: member.id === ownNode.cluster_id ? ownNode.address || "" : member.address, db: database() }));
}

// Requests `path` from one of several nodes. A failure is added to `errors`, so that it does not hide the other nodes.
const requestOrNote = (path, parameters, errors) => request(path, parameters).catch(error => {
  errors.push(note((parameters.node ? `Cannot query ${parameters.node}: ` : "") + error.message, "warn"));
});

const expiry = ms => ms < 0 ? "none" : span(ms / 1000);
const optional = (value, format) => value === null ? "–" : format(value);

async function showValue(view) {
  shownValue = view;
  $("value-pane").hidden = false;
  $("value-name").textContent = view.key.name;
  $("more-value").hidden = true;
  if (!view.rows.length) for (const id of ["value", "value-facts", "download-status"]) $(id).replaceChildren();
  const page = await request("value", { ...view.place, key: view.key.id, cursor: view.cursor });
  if (shownValue !== view) return;
  view.rows.push(...page.rows);
  view.cursor = page.cursor;
  const length = page.length === null ? "" : ", length " + count(page.length);
  $("value-facts").textContent = `${page.type}${length}, memory ${optional(view.key.bytes, bytes)}, TTL ${optional(view.key.ttl, expiry)}` +
    (view.place.node ? ", on " + view.place.node : "");
  table("value", page.heads, view.rows.map(row => row.map(code)), "Empty.");
  $("more-value").hidden = !page.cursor;
  $("value-pane").scrollIntoView({ block: "nearest" });
}

const openKey = (place, key) => attempt("value", () => showValue({ place, key, cursor: "", rows: [] }));

// The file is saved only when all of it has arrived.
async function downloadValue() {
  const view = shownValue;
  const report = (...notes) => shownValue === view && $("download-status").replaceChildren(...notes);
  report(note("Downloading…"));
  try {
    const response = await send("download", { ...view.place, key: view.key.id });
    const file = await response.blob().catch(() => {
      throw new Error("The download was interrupted, and no file was saved.");
    });
    const [, name] = response.headers.get("Content-Disposition").split('"');
    const url = URL.createObjectURL(file);
    make("a", { href: url, download: name }).click();
    setTimeout(() => URL.revokeObjectURL(url), DOWNLOAD_RETAINED_MS);
    report();
  } catch (error) {
    report(note(error.message, "warn"));
  }
}

function listKeys(id, rows, empty) {
  table(id, ["Key", "Type", "Memory", "TTL"], rows.map(({ place, key }) => {
    const button = make("button", { class: "link" }, code(key.name || '""'));
    button.addEventListener("click", () => openKey(place, key));
    return [button, key.type, optional(key.bytes, bytes), optional(key.ttl, expiry)];
  }), empty);
}

// Continues the current scan, or starts a new one. It reads one node after another, until it finds a key or is stopped.
async function showKeys(isNew) {
  if (isNew) {
    const filter = { match: $("keys-match").value, type: $("keys-type").value };
    scan = { places: selectedPlaces(), filter, cursor: "", rows: [], errors: [] };
  }
  const own = scan;
  const listed = own.rows.length;
  own.isStopped = false;
  $("more-keys").hidden = true;
  $("stop-keys").hidden = false;
  while (own.places.length && !own.isStopped) {
    const [place] = own.places;
    const page = await requestOrNote("keys", { ...place, ...own.filter, cursor: own.cursor }, own.errors);
    if (scan !== own) return;
    own.rows.push(...(page?.keys || []).map(key => ({ place, key })));
    own.cursor = page?.cursor || "";
    if (!own.cursor) own.places.shift();
    const found = own.rows.length - listed;
    if (found >= (own.cursor ? 1 : KEYS_PER_PAGE)) break;
    if (!own.rows.length) listKeys("key-list", [], "Scanning…");
  }
  listKeys("key-list", own.rows, own.places.length || own.errors.length ? "No matching keys so far." : "No matching keys.");
  $("key-errors").replaceChildren(...own.errors);
  $("stop-keys").hidden = true;
  $("more-keys").hidden = !own.places.length;
}

// Returns the IDs of the keys that `name` can denote: its text, and the bytes of escapes such as \xff, as the list shows them.
function keyIds(name) {
  const hex = text => [...new TextEncoder().encode(text)].map(byte => byte.toString(16).padStart(2, "0")).join("");
  const escape = text => ({ "\\t": "09", "\\n": "0a", "\\r": "0d" })[text] || text.slice(2).toLowerCase();
  return new Set([hex(name), name.split(/(\\x[0-9a-fA-F]{2}|\\[tnr])/).map((part, at) => at % 2 ? escape(part) : hex(part)).join("")]);
}

// In a cluster, the server selects the shard.
async function findKey() {
  const own = scan = {}, name = $("key-name").value, start = { ...latest.members.length ? { node: "" } : target("keys-node"), db: database() };
  shownValue = null;
  for (const id of ["more-keys", "stop-keys", "value-pane"]) $(id).hidden = true;
  for (const id of ["key-list", "key-errors"]) $(id).replaceChildren();
  for (const id of keyIds(name)) {
    const { key, node, asking } = await request("key", { ...start, key: id });
    if (scan !== own) return;
    if (!key) continue;
    const place = { ...start, node: node || start.node || ownNode.address || "", asking };
    listKeys("key-list", [{ place, key }]);
    return openKey(place, key);
  }
  listKeys("key-list", [], `The key ${name} does not exist in database ${start.db}.`);
}

// Adds the sampled prefixes of one node to `tree`, which maps names to estimates.
function addPrefixes(tree, prefixes, scale) {
  for (const { name, pattern, keys, bytes, children } of prefixes) {
    if (!tree.has(name)) tree.set(name, { name, pattern, keys: 0, bytes: 0, children: new Map(), isOpen: false });
    const prefix = tree.get(name);
    prefix.keys += keys * scale;
    prefix.bytes += bytes * scale;
    addPrefixes(prefix.children, children, scale);
  }
}

function prefixCell(prefix, depth) {
  const toggle = make("button", { class: "link toggle", "aria-expanded": prefix.isOpen, "aria-label": "Prefixes in " + prefix.name });
  toggle.addEventListener("click", () => {
    prefix.isOpen = !prefix.isOpen;
    drawPrefixes();
    prefix.toggle.focus();
  });
  prefix.toggle = toggle;
  const link = make("button", { class: "link" }, code(prefix.name));
  link.addEventListener("click", () => {
    $("keys-match").value = prefix.pattern;
    $("scan").requestSubmit();
    $("scan").scrollIntoView({ block: "nearest" });
  });
  return make("div", { class: "prefix", style: { paddingLeft: 1.2 * depth + "rem" } },
    prefix.children.size ? toggle : make("i", { class: "toggle" }), prefix.name ? link : "no prefix");
}

function drawPrefixes() {
  const all = sum([...shownTree.values()].map(prefix => prefix.bytes));
  const rows = (tree, depth) => [...tree.values()].sort((a, b) => b.bytes - a.bytes).flatMap(prefix => [
    [prefixCell(prefix, depth), count(prefix.keys), bytes(prefix.bytes), percent(100 * prefix.bytes / all)],
    ...prefix.isOpen ? rows(prefix.children, depth + 1) : []]);
  table("prefixes", ["Prefix", "Keys", "Memory", "Share"], rows(shownTree, 0), "No keys.");
}

function clearPrefixes() {
  shownTree = null;
  for (const id of ["prefixes", "prefix-basis"]) $(id).replaceChildren();
}

async function showPrefixes() {
  clearPrefixes();
  const tree = shownTree = new Map(), errors = [];
  $("prefixes").replaceChildren(note("Sampling…"));
  const samples = (await Promise.all(selectedPlaces().map(place => requestOrNote("prefixes", place, errors)))).filter(Boolean);
  if (shownTree !== tree) return;
  for (const { prefixes, sampled, total } of samples) addPrefixes(tree, prefixes, total / (sampled || 1));
  drawPrefixes();
  const [sampled, total] = ["sampled", "total"].map(field => count(sum(samples.map(sample => sample[field]))));
  $("prefix-basis").replaceChildren(...errors, make("p", { class: "soft" }, `Estimated from ${sampled} of ${total} keys. A sample can miss a single large key; see "Largest keys".`));
}
