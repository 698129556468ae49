// Browser tests of the console, run by `cargo xtask console`. PROGRAM is the server, CHROMIUM the browser, PORTS a
// list of free ports, and SCRATCH a directory that also receives the screenshots.
const assert = require("node:assert/strict");
const { execFile, execFileSync, spawn } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const path = require("node:path");
const { after, before, test } = require("node:test");
const { promisify } = require("node:util");
const { chromium } = require("playwright-core");

const { PROGRAM, CHROMIUM, SCRATCH } = process.env, TIMEOUT_MS = 90000;
const ports = process.env.PORTS.split(",").map(Number);
const HOSTILE = "<script>window.injected=1</script><img src=x onerror=window.injected=1>";
let browser;

before(async () => {
  const args = ["--disable-quic", "--disable-background-networking", "--disable-component-update", "--disable-sync"];
  browser = await chromium.launch({ executablePath: CHROMIUM, args });
});
after(() => browser.close());

async function until(what, holds) {
  for (const end = Date.now() + TIMEOUT_MS; !await holds().catch(() => false);) {
    assert.ok(Date.now() < end, "timed out waiting for " + what);
    await new Promise(resolve => setTimeout(resolve, 100));
  }
}

// Starts a server that is killed at the end of the test. `options` receives a function that returns a free port.
async function start(context, options = () => []) {
  const [port, http] = ports.splice(0, 2), directory = fs.mkdtempSync(path.join(SCRATCH, "node-"));
  const lines = [`port ${port}`, `metrics-port ${http}`, "bind 127.0.0.1", "save ''", "maxmemory 256mb", "io-threads 1", "logfile log",
    "repl-diskless-sync-delay 0", "slowlog-log-slower-than -1", ...options(() => ports.shift(), port)];
  fs.writeFileSync(path.join(directory, "redoubt.conf"), lines.join("\n"));
  const child = spawn(PROGRAM, ["server", "redoubt.conf"], { cwd: directory, stdio: "ignore" }), exit = once(child, "exit");
  const kill = () => { child.kill("SIGKILL"); return exit };
  context.after(kill);
  const call = async (...words) => (await promisify(execFile)(PROGRAM, ["cli", "-e", "-p", port, ...words].map(String))).stdout.trim();
  await until("the server", async () => await call("ping") === "PONG");
  return { port, call, kill, address: "127.0.0.1:" + port, url: `http://127.0.0.1:${http}/` };
}

// Opens the console. The test fails on a script error, a policy violation or a request to another origin.
async function open(context, node, view = "", user = null) {
  const extraHTTPHeaders = user ? { Authorization: "Basic " + btoa(user + ":pw") } : {};
  const page = await browser.newPage({ viewport: { width: 1440, height: 900 }, extraHTTPHeaders }), problems = [];
  page.setDefaultTimeout(TIMEOUT_MS);
  page.on("pageerror", error => problems.push(error.message));
  page.on("console", message => message.text().includes("Content Security Policy") && problems.push(message.text()));
  page.on("request", request => request.url().replace(/^blob:/, "").startsWith(node.url) || problems.push(request.url()));
  context.after(async () => { await page.close(); assert.deepEqual(problems, []) });
  await page.goto(node.url + "#" + view);
  return page;
}

async function find(page, name) {
  await page.fill("#key-name", name);
  await page.keyboard.press("Enter");
}

const shows = (page, selector, hasText) => page.locator(selector, { hasText }).first().waitFor();

// Downloads the value that is open, and returns the name and the contents of the file.
async function download(page) {
  const [file] = await Promise.all([page.waitForEvent("download"), page.click("#download")]);
  return { name: file.suggestedFilename(), bytes: fs.readFileSync(await file.path()) };
}

// Checks that the element is entirely visible on a phone and on a laptop, without scrolling the page or a list.
async function assertOnScreen(page, selector, hasText) {
  for (const [width, height] of [[390, 700], [1280, 600]]) {
    await page.setViewportSize({ width, height });
    const isOnScreen = await page.evaluate(([selector, hasText]) => {
      scrollTo(0, 0);
      const element = [...document.querySelectorAll(selector)].find(element => element.textContent.includes(hasText));
      return element.getBoundingClientRect().bottom <= Math.min(innerHeight, element.parentElement.getBoundingClientRect().bottom);
    }, [selector, hasText]);
    assert.ok(isOnScreen, `${hasText} at ${width} x ${height}`);
  }
}

