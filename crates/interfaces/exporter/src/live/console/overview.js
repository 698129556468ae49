// The overview: the headline, findings, totals, slots and nodes.
const REJECTION_SHOWN_MS = 5000, SLOTS = 16384, MIGRATION_SHOWN_S = 60, BACKUP_LATE_S = 60;
const rejections = new Map();     // by node: its error counters, and the code and time of the last increase
let findings = [];

const nameOf = node => node.address || location.hostname + ":" + node.port;
const isPrimary = node => node.up && node.role === "master";
const isReplica = node => node.up && node.role === "slave";
const hasFailedSave = node => node.up && node.persistence.errors.length > 0;

// Error counters also reveal rejections that the node's state does not, such as large values near maxmemory.
function trackRejections(node, now) {
  const before = rejections.get(nameOf(node));
  const code = before && Object.keys(node.rejected).find(code => node.rejected[code] > before.counters[code]);
  const last = code ? { code, at: now } : before?.last;
  rejections.set(nameOf(node), { counters: node.rejected, last });
  if (last && now - last.at < REJECTION_SHOWN_MS) node.recentRejection = last.code;
}

const fact = (name, value, attributes = {}, ...more) => make("div", attributes, make("dt", {}, name), make("dd", {}, value, ...more));

function persistence({ persistence: { errors, is_saving, has_aof, is_rewriting, saved_at, saves, unsaved } }, now) {
  if (errors.length) return make("span", { class: "bad" }, errors.join("; "));
  const snapshot = is_saving ? "saving a snapshot" : saves ? "saved " + span(Math.max(0, now / 1000 - saved_at)) + " ago" : "no save since the start";
  return has_aof ? (is_rewriting ? "AOF on, rewriting; " : "AOF on; ") + snapshot : `AOF off; ${snapshot}; ${short(unsaved)} unsaved changes`;
}

// Returns a map from each key to its items.
function grouped(items, keyOf) {
  const groups = new Map();
  for (const item of items) (groups.get(keyOf(item)) || groups.set(keyOf(item), []).get(keyOf(item))).push(item);
  return groups;
}

// A backup reports to any one server of its group or shard. This moves the newest report to the primary.
function assignBackups(nodes, members, now) {
  const primaries = new Map(members.map(member => [member.id, member.primary]));
  const shardOf = node => primaries.get(node.cluster_id) || node.cluster_id;
  const reporters = grouped(nodes.filter(node => node.backup), shardOf);
  for (const primary of nodes.filter(isPrimary)) {
    const reports = (reporters.get(shardOf(primary)) || []).map(node => node.backup);
    if (reports.length) primary.backupState = backupState(reports.sort((a, b) => a.report_age - b.report_age)[0], now / 1000);
  }
}

function backupState({ running, snapshot_time, recovery_point_time, verify_time, report_age }, now) {
  const ago = time => span(Math.max(0, now - time)) + " ago";
  const facts = !snapshot_time ? ["no complete snapshot"] : [
    ...recovery_point_time ? ["recovery point " + ago(recovery_point_time)] : [],
    "snapshot " + ago(snapshot_time), verify_time ? "verified " + ago(verify_time) : "never verified"];
  let problem = null;
  if (running && report_age > BACKUP_LATE_S) problem = "the backup process has not reported for " + span(report_age);
  else if (running && recovery_point_time && now - report_age - recovery_point_time > BACKUP_LATE_S)
    problem = "the backup is " + span(now - recovery_point_time) + " behind";
  return { problem, text: [problem || (running ? "running" : "stopped " + ago(now - report_age)), ...facts].join("; ") };
}

