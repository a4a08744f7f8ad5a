// Polls status.json and draws it. Text from the node enters the page only as text nodes.
"use strict";

const POLL_MS = 1000;
const TIMEOUT_MS = 5000;
const SLOTS_COUNT = 16384;
const COLORS_COUNT = 5;
// Points further apart than this have a gap between them.
const GAP_MS = 2500;

const select = (selector) => document.querySelector(selector);

function element(tag, className, ...children) {
  const made = document.createElement(tag);
  made.className = className;
  made.append(...children);
  return made;
}

function shape(tag, attributes, text = "") {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  Object.entries(attributes).forEach(([name, value]) => made.setAttribute(name, value));
  made.textContent = text;
  return made;
}

// Leaves unchanged content alone, so that it can be selected and is not read aloud again.
function fill(parent, children) {
  const next = parent.cloneNode();
  next.append(...children);
  if (!next.isEqualNode(parent)) {
    parent.replaceChildren(...next.childNodes);
  }
}

const whole = (value) => value.toLocaleString("en-US");
const short = (value) => value.toLocaleString("en-US", { notation: "compact", maximumSignificantDigits: 3 });
const rate = (value) => short(value < 10 ? Math.round(value * 10) / 10 : value);
const millis = (value) => (value < 1000 ? `${short(Math.round(value * 1000) / 1000)} ms` : `${short(value / 1000)} s`);
const counted = (count, noun) => `${whole(count)} ${noun}${count === 1 ? "" : "s"}`;
const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);
const clock = (ms) => new Date(ms).toLocaleTimeString("en-GB");
const day = (ms) => new Date(ms).toLocaleDateString("en-GB", { day: "numeric", month: "short" });
const moment = (ms, nowMs) => (day(ms) === day(nowMs) ? clock(ms) : `${day(ms)} ${clock(ms)}`);

function bytes(count) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(count, 1)) / 10));
  const value = count / 1024 ** power;
  return `${value.toFixed(power > 0 && value < 100 ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

function duration(ms) {
  const seconds = Math.max(0, Math.floor(ms / 1000));
  const parts = [[seconds / 86400, "d"], [(seconds / 3600) % 24, "h"], [(seconds / 60) % 60, "min"], [seconds % 60, "s"]];
  const first = parts.findIndex(([count]) => count >= 1);
  const shown = parts.slice(first, first + 2).filter(([count]) => count >= 1);
  return shown.map(([count, unit]) => `${Math.floor(count)} ${unit}`).join(" ") || "0 s";
}

function historyNeeds(history, forecast) {
  const fits = forecast.needed_bytes > forecast.available_bytes ? `, enough for ${duration(forecast.seconds * 1000)}` : "";
  const needs = `a window of ${duration(history.target_seconds * 1000)} needs ${bytes(forecast.needed_bytes)}`;
  return `At the current write rate, ${needs}. There is room for ${bytes(forecast.available_bytes)}${fits}.`;
}

function backupLag({ lag_ms: lagMs }) {
  return lagMs === null ? "Its first upload is not complete." : `It last had all of this node's writes ${duration(lagMs)} ago.`;
}

