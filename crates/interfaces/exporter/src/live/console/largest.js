// The largest keys: a scan of all keys of the selected nodes, whose pages are merged as they arrive.
const LARGEST_KEYS = 20;

/**
 * @typedef {{ place: object, key: { id: string, bytes: number | null } }} KeyRow
 * @typedef {{ rows: KeyRow[], errors: HTMLElement[], scanned: number, total: number, isStopped: boolean }} Measurement
 */

/** @type {Measurement | null} */
let measurement = null;

function clearLargest() {
  measurement = null;
  $("stop-largest").hidden = true;
  for (const id of ["largest", "largest-basis"]) $(id).replaceChildren();
}

function stopLargest() {
  if (measurement) measurement.isStopped = true;
}

/**
 * Adds `rows` to the largest keys. A scan can return a key twice.
 * @param {Measurement} own
 * @param {KeyRow[]} rows
 */
function mergeLargest(own, rows) {
  const byId = new Map([...own.rows, ...rows].map(row => [row.key.id, row]));
  own.rows = [...byId.values()].sort((a, b) => (b.key.bytes ?? 0) - (a.key.bytes ?? 0)).slice(0, LARGEST_KEYS);
}

/**
 * @param {Measurement} own
 * @param {string} status
 */
function drawLargest(own, status) {
  listKeys("largest", own.rows, "No keys found.");
  $("largest-basis").replaceChildren(...own.errors, make("p", { class: "soft" }, status));
}

/**
 * Measures the keys of one node, until the scan is complete, fails, is stopped or is replaced.
 * @param {Measurement} own
 * @param {object} place
 */
async function measureNode(own, place) {
  let cursor = "0";
  while (cursor && !own.isStopped) {
    const page = await requestOrNote("largest", { ...place, cursor }, own.errors);
    if (!page || measurement !== own) return;
    if (cursor === "0") own.total += page.total;
    own.scanned += page.scanned;
    mergeLargest(own, page.keys.map((/** @type {KeyRow["key"]} */ key) => ({ place, key })));
    drawLargest(own, `Scanning: ${count(own.scanned)} of ${count(own.total)} keys…`);
    cursor = page.cursor;
  }
}

async function showLargest() {
  clearLargest();
  /** @type {Measurement} */
  const own = { rows: [], errors: [], scanned: 0, total: 0, isStopped: false };
  measurement = own;
  $("stop-largest").hidden = false;
  $("largest").replaceChildren(note("Scanning…"));
  for (const place of selectedPlaces()) {
    await measureNode(own, place);
    if (measurement !== own) return;
  }
  $("stop-largest").hidden = true;
  const isPartial = own.isStopped || own.errors.length > 0;
  drawLargest(own, isPartial ? `Incomplete: scanned ${count(own.scanned)} keys.` : `Scanned all ${count(own.scanned)} keys.`);
}