async function screenshots(page, name) {
  for (const width of [390, 1440]) {
    await page.setViewportSize({ width, height: 900 });
    await page.waitForFunction(() => document.documentElement.scrollWidth <= innerWidth);
    // The server renders the charts again for the new width.
    await page.waitForFunction(() => [...document.querySelectorAll(".plot")].every(plot => [0, 130].includes(plot.clientHeight)));
    await page.screenshot({ path: path.join(SCRATCH, `${name}-${width}.png`), fullPage: true });
  }
}

test("a group: the page follows a failover, has history, and turns red on NOREPLICAS", async context => {
  const member = primary => (free, port) => [`sentinel-port ${free()}`, `sentinel monitor shop 127.0.0.1 ${primary?.port ?? port} 2`,
    "sentinel down-after-milliseconds shop 2000", "sentinel failover-timeout shop 8000", primary ? `replicaof 127.0.0.1 ${primary.port}` : ""];
  const first = await start(context, member()), others = [await start(context, member(first)), await start(context, member(first))];
  await until("3 sentinels", async () => (await first.call("client", "list")).match(/name=sentinel-\w+-cmd/g).length === 3);
  await first.call("-r", 500, "incr", "count");
  // The history is on the servers, so it includes the time before the page was opened.
  await until("a sample with latencies", async () => (JSON.parse(await first.call("--json", "latency", "samples", 99))).some(row => row[3] > 0));
  const page = await open(context, others[0]);
  await shows(page, "#state.good", "all 3 nodes healthy");
  await shows(page, ".node.primary", first.address);
  await shows(page, "[data-chart=latency] .plot text", /\d (µs|ms)/);
  await page.waitForFunction(() => {
    const strokes = [...document.querySelectorAll("[data-chart=latency] polyline")].map(line => getComputedStyle(line).stroke);
    const swatches = [...document.querySelectorAll("[data-chart=latency] .swatch")];
    return swatches.length === 3 && swatches.every(swatch => strokes.includes(getComputedStyle(swatch).backgroundColor));
  });
  // The layout moves when findings change.
  await until("the time under the pointer", async () => {
    await page.locator("[data-chart=latency] .plot").hover();
    return /\d\d:\d\d:\d\d/.test(await page.textContent("[data-chart=latency] figcaption"));
  });
  const backup = spawn(PROGRAM, ["backup", "run", fs.mkdtempSync(path.join(SCRATCH, "store-")), first.address], { stdio: "ignore" });
  context.after(() => backup.kill("SIGKILL"));
  await shows(page, ".node.primary", /running; recovery point .* ago; snapshot .* ago; never verified/);
  await screenshots(page, "group");
  backup.kill();
  await shows(page, ".node.primary", /stopped .* ago; recovery point/);
  await first.call("replconf", "redoubt-backup", "1,1000,1000,0");
  await shows(page, "#state.warn", /the backup is \d+ d behind/);
  await first.kill();
  await shows(page, "#events", "is the new primary, replacing " + first.address);
  await assertOnScreen(page, "#events li", "");
  await shows(page, ".node.gone", first.address);
  await shows(page, "#findings", first.address);
  const name = await page.locator(".node.primary h3").first().textContent(), primary = others.find(node => node.address === name);
  await primary.call("config", "set", "min-replicas-to-write", 2);
  await shows(page, "#state.bad", "rejects writes: NOREPLICAS");
  await assert.rejects(primary.call("set", "key", "value"));
  await shows(page, ".node.primary", /\d NOREPLICAS/);
  await screenshots(page, "failure");
});