// Everything that needs attention, as [tone, headline, detail].
function problems({ not_ready: notReady, report, history_forecast: forecast, backup, options, ledgers }) {
  const found = notReady ? [["bad", "This node cannot serve.", `${capitalized(notReady.message)}.`]] : [];
  if (!report) {
    return found;
  }
  const { members } = report.raft;
  const down = members.filter((member) => member.is_up === false);
  if (down.length > 0) {
    const voters = members.filter((member) => member.role !== "learner");
    const up = voters.filter((member) => member.is_up !== false).length;
    const spare = up - (Math.floor(voters.length / 2) + 1);
    const names = down.map((member) => member.id).join(", ");
    const outlook = spare < 0 ? ", which is no quorum" : spare === 0 ? ": one more failure stops writes" : "";
    const headline = down.length === 1 ? `Node ${names} is down.` : `Nodes ${names} are down.`;
    found.push([spare < 0 ? "bad" : "warn", headline, `${up} of ${voters.length} voters can be reached${outlook}.`]);
  }
  for (const shard of report.sharding?.shards ?? []) {
    const silent = shard.members.filter((member) => member.is_up === false);
    if (shard.is_up === false) {
      found.push(["warn", `Shard ${shard.id} does not answer.`, "Its keys may be unavailable."]);
    } else if (silent.length > 0) {
      found.push(["warn", `Shard ${shard.id} has ${counted(silent.length, "node")} down.`, ""]);
    }
  }
  if (report.write_refusal) {
    found.push(["bad", "Writes are refused.", report.write_refusal]);
  }
  const broken = report.data.broken_ledgers_count;
  if (broken > 0) {
    found.push(["bad", `${counted(broken, "ledger")} ${broken === 1 ? "is" : "are"} broken.`, "Payments fail. An ALARM in the server log has the name and the cause."]);
  }
  const damaged = report.data.damaged_volumes_count;
  if (damaged > 0) {
    found.push(["bad", `${counted(damaged, "ledger volume")} cannot be read.`, "Calls that need those entries fail on this node. The server log names the files."]);
  }
  for (const { name, holding_group: group } of ledgers.filter((ledger) => ledger.holding_group !== null)) {
    found.push(["warn", `The journal of ${name} grows in memory.`, `Its consumer group ${group} has not acknowledged old entries.`]);
  }
  if (options.differing.length > 0) {
    found.push(["warn", "The nodes differ in their options.", `Give them the same ${options.differing.join(", ")}.`]);
  }
  if (report.storage.has_snapshot_failed) {
    found.push(["warn", "The last snapshot failed.", "The server log has the cause."]);
  }
  if (!["on", "off"].includes(report.history.state)) {
    found.push(["warn", "The history is suspended.", `Earlier moments cannot be restored. ${historyNeeds(report.history, forecast)}`]);
  } else if (forecast.outlook === "short") {
    found.push(["warn", "The history is shorter than its target.", historyNeeds(report.history, forecast)]);
  }
  if (backup?.error) {
    found.push(["warn", "The backup is failing.", backup.error]);
  }
  if (backup?.is_stale) {
    found.push(["warn", "The backup is stale.", `${backupLag(backup)} Check that its uploader runs.`]);
  }
  return found;
}

function drawState(label, tone, notices) {
  Object.assign(select("#state"), { textContent: label, className: `pill ${tone}` });
  document.title = `${label} · Holdfast`;
  const notice = ([kind, headline, detail]) => element("p", `notice ${kind}`, element("b", "", headline), " ", detail);
  fill(select("#notices"), notices.map(notice));
}

function drawHeader(status) {
  const found = problems(status);
  if (status.not_ready) {
    drawState("Not ready", "bad", found);
  } else {
    drawState(found.length > 0 ? "Degraded" : "Healthy", found.length > 0 ? "warn" : "good", found);
  }
  const { raft, sharding } = status.report ?? {};
  const parts = [
    raft && `Node ${raft.node_id}${sharding ? ` of shard ${sharding.shard}` : ""}`,
    raft?.role,
    `up ${duration(status.now_ms - status.started_ms)}`,
    `version ${status.version}`,
  ];
  select("#identity").textContent = parts.filter(Boolean).join(" · ");
  select("#updated").textContent = `Updated ${clock(status.now_ms)}`;
}

