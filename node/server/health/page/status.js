// Draws status.json once a second. The server makes the verdict.
// Whatever it sends becomes a text node, never markup.
"use strict";

const REFRESH_MS = 1000;
const TIMEOUT_MS = 3000;
const GAP_MS = 5000;  // A curve is not drawn across a longer time without samples.

const byId = id => document.getElementById(id);

function html(tag, className, ...children) {
  const element = document.createElement(tag);
  element.className = className;
  element.append(...children);
  return element;
}

function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

// What has not changed stays in place, so that its text can be selected.
function fill(id, children) {
  const old = byId(id), next = old.cloneNode();
  next.append(...children);
  if (!next.isEqualNode(old)) old.replaceChildren(...next.childNodes);
}

function groupBy(items, key) {
  const groups = new Map();
  for (const item of items) groups.set(item[key], [...groups.get(item[key]) ?? [], item]);
  return [...groups];
}

function scaled(value, step, units) {
  let unit = 0;
  for (; value >= step - 0.5 && unit + 1 < units.length; ++unit) value /= step;
  return (value < 100 ? Number(value.toFixed(1)) : Math.round(value)) + units[unit];
}
const count = value => scaled(Math.round(value), 1000, ["", "k", "M"]);
const duration = nanos => nanos ? scaled(nanos / 1000, 1000, [" µs", " ms", " s"]) : "–";
const bytes = value => scaled(value, 1024, [" B", " KiB", " MiB", " GiB", " TiB"]);
const percent = share => `${Math.round(100 * share)} %`;

function drawVerdict({level, headline, findings}) {
  byId("verdict").className = level;
  fill("headline", [headline]);
  fill("findings", findings.map(({text, advice}, i) => html(
    "li", "", text, " ", html("span", "advice", advice === findings[i + 1]?.advice ? "" : advice))));
  document.title = `${headline} · ${byId("process").textContent} · Annulus`;
  const icon = svg("svg", {viewBox: "-8 -8 16 16"}, svg("circle", {
    r: 5.5, fill: "none", "stroke-width": 4, stroke: getComputedStyle(byId("headline")).color}));
  const url = "data:image/svg+xml," + encodeURIComponent(new XMLSerializer().serializeToString(icon));
  if (byId("icon").href !== url) byId("icon").href = url;
}

function drawTiles(report) {
  const tile = (title, value, detail) => {
    const [number, unit = ""] = value.split(" ");
    return html("div", "", html("dt", "", title), html("dd", "value", number, html("small", "", unit)),
                html("dd", "legend", detail));
  };
  const {native = {clients: 0, commands_per_second: 0}, command_ns = {}} = report;
  const tiles = [
    tile("Commands", `${count(report.commands_per_second + native.commands_per_second)} /s`,
         `${count(report.ordered_per_second)}/s ordered`),
    tile("Median latency", duration(report.p50_ns),
         report.p99_ns ? `99 % within ${duration(report.p99_ns)}` : "no recent replies"),
    tile("Clients", count(report.clients + native.clients),
         native.clients ? `${count(native.clients)} native, ${count(Math.ceil(native.timeouts_per_second))} timeouts/s`
                        : "connected here"),
    tile("Log write", duration(report.log_write_ns), report.log_write_ns ? "median on this disk" : "no recent disk writes"),
  ];
  const used = store => store.used_bytes / store.limit_bytes;
  const fullest = [...report.stores].sort((a, b) => used(a) - used(b)).pop();
  if (fullest) {
    tiles.push(tile(`Memory of ${fullest.service}`, percent(used(fullest)),
                    `${bytes(fullest.used_bytes)} of ${bytes(fullest.limit_bytes)}`));
  }
  for (const [service, nanos] of Object.entries(command_ns)) {
    tiles.push(tile(`Time in ${service}`, duration(nanos), "for a command"));
  }
  fill("tiles", tiles);
}