function card(node, nodes, now) {
  const head = (role, health, kind) =>
    make("div", { class: "role" }, make("strong", { class: node.up ? "" : "bad" }, role), make("span", { class: kind }, health));
  if (!node.up)
    return make("div", { class: "card node gone" }, head("down", "", ""), make("h3", {}, nameOf(node)), make("p", { class: "soft" }, node.error));
  const replica = isReplica(node), primary = nodes.find(other => other.up && other.address === node.primary);
  let [health, kind] = [[node.zone, node.version].filter(Boolean).join(" · "), "soft"];
  if (replica && node.syncing) [health, kind] = ["syncing", "warn"];
  else if (replica && !node.linked) [health, kind] = ["link down", "bad"];
  if (node.lossless && !node.lossless.has_quorum) [health, kind] = [node.lossless.is_voter ? "no quorum" : "not a voter", "bad"];
  if (node.rejects_writes) [health, kind] = ["rejects writes", "bad"];
  else if (node.recentRejection) [health, kind] = ["recent " + node.recentRejection + " errors", "warn"];
  if (node.loading) [health, kind] = ["loading", "warn"];
  const refused = Object.entries(node.rejected).filter(([, times]) => times).map(([code, times]) => count(times) + " " + code);
  const shortages = [
    [node.refused_requests, "requests refused"], [node.paused_writes, "pauses of writers"],
    [node.paused_clients, "pauses of clients that do not read"], [node.evicted_clients, "clients disconnected"],
  ].filter(([times]) => times).map(([times, what]) => count(times) + " " + what);
  const backups = node.stream_readers.map(reader =>
    reader.state === "online" ? "streaming, " + bytes(Math.max(0, node.offset - reader.offset)) + " behind" : "receiving a snapshot");
  return make("div", { class: "card node" + (replica ? "" : " primary") },
    head(replica ? "replica" : "primary", health, kind), make("h3", {}, nameOf(node)),
    node.rejects_writes ? make("div", { class: "bad" }, node.rejects_writes) : null,
    ...(node.regions || []).map(([text, isBad]) => make("div", { class: isBad ? "bad" : "soft" }, text)),
    make("dl", {},
      fact("Commands/s", count(node.ops)), fact("Clients", count(node.clients)), fact("Keys", count(node.keys)),
      fact("Memory", bytes(node.memory), {}, node.memory_max
        ? make("meter", { value: node.memory / node.memory_max, high: 0.9, optimum: 0, title: "maxmemory: " + bytes(node.memory_max) }) : null),
      fact("Uptime", span(node.uptime)),
      replica ? fact("Lag", primary ? bytes(Math.max(0, primary.offset - node.offset)) : "–") : fact("Replicas", count(node.replicas - backups.length)),
      node.lossless ? fact("Lossless mode", make("span", { class: node.lossless.problem ? "bad" : "" }, node.lossless.summary), { class: "wide" }) : null,
      node.process_memory_max ? fact("Memory of the process", budget(node), { class: "wide" }) : null,
      shortages.length ? fact("For lack of memory, since the start", shortages.join(", "), { class: "wide" }) : null,
      fact("Persistence", persistence(node, now), { class: "wide" }),
      node.backupState ? fact("Backup", make("span", { class: node.backupState.problem ? "warn" : "" }, node.backupState.text), { class: "wide" }) : null,
      backups.length ? fact("Backup stream", backups.join("; "), { class: "wide" }) : null,
      refused.length ? fact("Refused writes since the start", refused.join(", "), { class: "wide" }) : null));
}

/** Describes the memory of a process by consumer. */
function budget(node) {
  const consumers = [
    ["data", node.dataset_memory], ["clients", node.client_memory], ["replication", node.replication_memory],
    ["snapshots", node.snapshot_memory], ["scripts", node.script_memory],
    ["fragmentation", node.process_memory - node.memory],
  ].filter(([, size]) => size > 0).map(([name, size]) => name + " " + bytes(size));
  return `${bytes(node.process_memory)} of ${bytes(node.process_memory_max)}: ${consumers.join(", ")}`;
}

const slotCount = member => sum(member.ranges.map(([first, last]) => last - first + 1));