function drawTiles({ report, resources, points, now_ms: nowMs }) {
  const { clients, data, storage } = report;
  const last = currentPoint(points, nowMs);
  const { disk } = resources ?? {};
  const snapshot = storage.last_snapshot;
  const saved = snapshot ? [duration(nowMs - snapshot.at_seconds * 1000), bytes(snapshot.bytes)] : ["–", "none since the start"];
  const tiles = [
    ["Commands per second", last ? rate(last.commands_per_second) : "–", `${short(clients.commands_count)} in total`],
    ["Keys", whole(data.keys_count), `${short(data.expired_count)} expired, ${short(data.evicted_count)} evicted`],
    ["Memory", bytes(data.used_bytes), data.used_bytes_max ? `of ${bytes(data.used_bytes_max)}` : "no limit"],
    ["Clients", whole(clients.connected_count), `${whole(clients.blocked_count)} blocked`],
    ["Free disk", disk ? bytes(disk.free_bytes) : "–", `log takes ${bytes(storage.log_bytes)}`],
    ["Age of last snapshot", ...(storage.is_snapshot_running ? ["Running", ""] : saved)],
  ];
  const tile = ([name, figure, note]) =>
    element("div", "", element("dt", "", name), element("dd", "figure", figure), element("dd", "muted", note));
  fill(select("#tiles"), tiles.map(tile));
}

function memberRow(member, ownId) {
  const [tone, state] = member.is_up === null ? ["", "unknown"] : member.is_up ? ["good", "up"] : ["bad", "down"];
  const row = element(
    "tr",
    "",
    element("td", "node", `Node ${member.id} `, element("small", "", member.address), member.id === ownId ? element("small", "", "this node") : ""),
    element("td", member.role, member.role),
    element("td", `dot ${tone}`, state),
    element("td", "", member.lag_entries === null ? "–" : whole(member.lag_entries)),
  );
  row.dataset.state = state;
  return row;
}

const shardColor = (at) => `color${at % COLORS_COUNT}`;

function shardRows(shard, at, { raft, sharding }) {
  const isOwn = shard.id === sharding.shard;
  const slots = shard.ranges.reduce((sum, [first, last]) => sum + last - first + 1, 0);
  const notes = [counted(slots, "slot")];
  if (isOwn && sharding.moves.is_running) {
    notes.push("moving slots");
  }
  if (isOwn && sharding.moves.pending_slots_count > 0) {
    notes.push(`${whole(sharding.moves.pending_slots_count)} to go`);
  }
  if (shard.is_up === false) {
    notes.push("unreachable");
  }
  const title = element("th", `dot ${shardColor(at)}`, `Shard ${shard.id}`, element("small", "", notes.join(" · ")));
  title.colSpan = 4;
  const rows = (isOwn ? raft.members : shard.members).map((member) => memberRow(member, isOwn ? raft.node_id : null));
  return element("tbody", "", element("tr", "", title), ...rows);
}

// A part of a bar. `from` and `width` are fractions of the whole.
function segment(className, from, width) {
  const made = element("span", className);
  Object.assign(made.style, { left: `${from * 100}%`, width: `${width * 100}%` });
  return made;
}

function drawNodes({ report }) {
  const { raft, sharding } = report;
  const head = ["Node", "Role", "State", "Lag"].map((name) => element("th", "", name));
  const bodies = sharding
    ? sharding.shards.map((shard, at) => shardRows(shard, at, report))
    : [element("tbody", "", ...raft.members.map((member) => memberRow(member, raft.node_id)))];
  fill(select("#nodes"), [element("thead", "", element("tr", "", ...head)), ...bodies]);
  select("#nodes-note").textContent = `term ${whole(raft.term)} · ${counted(raft.leader_changes_count, "leader change")} · lag in log entries`;
  const ranges = (shard, at) => shard.ranges.map(([first, last]) => segment(shardColor(at), first / SLOTS_COUNT, (last - first + 1) / SLOTS_COUNT));
  select("#slots").hidden = !sharding;
  fill(select("#slots"), sharding?.shards.flatMap(ranges) ?? []);
}

function currentPoint(points, nowMs) {
  const last = points.at(-1);
  return last && nowMs - last.at_ms < GAP_MS ? last : undefined;
}