// A point is a time in ms and the values of both series, which are null where there is no sample.
function drawChart(id, points, format, leastTop) {
  const {width, height} = byId(id).getBoundingClientRect();
  const left = 52, top = 6, bottom = height - 22, lines = 4;
  const end = points.at(-1)?.[0] ?? 0;
  const minutes = Math.min(Math.ceil((end - (points[0]?.[0] ?? 0)) / 60000), 5) || 1;
  const shown = points.filter(([time]) => end - time <= minutes * 60000);
  const least = Math.max(leastTop, ...shown.flatMap(point => point.slice(1))) / lines;
  const step = [1, 2, 3, 5, 10].map(each => each * 10 ** Math.floor(Math.log10(least))).find(each => each >= least);
  const x = time => (width - (end - time) / (minutes * 60000) * (width - left)).toFixed(1);
  const y = value => (bottom - value / (lines * step) * (bottom - top)).toFixed(1);
  const parts = [];
  for (let i = 0; i <= lines; ++i) {
    parts.push(svg("path", {class: "grid", d: `M${left},${y(i * step)}H${width}`}),
               svg("text", {x: left - 8, y: y(i * step), dy: 4, "text-anchor": "end"}, i ? format(i * step) : "0"));
  }
  for (let ago = 0; ago <= 60 * minutes; ago += minutes > 1 ? 60 : 15) {
    const label = !ago ? "now" : minutes > 1 ? `−${ago / 60} min` : `−${ago} s`;
    parts.push(svg("text", {x: x(end - 1000 * ago), y: height - 3, "text-anchor": ago ? "middle" : "end"}, label));
  }
  for (const [column, tone] of [[2, "second"], [1, "first"]]) {
    const runs = [];
    for (const point of shown.filter(each => each[column] !== null)) {
      if (!runs.length || point[0] - runs.at(-1).at(-1)[0] > GAP_MS) runs.push([]);
      runs.at(-1).push(point);
    }
    for (const run of runs) {
      const curve = `M${run.map(point => `${x(point[0])},${y(point[column])}`).join("L")}h0`;
      parts.push(svg("path", {class: `area ${tone}`, d: `${curve}V${bottom}H${x(run[0][0])}Z`}),
                 svg("path", {class: `curve ${tone}`, d: curve}));
    }
  }
  fill(id, parts);
}

// The acceptors of the ring stand clockwise before the coordinator at the top. The rest are spares.
function drawRing({nodes, ring, coordinator, acceptors, acceptors_heard, serves}) {
  const radius = 66, clearance = 17;
  const place = node => node.name === coordinator ? ring.length : ring.indexOf(node.name);
  const members = nodes.filter(node => node.kind === "acceptor").sort((a, b) => place(a) - place(b));
  const degrees = i => 360 * (i + 1) / members.length;
  const at = (angle, r = radius) => [r * Math.sin(angle * Math.PI / 180), -r * Math.cos(angle * Math.PI / 180)];
  const parts = [svg("circle", {class: "track", r: radius}),
                 svg("text", {class: "count", y: 2}, `${acceptors_heard} of ${acceptors}`),
                 svg("text", {y: 18}, "answer")];
  members.forEach(({name, state}, i) => {
    const leads = name === coordinator, votes = ring.includes(name);
    if (serves && votes && !leads) {
      const from = degrees(i) + clearance, to = degrees(i + 1) - clearance;
      parts.push(svg("path", {class: "votes", d: `M${at(from)}A${radius},${radius} 0 0 1 ${at(to)}`}),
                 svg("path", {class: "votes", d: `M-7,${-radius - 5}l7,5l-6,6`, transform: `rotate(${to})`}));
    }
    const [cx, cy] = at(degrees(i)), [x] = at(degrees(i), radius + 32), y = cy + (cy < 1 ? -34 : 32);
    const role = state !== "up" ? state : leads ? "coordinator" : votes ? "votes" : ring.length ? "spare" : "up";
    parts.push(svg("circle", {class: `member ${state} ${leads ? "coordinator" : ""}`, cx, cy, r: 11}, svg("title", {}, name)),
               svg("text", {class: "name", x, y}, name.length > 13 ? `${name.slice(0, 8)}…${name.slice(-4)}` : name),
               svg("text", {x, y: y + 13}, role));
  });
  fill("ring", parts);
}

function drawServers({nodes}) {
  fill("servers", groupBy(nodes, "server").map(([server, own]) => html(
    "li", "",
    html("div", "row", html("b", "", server), html("small", "", own.some(node => node.local) ? "this page" : "")),
    html("div", "legend", ...own.map(({name, state}) =>
      html("span", `key ${state}`, state === "up" ? name : `${name} (${state})`))))));
}

// A bar of parts, each of which is a tone, a share and perhaps a label.
function meter(title, parts) {
  const total = Math.min(parts.reduce((sum, part) => sum + part.share, 0), 1);
  const pieces = parts.map(({tone, share}) => {
    const piece = html("span", tone);
    piece.style.width = `${(100 * share).toFixed(1)}%`;
    return piece;
  });
  return html("div", "meter", html("div", "row", html("span", "", title), html("b", "", percent(total))),
              html("div", "bar", ...pieces),
              html("div", "legend", ...parts.filter(part => part.label).map(({tone, share, label}) =>
                html("span", `key ${tone}`, `${label} ${percent(share)}`))));
}

