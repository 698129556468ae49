// The history of each node, and its charts.
const SAMPLE_S = 5, SAMPLES_MAX = 1440, ALL_NODES = "All nodes";
const COLUMNS = ["time", "ops", "p50", "p99", "p999", "cpu", "memory", "received", "sent", "hits", "misses", "lag"];
const MAXIMA = ["time", "p50", "p99", "p999", "lag"];
const histories = new Map(); // by node: its samples, by time
let sampledAt = -Infinity;

const CHARTS = [
  { title: "Throughput", format: short, lines: { "commands/s": row => row.ops } },
  { title: "Latency of data commands", format: took,
    lines: { p50: row => row.p50 || null, p99: row => row.p99 || null, "p99.9": row => row.p999 || null } },
  { title: "CPU", format: percent, lines: { "of one core": row => row.cpu / 10 } },
  { title: "Memory", format: bytes, isBinary: true, lines: { used: row => row.memory } },
  { title: "Network per second", format: bytes, isBinary: true, lines: { in: row => row.received, out: row => row.sent } },
  { title: "Hit rate", format: percent, top: 100,
    lines: { hits: row => row.hits + row.misses ? 100 * row.hits / (row.hits + row.misses) : null } },
  { title: "Replication lag", format: bytes, isBinary: true, lines: { unacknowledged: row => row.lag } },
];

// Returns the number of samples to request: those since the last request, or all of them after a node has appeared.
function samplesWanted() {
  const elapsed = (Date.now() - sampledAt) / 1000;
  return elapsed < SAMPLE_S ? 0 : Math.min(SAMPLES_MAX, Math.ceil(elapsed / SAMPLE_S) + 1);
}

function addSamples(nodes, wanted) {
  if (wanted) sampledAt = Date.now();
  for (const node of nodes.filter(node => node.up)) {
    if (!histories.has(nameOf(node))) {
      histories.set(nameOf(node), new Map());
      if (wanted < SAMPLES_MAX) sampledAt = -Infinity;
    }
    const samples = histories.get(nameOf(node));
    for (const row of node.samples || []) samples.set(row[0], Object.fromEntries(COLUMNS.map((name, at) => [name, row[at]])));
    for (const time of [...samples.keys()].sort((a, b) => a - b).slice(0, -SAMPLES_MAX)) samples.delete(time);
  }
  offer("chart-node", [ALL_NODES, ...[...histories.keys()].sort()]);
}

// Combines the samples of the chosen nodes: latencies and lag by their maximum, and the rest by their sum.
function combined(from) {
  const chosen = $("chart-node").value, rows = new Map();
  for (const [name, samples] of histories) {
    if (chosen !== ALL_NODES && chosen !== name) continue;
    for (const sample of samples.values()) {
      if (sample.time < from) continue;
      const row = rows.get(sample.time) || {};
      for (const column of COLUMNS)
        row[column] = MAXIMA.includes(column) ? Math.max(row[column] || 0, sample[column]) : (row[column] || 0) + sample[column];
      rows.set(sample.time, row);
    }
  }
  return [...rows.values()].sort((a, b) => a.time - b.time);
}

// Returns a round upper end for an axis.
function axisTop(most, isBinary) {
  const unit = isBinary ? 1024 ** Math.floor(Math.log(Math.max(most, 1)) / Math.log(1024)) : 1;
  const power = 10 ** Math.floor(Math.log10(Math.max(most / unit, 1)));
  return unit * power * [2, 4, 6, 8, 10].find(factor => factor * power * unit >= most);
}

function chart(figure, { title, format, lines, top, isBinary }, rows, from, to) {
  const [left, width, ceiling, floor] = [50, Math.max(120, figure.clientWidth - 34), 10, 110];
  const series = Object.entries(lines);
  top ??= axisTop(Math.max(0, ...series.flatMap(([, value]) => rows.map(row => value(row) ?? 0))), isBinary);
  const x = time => left + (width - left) * (time - from) / (to - from), y = value => floor - (floor - ceiling) * value / top;
  const svg = draw("svg", { role: "img", "aria-label": title }), legend = make("span", { class: "legend soft" });
  for (const value of [0, top / 2, top])
    svg.append(draw("line", { x1: left, x2: width, y1: y(value), y2: y(value) }),
      draw("text", { x: left - 5, y: y(value) + 4, "text-anchor": "end" }, format(value)));
  const step = [60, 120, 300, 600, 1200, 1800].find(step => 4 * step >= to - from) ?? 1800;
  for (let time = Math.ceil(from / step) * step; time <= to; time += step)
    svg.append(draw("line", { x1: x(time), x2: x(time), y1: floor, y2: floor + 4 }),
      draw("text", { x: x(time), y: floor + 16, "text-anchor": "middle" }, clock(time * 1000).slice(0, 5)));
  series.forEach(([, value], index) => {
    // A line is interrupted where samples are missing.
    const points = rows.filter(row => value(row) !== null);
    const d = points.map((row, at) => (at && row.time - points[at - 1].time <= 2 * SAMPLE_S ? "L" : "M") +
      x(row.time).toFixed(1) + " " + y(value(row)).toFixed(1) + "h0").join("");
    svg.append(draw("path", { d, style: { stroke: color(index) } }));
  });
  const cursor = svg.appendChild(draw("line", { class: "cursor", y1: ceiling, y2: floor, visibility: "hidden" }));
  const describe = (row, isPointed) => {
    cursor.setAttribute("visibility", isPointed ? "visible" : "hidden");
    if (isPointed) fill(cursor, { x1: x(row.time), x2: x(row.time) }, []);
    legend.replaceChildren(...series.map(([name, value], index) =>
      make("span", {}, swatch(index), name + " " + (row && value(row) !== null ? format(value(row)) : "–"))));
    caption.lastChild.textContent = isPointed ? " " + clock(row.time * 1000) : "";
  };
  const caption = make("figcaption", {}, make("b", {}, title), make("span", { class: "soft" }));
  svg.addEventListener("pointermove", event => {
    const distance = row => Math.abs(x(row.time) - (event.clientX - svg.getBoundingClientRect().left));
    if (rows.length) describe(rows.reduce((best, row) => distance(row) < distance(best) ? row : best), true);
  });
  svg.addEventListener("pointerleave", () => describe(rows.at(-1), false));
  describe(rows.at(-1), false);
  figure.replaceChildren(caption, legend, svg);
}

function showCharts({ now, nodes }) {
  // A history that is shorter than the period fills the width.
  const to = now / 1000, rows = combined(to - $("chart-period").value), from = Math.min(rows[0]?.time ?? to, to - 120);
  const refusal = nodes.find(node => node.samples_error);
  if (refusal && !rows.length) return $("charts").replaceChildren(note(refusal.samples_error));
  if (!$("charts").querySelector("figure")) $("charts").replaceChildren(...CHARTS.map(() => make("figure", { class: "card" })));
  // The newest sample may be missing on some nodes, which would look like a drop in the totals.
  const complete = rows.filter(row => row.time < to - 1);
  CHARTS.forEach((definition, at) => chart($("charts").children[at], definition, complete, from, to));
}