// The smallest round number that is at least `value`, and whose half is round too.
function ceiling(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * [1, 2, 3, 4, 6, 8, 10].find((step) => step * power >= value * 0.999);
}

const total = (values) => values.reduce((sum, value) => sum + value, 0);

// Splits samples into runs without a gap. A run starts one interval before its first sample.
function runsOf(samples) {
  const runs = [];
  samples.forEach((sample, at) => {
    if (at === 0 || sample.ms - samples[at - 1].ms > GAP_MS) {
      runs.push([{ ...sample, ms: sample.ms - POLL_MS }]);
    }
    runs.at(-1).push(sample);
  });
  return runs;
}

// A stacked area chart. Each sample has a time and one value for each of `layers`, which are [name, color].
function drawChart(card, { layers, samples, format, emptyText }, { now_ms: nowMs, started_ms: startedMs }) {
  const svg = card.querySelector("svg");
  const { width, height } = svg.getBoundingClientRect();
  const [left, top, bottom] = [54, 8, height - 20];
  const spanMs = [60, 120, 300].map((seconds) => seconds * 1000).find((ms) => ms >= nowMs - startedMs) ?? 300000;
  const shown = samples.filter((sample) => sample.ms > nowMs - spanMs);
  const peak = Math.max(0, ...shown.map((sample) => total(sample.values)));
  const limit = ceiling(peak || 1);
  const x = (ms) => Math.max(left, width - ((nowMs - ms) / spanMs) * (width - left)).toFixed(1);
  const y = (value) => (bottom - (value / limit) * (bottom - top)).toFixed(1);
  const grid = [0, limit / 2, limit].flatMap((value) => [
    shape("line", { x1: left, x2: width, y1: y(value), y2: y(value) }),
    shape("text", { x: left - 6, y: y(value), dy: 4, "text-anchor": "end" }, value ? format(value) : "0"),
  ]);
  const times = [[spanMs, "start"], [spanMs / 2, "middle"], [0, "end"]].map(([ago, anchor]) =>
    shape("text", { x: x(nowMs - ago), y: height - 4, "text-anchor": anchor }, ago ? `${duration(ago)} ago` : "now"));
  const edge = (run, count) => run.map((sample) => `${x(sample.ms)},${y(total(sample.values.slice(0, count)))}`);
  const runs = runsOf(shown);
  const areas = layers.map(([, color], at) => {
    const outlines = runs.map((run) => `M${[...edge(run, at + 1), ...edge(run, at).reverse()].join(" ")}Z`);
    return shape("path", { class: color, d: outlines.join("") });
  });
  const empty = shape("text", { x: (left + width) / 2, y: y(limit * 0.72), "text-anchor": "middle" }, peak ? "" : emptyText);
  svg.replaceChildren(...grid, ...times, ...areas, empty);
  const last = shown.findLast((sample) => nowMs - sample.ms < GAP_MS);
  const entry = ([name, color], at) => element("li", `dot ${color}`, `${name} `, element("b", "", last ? format(last.values[at]) : "–"));
  fill(card.querySelector(".legend"), layers.map(entry));
}

function drawCharts(status) {
  const throughput = status.points.map((point) => ({
    ms: point.at_ms,
    values: [point.writes_per_second, Math.max(0, point.commands_per_second - point.writes_per_second)],
  }));
  drawChart(select("#throughput"), {
    layers: [["writes", "color0"], ["other commands", "color2"]],
    samples: throughput,
    format: rate,
    emptyText: "No commands",
  }, status);
  const stages = status.points.filter((point) => point.stages).map(({ at_ms: ms, stages: mean }) => ({
    ms,
    values: [mean.execute_ms, mean.fsync_ms, mean.replicate_ms],
  }));
  drawChart(select("#stages"), {
    layers: [["execute", "color0"], ["fsync", "color1"], ["replicate", "color3"]],
    samples: stages,
    format: millis,
    emptyText: "No writes",
  }, status);
  const leads = status.report.raft.role === "leader";
  select("#stages small").textContent = leads ? "mean per batch" : "only the leader executes and replicates";
}