function showCluster(members, nodes, now) {
  // A failed primary that has been replaced has neither slots nor a primary, but retains its shard ID.
  const serving = grouped(members.filter(slotCount), member => member.shard), byId = grouped(members, member => member.id);
  const successorOf = member => member.shard && !slotCount(member) && serving.get(member.shard)?.[0];
  const ownerOf = member => {
    const primary = byId.get(member.primary)?.[0] || member;
    return successorOf(primary) || primary;
  };
  const shards = grouped(members, ownerOf), owners = [...shards.keys()];
  owners.sort((a, b) => (a.ranges[0]?.[0] ?? SLOTS) - (b.ranges[0]?.[0] ?? SLOTS) || a.address.localeCompare(b.address));
  const nodeOf = member => nodes.find(node => node.cluster_id === member.id) || nodes.find(node => node.address === member.address);
  $("nodes").replaceChildren(...owners.map((owner, index) => {
    const own = [owner, ...shards.get(owner).filter(member => !shards.has(member))
      .sort((a, b) => a.address.localeCompare(b.address))];
    const title = slotCount(owner) ? `Shard ${index + 1}: ${count(slotCount(owner))} slots` : "No slots";
    return make("div", { class: "shard" }, make("p", {}, swatch(index), title), ...own.map(nodeOf).filter(Boolean).map(node => card(node, nodes, now)));
  }));
  const block = ([first, last], attributes, style) =>
    make("i", { ...attributes, style: { left: 100 * first / SLOTS + "%", width: 100 * (last - first + 1) / SLOTS + "%", ...style } });
  const migrations = nodes.filter(isPrimary).flatMap(node => (node.migrations || []).map(migration => ({ ...migration, node })))
    .filter(migration => migration.is_running || now / 1000 - migration.updated < MIGRATION_SHOWN_S);
  $("slot-map").setAttribute("aria-label", "Slots: " + owners.map(owner => owner.address + " has " + slotCount(owner)).join(", "));
  $("slot-map").replaceChildren(
    ...owners.flatMap((owner, index) => owner.ranges.map(range => block(range, { title: range.join("–") + ": " + owner.address }, { background: color(index) }))),
    ...migrations.filter(migration => migration.is_running).flatMap(migration => migration.ranges.map(range => block(range, { class: "moving" }))));
  $("migrations").replaceChildren(...migrations.slice(0, 8).map(migration => {
    const target = members.find(member => member.id === migration.target)?.address || migration.target;
    const slots = slotCount(migration), copied = migration.copied_percent ?? null;
    const detail = (migration.is_running && migration.created ? " for " + span(now / 1000 - migration.created) : "") +
      (copied === null ? "" : `, ${copied}% copied`);
    return make("li", { class: migration.state === "failed" ? "bad" : migration.is_running ? "" : "soft" },
      migration.is_running && copied !== null ? make("progress", { max: 100, value: copied }) : null,
      `${count(slots)} ${slots === 1 ? "slot" : "slots"} from ${nameOf(migration.node)} to ${target}: ${migration.state}${detail} ${migration.message}`);
  }));
}