function drawCores({stages, worker_waits}) {
  const isAmbiguous = stage => stages.filter(other => other.stage === stage).length > 1;
  const cores = groupBy(stages, "cpu");
  byId("cores").classList.toggle("many", cores.length > 4);
  fill("cores", cores.map(([cpu, own]) => meter(`CPU ${cpu}`, own.map(({node, stage, busy}) => ({
    tone: `stage ${stage.replace(/\d+$/, "")}`, share: busy, label: isAmbiguous(stage) ? `${node}.${stage}` : stage})))));
  fill("waits", worker_waits.map(({replica, share, causes}) => {
    const all = meter(`All workers of ${replica} wait`, [{tone: "waiting", share}]);
    all.append(...causes.slice(0, 5).map(cause =>
      html("div", "row", html("small", "", cause.text), html("small", "", percent(cause.share)))));
    return all;
  }));
}

function drawGroups({groups = [], refused_at_border = 0}) {
  byId("groups").parentElement.hidden = !groups.length;
  fill("refused", [`Commands refused at a border: ${count(refused_at_border)}`]);
  fill("groups", groups.map(({partitions, servers, silent, stores, executed_per_second}) => {
    const used = store => store.used_bytes / store.limit_bytes;
    const fullest = Object.values(stores).sort((a, b) => used(a) - used(b)).pop();
    const memory = fullest ? `${bytes(fullest.used_bytes)} of ${bytes(fullest.limit_bytes)} · ` : "";
    const group = meter(`Partitions ${partitions} · ${memory}${count(executed_per_second)} commands/s`,
                        [{tone: "first", share: fullest ? used(fullest) : 0}]);
    group.lastChild.append(...servers.map(name =>
      silent.includes(name) ? html("span", "key down", `${name} (down)`) : html("span", "key up", name)));
    return group;
  }));
}

function drawNetwork({network}) {
  byId("network").parentElement.hidden = !network;
  if (!network) return;
  const {transport, mtu, link_mbps, received, sent, receive_queue_fill, frames_waiting_to_send} = network;
  const bits = value => scaled(value / 1000, 1000, [" kbit/s", " Mbit/s", " Gbit/s"]);
  const figure = (title, value, detail) =>
    html("div", "", html("div", "legend", title), html("b", "", value), html("div", "legend", detail));
  const flow = (title, {bytes_per_second, packets_per_second}) =>
    figure(title, bits(8 * bytes_per_second), `${count(packets_per_second)} packets/s`);
  fill("transport", [`${transport} · MTU ${mtu}${link_mbps ? ` · ${bits(1e6 * link_mbps)}` : ""}`]);
  const figures = [
    flow("Received", received), flow("Sent", sent),
    figure("Errors", `${count(network.errors_per_second)}/s`, `${count(network.overflows_per_second)}/s found a queue full`),
  ];
  if (receive_queue_fill !== undefined) {
    figures.push(figure("Receive queue", `${percent(receive_queue_fill)} full at most`,
                        `${count(frames_waiting_to_send)} frames waited to be sent`));
  }
  fill("network", figures);
}

function draw(report) {
  document.querySelector("main").hidden = false;
  fill("process", [report.process]);
  fill("about", [`cluster ${report.cluster} · release ${report.release}`]);
  drawVerdict(report);
  drawTiles(report);
  drawGroups(report);
  byId("recoveries").parentElement.hidden = !report.recoveries.length;
  fill("recoveries", report.recoveries.map(({text, done}) =>
    done === null ? html("div", "meter", text) : meter(text, [{tone: "first", share: done}])));
  drawChart("throughput", report.history.map(point => point.slice(0, 3)), count, 20);
  drawChart("latency", report.history.map(([time, , , p50, p99]) => [time, p50 || null, p99 || null]), duration, 4e4);
  drawRing(report);
  drawServers(report);
  drawCores(report);
  drawNetwork(report);
}

let latest = null;
let answeredAt = new Date();

async function refresh() {
  latest = await fetch("status.json?history", {cache: "no-store", signal: AbortSignal.timeout(TIMEOUT_MS)})
    .then(reply => reply.json()).catch(() => null);
  document.querySelector("main").classList.toggle("stale", !latest);
  if (latest) {
    answeredAt = new Date();
    return draw(latest);
  }
  drawVerdict({level: "outage", headline: "This server does not answer", findings: [{
    text: `The figures below are from ${answeredAt.toLocaleTimeString()}.`,
    advice: "The cluster may still serve; open the page of another server."}]});
}

function keepRefreshing() {
  const due = performance.now() + REFRESH_MS;
  refresh().finally(() => setTimeout(keepRefreshing, due - performance.now()));
}

addEventListener("resize", () => latest && draw(latest));
keepRefreshing();