const NO_HISTORY = {
  on: "The window begins with the first snapshot.",
  off: "The history is turned off.",
  "no-space": "The disk is too full to keep a history.",
  "too-large": "One snapshot exceeds the history's size limit.",
};

// A short burst of writes can spoil the forecast, so it does not make the node degraded.
function forecastLine(history, forecast) {
  if (forecast.outlook === "will-be-short") {
    return element("p", "notice warn", element("b", "", "The history will be shorter than its target."), " ", historyNeeds(history, forecast));
  }
  return forecast.outlook === "no-target" ? "" : element("p", "muted", historyNeeds(history, forecast));
}

function drawHistory({ report: { history }, history_forecast: forecast, now_ms: nowMs }) {
  const earliest = history.earliest_ms;
  if (earliest === null) {
    fill(select("#history div"), [element("p", "figure", "None"), element("p", "muted", NO_HISTORY[history.state])]);
    return;
  }
  const gapless = history.gapless_from_ms ?? nowMs;
  const spanMs = Math.max(history.target_seconds * 1000, nowMs - earliest, 1);
  const part = (className, from) => {
    const width = Math.max(0.01, (nowMs - from) / spanMs);
    return segment(className, 1 - width, width);
  };
  const sentence = history.gapless_from_ms === null ? "" : `Any moment since ${moment(gapless, nowMs)} can be restored. `;
  const older = earliest < gapless ? `With gaps, the history goes back to ${moment(earliest, nowMs)}. ` : "";
  fill(select("#history div"), [
    element("p", "figure", duration(nowMs - gapless)),
    element("div", "track", part("color2 partial", earliest), part("color2", gapless)),
    element("p", "ends muted", element("span", "", `${duration(spanMs)} ago`), element("span", "", "now")),
    element("p", "", sentence, older, `The history takes ${bytes(history.bytes)}.`),
    forecastLine(history, forecast),
  ]);
}

function drawBackup({ backup, now_ms: nowMs }) {
  fill(select("#backup small"), backup ? [`${backup.destination} · ${backup.is_encrypted ? "encrypted" : "not encrypted"}`] : []);
  if (!backup) {
    const advice = "Run holdfast-doctor backup --follow beside at least one node of each Raft group.";
    fill(select("#backup div"), [element("p", "figure", "None on this node"), element("p", "muted", advice)]);
    return;
  }
  const { earliest_ms: earliest, latest_ms: newest } = backup;
  const range = newest === null ? "" : `Any moment from ${moment(earliest ?? newest, nowMs)} to its newest write at ${moment(newest, nowMs)} can be restored.`;
  fill(select("#backup div"), [
    element("p", "figure", backup.error ? "Failing" : backup.is_stale ? "Stale" : "Up to date"),
    element("p", "", range),
    element("p", "muted", `${backupLag(backup)} ${counted(backup.errors_count, "error")} so far.`),
  ]);
}

// Each row is [name, warnings, ...cells]. A card without rows is hidden.
function drawList(card, headings, rows) {
  const note = (text) => element("small", "", `${capitalized(text)}.`);
  const row = ([name, warnings, ...cells]) =>
    element("tr", "", element("td", "name", name, ...warnings.filter(Boolean).map(note)), ...cells.map((cell) => element("td", "", cell)));
  const head = element("tr", "", ...headings.map((name) => element("th", "", name)));
  card.hidden = rows.length === 0;
  fill(card.querySelector("table"), [element("thead", "", head), element("tbody", "", ...rows.map(row))]);
}

const inDatabase = ({ name, database }) => (database === 0 ? name : `${name} (database ${database})`);