test("a cluster: the page follows a reshard and a failover", async context => {
  const buses = [], nodes = [];
  for (let count = 0; count < 4; count++)
    nodes.push(await start(context, free => ["cluster-enabled yes", "cluster-node-timeout 4000", `cluster-port ${buses[count] = free()}`]));
  for (const [at, range] of [[0, 5460], [5461, 10922], [10923, 16383]].entries()) {
    await nodes[at].call("cluster", "addslotsrange", ...range);
    await nodes[at].call("cluster", "set-config-epoch", at + 1);
  }
  for (const node of nodes.slice(1)) await node.call("cluster", "meet", "127.0.0.1", nodes[0].port, buses[0]);
  const ids = await Promise.all(nodes.map(node => node.call("cluster", "myid")));
  await until("a replica", () => nodes[3].call("cluster", "replicate", ids[0]));
  for (const node of nodes) await until("the cluster", async () => /state:ok.*known_nodes:4/s.test(await node.call("cluster", "info")));
  await nodes[2].call("set", "a", "on the third shard");
  const page = await open(context, nodes[1]);
  await shows(page, ".shard", new RegExp(`Shard 1: 5,461 slots.*${nodes[0].address}.*replica.*${nodes[3].address}`));
  await nodes[0].call("cluster", "setslot", 7, "migrating", ids[2]);
  await shows(page, "#migrations", "key by key");
  await page.locator("#slot-map .moving").waitFor();
  await nodes[0].call("cluster", "setslot", 7, "stable");
  await until("a synced replica", async () => (await nodes[3].call("info", "replication")).includes("link_status:up"));
  await nodes[0].call("cluster", "migrateslots", "slotsrange", 4461, 5460, "node", ids[1]);
  await shows(page, "#migrations", `1,000 slots from ${nodes[0].address} to ${nodes[1].address}: success, 100% copied`);
  await shows(page, ".shard", "Shard 2: 6,462 slots");
  await page.locator(`#slot-map i[title="4461–10922: ${nodes[1].address}"]`).waitFor();
  await screenshots(page, "cluster");
  await nodes[3].call("cluster", "failover");
  await shows(page, ".node.primary", nodes[3].address);
  await page.getByRole("link", { name: "Keys" }).click();
  await page.getByRole("button", { name: "a", exact: true }).click();
  await shows(page, "#value", "on the third shard");
  await findsKeysOnAllShards(context, page, nodes, ids);
  await survivesFailures(context, page, nodes);
});