function judge(nodes) {
  const primaries = nodes.filter(isPrimary), gone = nodes.filter(node => !node.up);
  const unlinked = nodes.filter(node => isReplica(node) && !node.linked);
  const isolated = nodes.find(node => node.lossless?.is_voter && !node.lossless.has_quorum);
  if (isolated) return ["bad", nameOf(isolated) + " has no quorum"];
  if (!primaries.length) return ["bad", "no primary"];
  if (findings.some(({ name }) => name === "two-primaries")) return ["bad", "more than one primary"];
  const down = gone.length + " of " + nodes.length + " nodes down";
  const rejecting = primaries.filter(node => node.rejects_writes);
  if (rejecting.length) {
    const codes = new Set(rejecting.map(node => node.rejects_writes.split(" ")[0]));
    const subject = rejecting.length > 1 ? rejecting.length + " primaries reject" : nameOf(rejecting[0]) + " rejects";
    return ["bad", subject + " writes: " + [...codes].join(", ") + (gone.length ? "; " + down : "")];
  }
  if (gone.length) return ["warn", down];
  const degraded = nodes.find(node => node.lossless?.problem);
  if (degraded) return ["warn", nameOf(degraded) + ": " + degraded.lossless.problem];
  const region = nodes.flatMap(node => node.regions || []).find(([, isBad]) => isBad);
  if (region) return ["warn", region[0]];
  const recent = primaries.find(node => node.recentRejection), loading = nodes.find(node => node.loading), unsaved = nodes.find(hasFailedSave);
  if (recent) return ["warn", nameOf(recent) + " recently rejected writes: " + recent.recentRejection];
  if (loading) return ["warn", nameOf(loading) + " is loading its data"];
  if (unsaved) return ["warn", nameOf(unsaved) + ": " + unsaved.persistence.errors[0]];
  const backup = primaries.find(node => node.backupState?.problem);
  if (backup) return ["warn", nameOf(backup) + ": " + backup.backupState.problem];
  if (unlinked.length) return ["warn", unlinked.length + (unlinked.length > 1 ? " replicas" : " replica") + " without a primary"];
  if (findings.length) return ["warn", findings.length + (findings.length > 1 ? " findings" : " finding")];
  return ["good", nodes.length > 1 ? "all " + nodes.length + " nodes healthy" : "healthy"];
}

function showFindings(found) {
  const open = new Set([...$("findings").querySelectorAll("details[open]")].map(details => details.dataset.name));
  // A rejected login is a limit of the user, not a problem of the group: sentinels often have their own password.
  findings = found.filter(({ name }) => name !== "no-access");
  const skipped = found.length > findings.length ? [make("li", { class: "soft" }, "Servers or sentinels that reject your login were not checked.")] : [];
  $("findings-pane").hidden = !found.length;
  $("findings").replaceChildren(...findings.map(({ name, cause, evidence, fix }) =>
    make("li", { class: "card" }, make("details", { "data-name": name, ...open.has(name) && { open: "" } }, make("summary", {}, cause),
      ...evidence.map(line => make("p", { class: "soft" }, line)),
      ...fix.map(step => make("p", {}, step.what, ...step.command ? [": ", code(step.command)] : []))))), ...skipped);
}

function showOverview(state, hasMissedEvents) {
  const { nodes, members, now } = state, own = nodes[0];
  // Without sentinels or a cluster, no node reports a failed replica, so this page remembers it.
  const named = new Set(nodes.flatMap(node => [nameOf(node), node.id].filter(Boolean)));
  for (const [name, { id }] of members.length ? [] : known)
    if (!named.has(name) && !named.has(id)) nodes.push({ id, address: name, up: false, error: "No other node reports this node any more." });
  nodes.sort((a, b) => Number(isPrimary(b)) - Number(isPrimary(a)) || nameOf(a).localeCompare(nameOf(b), "en", { numeric: true }));
  for (const node of nodes.filter(isPrimary)) trackRejections(node, now);
  assignBackups(nodes, members, now);
  const name = state.groups.join(", ") || (members.length ? "cluster" : nameOf(own)), [kind, text] = judge(nodes);
  $("name").textContent = name;
  document.title = (kind === "good" ? "" : "⚠ ") + name + " – Redoubt";
  if ($("state").textContent !== text) $("state").textContent = text;
  $("state").className = kind;
  // The totals are sums over the primaries.
  const { ops, keys, memory, clients, evicted } = state.totals, hasTotals = nodes.some(isPrimary);
  $("sums").replaceChildren(...[
    [count(ops), "commands per second"], [count(keys), "keys"], [bytes(memory), "memory"], [count(clients), "clients"], [count(evicted), "evicted keys"],
  ].map(([value, name]) => make("li", { class: "card" }, make("b", {}, hasTotals ? value : "–"), make("span", {}, name))));
  $("slots").hidden = !members.length;
  if (members.length) showCluster(members, nodes, now);
  else $("nodes").replaceChildren(...nodes.map(node => card(node, nodes, now)));
  showTimeline(state, hasMissedEvents);
}