function drawLedgers({ ledgers }) {
  drawList(select("#ledgers"), ["Ledger", "Entries", "Memory", "Disk"], ledgers.map((ledger) => [
    inDatabase(ledger),
    [
      ledger.holding_group !== null && `the consumer group ${ledger.holding_group} keeps old entries in memory`,
      ledger.missing_count > 0 && `it lacks its oldest entries: ${whole(ledger.missing_count)}`,
    ],
    whole(ledger.entries_count),
    bytes(ledger.memory_bytes),
    bytes(ledger.disk_bytes),
  ]));
}

function drawChanges({ change_streams: streams }) {
  drawList(select("#changes"), ["Stream", "Groups", "Backlog", "Oldest"], streams.map((stream) => [
    inDatabase(stream),
    [stream.warning, stream.awaited_groups_count > 0 && `it waits for ${counted(stream.awaited_groups_count, "group")} to return`],
    whole(stream.groups_count),
    whole(stream.entries_count),
    stream.entries_count > 0 ? duration(stream.oldest_age_ms) : "–",
  ]));
}

function drawIndexes({ indexes }) {
  drawList(select("#indexes"), ["Index", "Build", "Documents", "Failures"], indexes.map((index) => [
    index.name,
    [index.warning, index.failures_count > 0 && `searches miss ${counted(index.failures_count, "key")}; FT.INFO has the reason`],
    index.build_progress === null ? "complete" : `${Math.floor(index.build_progress * 100)} %`,
    whole(index.documents_count),
    whole(index.failures_count),
  ]));
}

function drawEvents({ report: { events }, now_ms: nowMs }) {
  const line = (event) =>
    element("li", "", element("time", `dot ${event.is_warning ? "warn" : "good"}`, moment(event.at_ms, nowMs)), element("span", "", capitalized(event.text)));
  fill(select("#events ol"), events.length > 0 ? events.map(line).reverse() : [element("li", "muted", "Nothing has happened since the start.")]);
}

// A failed check is advice, so it does not make the node degraded.
function drawProduction({ production_checks: checks }) {
  const failed = checks.filter((check) => check.is_failing);
  const withCode = (text) => text.split("`").map((part, at) => (at % 2 === 1 ? element("code", "", part) : part));
  const line = ({ name, advice, page }) =>
    element("p", "dot warn", element("b", "", `${name}: `), ...withCode(advice), " ", element("small", "", page));
  select("#production-state").hidden = failed.length === 0;
  select("#production").hidden = checks.length === 0;
  fill(select("#production h2 small"), [`${checks.length - failed.length} of ${checks.length} checks pass`]);
  fill(select("#production div"), failed.map(line));
}

let latest;

function draw() {
  drawHeader(latest);
  drawProduction(latest);
  Object.assign(select("main"), { hidden: !latest.report, className: "" });
  if (latest.report) {
    [drawTiles, drawNodes, drawCharts, drawHistory, drawLedgers, drawChanges, drawIndexes, drawBackup, drawEvents].forEach((part) => part(latest));
  }
}

async function fetchStatus() {
  // Not relative to the page's URL, which may hold a password: fetch refuses those.
  const url = new URL("status.json", location.origin + location.pathname);
  const response = await fetch(url, { signal: AbortSignal.timeout(TIMEOUT_MS) }).catch(() => {
    throw new Error("The node does not answer");
  });
  if (!response.ok) {
    throw new Error(capitalized((await response.text()).trim()));
  }
  return response.json();
}

function drawFailure(error) {
  const detail = latest ? `The figures below are from ${clock(latest.now_ms)}.` : "";
  drawState("No contact", "bad", [["bad", `${error.message}.`, detail]]);
  select("main").className = "stale";
}

function poll() {
  fetchStatus()
    .then((status) => {
      latest = status;
      draw();
    }, drawFailure)
    .finally(() => setTimeout(poll, POLL_MS));
}

addEventListener("resize", () => latest?.report && drawCharts(latest));
poll();