// The page is served by the second shard. The hash tag {b} belongs to the first, {c} to the second and {a} to the third.
async function findsKeysOnAllShards(context, page, nodes, ids) {
  const hostile = `${HOSTILE}[:{a}`;
  await nodes[2].call("mset", hostile, HOSTILE, "app:eu:{a}", "third", "secret:{a}", "classified");
  await nodes[2].call("eval", "redis.call('set', '{a}\\255', 'binary')", 1, "a");
  await nodes[3].call("set", "app:eu:{b}", "first");
  await nodes[1].call("set", "app:us:{c}", "second");
  for (const [name, value, node] of [[hostile, HOSTILE, 2], ["app:eu:{b}", "first", 3], ["app:us:{c}", "second", 1], ["{a}\\xff", "binary", 2]]) {
    await find(page, name);
    await shows(page, "#value", value);
    await shows(page, "#value-facts", "on " + nodes[node].address);
  }
  await find(page, HOSTILE);
  await shows(page, "#key-list", `The key ${HOSTILE} does not exist`);
  await page.click("#measure");
  await shows(page, "#largest-basis", "Scanned all 7 keys.");
  await page.locator("#largest button").first().click();
  assert.equal(String((await download(page)).bytes), HOSTILE);
  await page.click("#estimate");
  await shows(page, "#prefixes tr", /^app:3/);
  await page.getByRole("button", { name: "Prefixes in app:" }).click();
  await page.getByRole("button", { name: "app:eu:", exact: true }).click();
  await shows(page, "#key-list tbody", /^app:eu:\{[ab]\}[^{]*app:eu:\{[ab]\}[^{]*$/);
  await screenshots(page, "tree");
  await page.getByRole("button", { name: HOSTILE + "[:", exact: true }).click();
  await shows(page, "#key-list tbody", hostile);
  assert.equal(await page.evaluate(() => window.injected), undefined);

  // The node that serves the page permits more than the node with the key.
  for (const node of nodes) await node.call("acl", "setuser", "app", "on", ">pw", "+@all", node === nodes[1] ? "~*" : "~app:*");
  const restricted = await open(context, nodes[1], "keys", "app");
  await shows(restricted, "#key-list", "app:eu:{a}");
  await restricted.click("#estimate");
  await shows(restricted, "#prefixes tr", /^app:3/);
  await restricted.click("#measure");
  await shows(restricted, "#largest-basis", "Scanned all");
  assert.equal(await restricted.locator("#largest button").count(), 3);
  assert.doesNotMatch(await restricted.content(), /secret/);
  for (const [name, expected] of [["secret:{a}", "NOPERM"], ["app:eu:{a}", "string"], ["missing:{a}", "NOPERM"]]) {
    await find(restricted, name);
    await shows(restricted, "#key-list", expected);
  }
  await restricted.close();

  const slot = await nodes[1].call("cluster", "keyslot", "a");
  await nodes[3].call("cluster", "setslot", slot, "importing", ids[2]);
  await nodes[2].call("cluster", "setslot", slot, "migrating", ids[3]);
  await nodes[2].call("migrate", "127.0.0.1", nodes[3].port, "app:eu:{a}", 0, TIMEOUT_MS);
  await find(page, "app:eu:{a}");
  await shows(page, "#value", "third");
  await shows(page, "#value-facts", "on " + nodes[3].address);
  assert.equal(String((await download(page)).bytes), "third");
}

// The fourth node is the primary of the first shard, and the first node is its replica.
async function survivesFailures(context, page, nodes) {
  await page.getByRole("link", { name: "Overview" }).click();
  await until("a synced replica", async () => (await nodes[0].call("info", "replication")).includes("link_status:up"));
  const doomed = await open(context, nodes[3], "keys");
  await shows(doomed, "#key-list", "app:");
  await nodes[3].kill();
  // This saves the node timeout. On a slow host, the automatic failover may come first.
  await nodes[0].call("cluster", "failover", "takeover").catch(error => assert.match(error.message, /to a replica/));
  await doomed.locator("#consoles a").first().waitFor();
  const links = await doomed.locator("#consoles a").evaluateAll(links => links.map(link => link.href));
  assert.deepEqual(links.sort(), nodes.slice(0, 3).map(node => node.url + "#keys").sort());
  await screenshots(doomed, "unreachable");
  // A new tab has stored no events.
  const fresh = await open(context, nodes[1]);
  await shows(fresh, "#events", `${nodes[0].address} is the new primary, replacing ${nodes[3].address}`);
  await shows(fresh, ".shard", new RegExp(`Shard 1: .*primary.*${nodes[0].address}.*down${nodes[3].address}`));
  assert.equal(await fresh.locator(".shard").count(), 3);
  // This is the state of a restarted node that is loading its data.
  const state = await fresh.evaluate(() => fetch("state").then(response => response.json()));
  await fresh.route(/\/state/, route => route.fulfill({ json: { ...state, nodes: state.nodes.slice(0, 1), members: [], events: [] } }));
  await shows(fresh, "#consoles", nodes[2].address);
  assert.doesNotMatch(await fresh.textContent("#events"), /→ down/);
}

test("without sentinels, the timeline survives a reload", async context => {
  const primary = await start(context), replica = await start(context, () => [`replicaof 127.0.0.1 ${primary.port}`]);
  const page = await open(context, primary);
  await shows(page, ".node", new RegExp("replica.*" + replica.address));
  await replica.kill();
  await shows(page, "#events", "replica → down");
  await page.reload();
  await shows(page, "#events", "replica → down");
  const findings = Array.from({ length: 30 }, (_, at) => ({ name: "finding-" + at, cause: "cause " + at, evidence: [], fix: [] }));
  await page.route(/\/findings/, route => route.fulfill({ json: { findings } }));
  await page.reload();
  await shows(page, "#findings", "cause 29");
  await assertOnScreen(page, "#events li", "replica → down");
});

test("among many keys, the browser finds a rare match, a type and the largest keys", async context => {
  const node = await start(context, () => ["enable-debug-command yes"]);
  await node.call("debug", "populate", 200000);
  await node.call("setrange", HOSTILE, 12 * 2 ** 20 - 3, "end");
  await node.call("rpush", "queue", "x".repeat(5000));
  const page = await open(context, node, "keys");
  await shows(page, "#key-list", "key:");
  // One request scans less than half of the keys.
  const [cursor] = (await node.call("scan", 0, "count", 190000, "match", "nothing")).split("\n");
  const [, late] = (await node.call("scan", cursor)).split("\n");
  for (const [pattern, expected] of [[late, new RegExp(`^KeyTypeMemoryTTL${late}string[^:]*$`)], ["nothing", /^No matching keys\.$/]]) {
    await page.fill("#keys-match", pattern);
    await page.keyboard.press("Enter");
    await shows(page, "#key-list", expected);
  }
  await page.fill("#keys-match", "");
  await page.selectOption("#keys-type", "list");
  await shows(page, "#key-list tbody", /^queuelist[^:]*$/);

  await page.click("#measure");
  await shows(page, "#largest-basis", "Scanned all 200,002 keys.");
  const names = await page.locator("#largest button").allTextContents();
  assert.deepEqual([names.length, ...names.slice(0, 2)], [20, HOSTILE, "queue"]);
  await page.locator("#largest button").first().click();
  const { name, bytes } = await download(page);
  assert.match(name, /^_script_window\w+\.bin$/);
  assert.ok(bytes.equals(Buffer.concat([Buffer.alloc(12 * 2 ** 20 - 3), Buffer.from("end")])));
  assert.equal(await page.evaluate(() => window.injected), undefined);
  await screenshots(page, "largest");

  // These scans never complete.
  await page.route(/\/(keys|largest)\?/, route => route.fulfill({ json: { keys: [], cursor: "1", scanned: 1, total: 9 } }));
  await page.click("#measure");
  await page.click("#stop-largest");
  await shows(page, "#largest-basis", "Incomplete");
  await page.selectOption("#keys-type", "");
  await page.click("#stop-keys");
  await shows(page, "#key-list", "No matching keys so far.");

  await node.call("eval", "for i = 1, 40 do redis.call('rpush', 'queue', string.rep('x', 2 ^ 20)) end", 0);
  await find(page, "queue");
  await shows(page, "#value-facts", "list, length 41");
  await page.click("#download");
  await shows(page, "#download-status", /Cannot download a value of \d+ MB/);
});

test("the key browser shows every type as text, in pages", async context => {
  const node = await start(context), many = Array.from({ length: 250 }, (_, at) => "item-" + at);
  const script = command => ["eval", `for i = 0, 249 do redis.call(${command}) end`, 0];
  const keys = [
    [HOSTILE, ["set", HOSTILE, HOSTILE], HOSTILE],
    ["t:text", ["set", "t:text", "x".repeat(20000) + "the end"], "the end"],
    ["t:list", ["rpush", "t:list", ...many], "item-249", 250],
    ["t:set", ["sadd", "t:set", ...many], "item-249", 250],
    ["t:zset", script("'zadd', 't:zset', i + 0.5, 'm' .. i"), "m249249.5", 250],
    ["t:hash", ["hset", "t:hash", ...many], "item-248item-249", 125],
    ["t:stream", script("'xadd', 't:stream', '1-' .. i, 'field', i"), "1-249field 249", 250],
    ["t:array", ["arset", "t:array", 1000, ...many], "1249item-249", 250],
    ["t:series", script("'ts.add', 't:series', i, 7"), "2497", 250],
    ["t:vectors", script("'vadd', 't:vectors', 'values', 2, i, 1, 'v' .. i"), "v99", 250],
    ["t:json", ["json.set", "t:json", "$", '{"a":["b"]}'], '"b"'],
    ["t:bloom", ["bf.reserve", "t:bloom", 0.01, 777], "Capacity777"],
    ["t:cuckoo", ["cf.add", "t:cuckoo", "a"], "Number of items inserted1"],
    ["t:sketch", ["cms.initbydim", "t:sketch", 77, 3], "width77"],
    ["t:digest", ["tdigest.create", "t:digest", "compression", 77], "Compression77"],
    ["t:top", ["eval", "redis.call('topk.reserve', 't:top', 3) redis.call('topk.add', 't:top', 'best')", 0], "best1"],
  ];
  for (const [, command] of keys) await node.call(...command);
  await node.call("ft.create", HOSTILE, "prefix", 1, "t:", "schema", "item-0", "text", "sortable");
  const page = await open(context, node, "keys");
  const files = new Map();
  for (const [name, , expected, rows] of keys) {
    await page.getByRole("button", { name, exact: true }).click();
    for (let loaded = 0; ; await page.click("#more-value")) {
      await page.waitForFunction(loaded => document.querySelectorAll("#value tbody tr").length > loaded, loaded);
      loaded = await page.locator("#value tbody tr").count();
      if (await page.isHidden("#more-value")) { assert.equal(loaded, rows ?? loaded, name); break }
    }
    assert.ok((await page.textContent("#value")).includes(expected), name);
    const file = await download(page);
    files.set(file.name, file.bytes);
  }
  const json = name => JSON.parse(files.get(name + ".json"));
  const numbered = row => many.map((_, at) => row(at));
  assert.equal(String(files.get("t_text.bin")), "x".repeat(20000) + "the end");
  assert.deepEqual(json("t_list"), many);
  assert.deepEqual(json("t_set").sort(), many.toSorted());
  assert.deepEqual(Object.entries(json("t_zset")), numbered(at => ["m" + at, at + ".5"]));
  assert.deepEqual(Object.entries(json("t_hash")).flat().sort(), many.toSorted());
  assert.deepEqual(json("t_stream"), numbered(at => ["1-" + at, ["field", String(at)]]));
  assert.deepEqual(json("t_array"), numbered(at => [1000 + at, many[at]]));
  assert.deepEqual(json("t_series"), numbered(at => [at, "7"]));
  assert.deepEqual(json("t_json"), { a: ["b"] });
  for (const name of ["vectors", "bloom", "cuckoo", "sketch", "digest", "top"]) {
    const restore = ["cli", "-e", "-p", String(node.port), "-n", "1", "-x", "restore", name, "0"];
    assert.equal(String(execFileSync(PROGRAM, restore, { input: files.get(`t_${name}.dump`) })).trim(), "OK");
  }
  await page.click("#estimate");
  await shows(page, "#prefixes tr", /^t:15/);
  await page.getByRole("button", { name: "t:hash" }).click();
  await shows(page, "#value", "item-1");
  await screenshots(page, "keys");
  await page.fill("#keys-match", "t:s*");
  await page.keyboard.press("Enter");
  await page.waitForFunction(() => document.querySelectorAll("#key-list tbody tr").length === 4);
  await page.fill("#keys-match", "t:*");
  for (const type of await page.locator("#keys-type option:not([value=''])").evaluateAll(options => options.map(option => option.value))) {
    await page.selectOption("#keys-type", type);
    await page.waitForFunction(type => [...document.querySelectorAll("#key-list td:nth-child(2)")].map(cell => cell.textContent).join() === type, type);
  }
  await page.getByRole("link", { name: "Indexes" }).click();
  await shows(page, "#index-list tr", HOSTILE + "HASH t:*item-0 TEXT1");
  assert.equal(await page.evaluate(() => window.injected), undefined);
});

test("a restricted user sees activity and keys, but no forbidden key", async context => {
  const node = await start(context, () => ["slowlog-log-slower-than 0", "slowlog-max-len 64", "user app on >pw ~app:* +@all"]);
  const client = spawn(PROGRAM, ["cli", "-p", node.port, "-r", -1, "-i", 0.02, "mset", "app:a", "mine", "secret:a", "secret"], { stdio: "ignore" });
  context.after(() => client.kill());
  const page = await open(context, node, "activity", "app");
  await page.click("#sample");
  for (const [id, text] of [["#hot-keys", "app:a"], ["#commands", "mset"], ["#clients", "mset"], ["#slow", "mset"]]) await shows(page, id, text);
  await screenshots(page, "activity");
  await page.getByRole("link", { name: "Keys" }).click();
  await page.getByRole("button", { name: "app:a" }).click();
  await page.click("#estimate");
  for (const [id, text] of [["#value", "mine"], ["#prefixes", "app:"]]) await shows(page, id, text);
  assert.doesNotMatch(await page.content(), /secret/);
  assert.equal(await node.call("acl", "log"), "");
  const status = (target, method) => page.evaluate(([url, method]) => fetch(url, { method }).then(response => response.status), [target, method]);
  for (const view of ["key", "value", "download"]) assert.equal(await status(view + "?key=" + Buffer.from("secret:a").toString("hex"), "GET"), 403);
  // The sample may have ended already.
  await node.call("hotkeys", "stop").catch(error => assert.match(error.message, /not active/));
  assert.equal(await status("hot-keys?token=guess", "POST"), 400);
  // A server that is not a member of the group must receive no connection, and thus no credentials.
  const outsider = await start(context), connections = async () => Number((await outsider.call("info", "stats")).match(/connections_received:(\d+)/)[1]);
  const earlier = await connections();
  assert.equal(await status("keys?node=" + outsider.address, "GET"), 400);
  assert.equal(await connections(), earlier + 1);
});
