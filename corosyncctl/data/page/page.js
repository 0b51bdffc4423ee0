"use strict";
// Polls state.json and redraws the page. Data enters the document only as text nodes and attribute values.

const POLL_MS = 250;
// Long enough for a slow proxy. A server that is down is noticed immediately, and a hung daemon is reported by the server.
const TIMEOUT_MS = 10000;
const DENSE_NODES = 12;
const SHOWN_SERVICES = 4;
const COPIED_MS = 2000;
const JOINING_SECONDS = 10;
const NARROW_PIXELS = 900;
const TONES = {member: "good", voting: "good", quorate: "good", stopped: "planned"};
const FAILOVER_TONES = {ready: "good", "not ready": "warn", unknown: "muted"};
const PERIODS = {unknown: "not observed", inquorate: "no quorum", absent: "missing", unreachable: "out of reach"};
const SVG = "http://www.w3.org/2000/svg";

// The findings quote times in the node's time zone, so the whole page uses that one.
let zone = {name: "UTC", offset: 0};
// Whether the table shows a reading that is no longer current.
let stale = true;
let copied = {text: "", until: 0};
const expanded = new Set();

const byId = (id) => document.getElementById(id);
const clock = (seconds) => new Date((seconds + zone.offset) * 1000).toISOString().slice(11, 19);
const isPlanned = (problem) => problem.id === "daemon-stopped";
const problemTone = (problem) => isPlanned(problem) ? "planned" : problem.severity;
const milliseconds = (seconds) => `${(seconds * 1000).toFixed(2)} ms`;

function element(tag, attributes, ...children) {
  const node = ["svg", "path", "rect", "title"].includes(tag) ? document.createElementNS(SVG, tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  node.append(...children);
  return node;
}

// Makes an element's children equal to these, touching only what differs, so that a selection or the focus survives a redraw.
// A button's data-key says what it acts on. It never becomes another's button, and the focus follows the key.
function update(parent, ...children) {
  const focused = parent.contains(document.activeElement) ? document.activeElement.dataset.key : undefined;
  const fresh = element("div", {}, ...children);
  const patch = (target, source) => {
    const wanted = [...source.childNodes];
    while (target.childNodes.length > wanted.length) target.lastChild.remove();
    wanted.forEach((node, index) => {
      const old = target.childNodes[index];
      if (!old) target.append(node);
      else if (old.nodeName !== node.nodeName || old.dataset?.key !== node.dataset?.key) old.replaceWith(node);
      else if (old.nodeType === Node.TEXT_NODE) old.data === node.data || (old.data = node.data);
      else if (!old.isEqualNode(node)) {
        for (const name of old.getAttributeNames()) if (!node.hasAttribute(name)) old.removeAttribute(name);
        for (const {name, value} of node.attributes) old.setAttribute(name, value);
        patch(old, node);
      }
    });
  };
  patch(parent, fresh);
  if (focused === undefined || document.activeElement.dataset.key === focused) return;
  [...parent.querySelectorAll("button")].find((button) => button.dataset.key === focused)?.focus({preventScroll: true});
}

function command(text, problem) {
  const label = text === copied.text && Date.now() < copied.until ? "Copied" : "Copy";
  const key = `${problem.id} ${problem.nodes} ${text}`;
  return element("span", {class: "command"},
    element("code", {}, text), element("button", {type: "button", "data-key": key, "aria-label": `${label} ${text}`, "aria-live": "polite"}, label));
}

// A line of advice alternates between prose and a command.
const advice = (problem) =>
  problem.advice.map((parts) => element("p", {}, ...parts.map((part, index) => index % 2 ? command(part, problem) : part)));

// The newer clipboard API needs HTTPS, which the server does not offer.
function copy({target}) {
  if (target.tagName !== "BUTTON") return;
  getSelection().selectAllChildren(target.previousSibling);
  if (document.execCommand("copy")) copied = {text: target.previousSibling.textContent, until: Date.now() + COPIED_MS};
}

function nodeState(view, node) {
  if (node.quarantine?.state === "held") return "quarantined";
  if (node.member) return "member";
  return view.problems.some((problem) => isPlanned(problem) && problem.nodes.includes(node.id)) ? "stopped" : "missing";
}

// The numbers of the problems that concern a node or a link. Those of a stale reading are no longer listed.
function marks(view, concerns) {
  return stale ? [] : view.problems.flatMap((problem, index) =>
    concerns(problem) ? [element("span", {class: `mark ${problemTone(problem)}`, title: `${problem.cause} ${problem.next_step}`}, index + 1)] : []);
}

// Plots scale the available history to their full width.
const covered = (view, first, longest) => Math.min(longest, Math.max(30, view.time - (first ?? view.time)));
const timelineSeconds = (view) => covered(view, view.memberships[0]?.[0], view.history_seconds);

function latencyPlot(view, points) {
  const seconds = covered(view, points[0]?.[0], view.latency_seconds);
  const highest = Math.max(...points.map(([, latency]) => latency ?? 0)) || 1;
  let path = "";
  let previous = -Infinity;
  for (const [time, latency] of points) {
    if (latency !== null) {
      const x = 99 - 98 * (view.time - time) / seconds;
      path += `${time - previous <= view.latency_gap_seconds ? "L" : "M"}${x.toFixed(1)} ${(15 - 13 * latency / highest).toFixed(1)}h0`;
    }
    previous = latency === null ? -Infinity : time;
  }
  return element("svg", {class: "plot", viewBox: "0 0 100 16", preserveAspectRatio: "none"},
    element("title", {}, `0 to ${milliseconds(highest)}`), element("path", {d: path}));
}

function linkCell(view, node, number) {
  const label = {"data-label": `Link ${number}`};
  const link = node.links.find((each) => each.number === number);
  if (!link) return element("td", {}, "");
  const address = element("span", {class: "name muted"}, link.address);
  if (node.id === view.snapshot.node) return element("td", {class: "link", ...label}, address);
  const problems = marks(view, (problem) => problem.links.some(([id, each]) => id === node.id && each === number));
  const down = nodeState(view, node) === "stopped" ? "planned" : "bad";
  const tone = !link.connected ? down : problems.length ? "warn" : "good";
  const state = element("span", {class: `state ${tone}`}, link.connected ? "up" : "down");
  if (!link.connected) return element("td", {class: "link", ...label}, state, address, ...problems);
  return element("td", {class: "link", ...label}, state,
    element("span", {class: "latency"}, link.latency_seconds ? milliseconds(link.latency_seconds) : ""),
    latencyPlot(view, view.latencies[`${node.id}/${number}`] ?? []),
    element("span", {class: "muted"}, link.mtu ? `MTU ${link.mtu}` : ""),
    element("span", {class: "loss warn"}, link.loss >= view.reported_loss ? `${Math.round(100 * link.loss)} % loss` : ""), ...problems);
}

// The row's details list all of them.
function servicesCell(names) {
  const shown = names.length > SHOWN_SERVICES ? [...names.slice(0, SHOWN_SERVICES - 1), `${names.length - SHOWN_SERVICES + 1} more`] : names;
  return element("td", {class: "services"}, ...shown.length ? [element("span", {class: "name"}, shown.join(", "))] : []);
}

// Without quorum, this node is the isolated one, and the state of the missing nodes is unknown.
function nodeHistory(view, node) {
  return view.memberships.map(([began, members], index) => {
    const quorate = view.quorum[index][1];
    const time = Math.max(began, view.listed_since[node.id] ?? view.time);
    if (members === null) return [time, "unknown"];
    if (members.includes(node.id)) return [time, quorate ? "member" : "inquorate"];
    if (view.stopped?.[index].includes(node.id)) return [time, "stopped"];
    return [time, quorate ? "absent" : "unreachable"];
  });
}

const quorumHistory = (view) =>
  view.quorum.map(([time, quorate]) => [time, quorate === null ? "unknown" : quorate ? "quorate" : "inquorate"]);

// Joins the entries of a history into periods with one state each.
function periods(view, history) {
  const spans = [];
  let restarted = false;
  history.forEach(([time, state], index) => {
    const end = history[index + 1]?.[0] ?? view.time;
    // Nodes join one after another when a daemon starts, which is not an incident.
    const isEarly = view.starts.some((start) => start <= end && end - start < JOINING_SECONDS);
    if (state === "unknown") restarted = true;
    else if (["member", "quorate"].includes(state)) restarted = false;
    else if (restarted && isEarly && history[index + 1]) state = "unknown";
    if (spans.at(-1)?.state === state) spans.at(-1).end = end;
    else if (end > time || !history[index + 1]) spans.push({state, start: time, end});
  });
  const first = view.time - timelineSeconds(view);
  return spans.filter((span) => span.end > first).map((span) => ({...span, start: Math.max(first, span.start)}));
}

const describe = ({state, start, end}) => `${clock(start)} to ${clock(end)}: ${PERIODS[state] ?? state}`;

function timeline(view, spans) {
  const width = 1000;
  const shortest = 4;  // An absence of a second must still be visible.
  const position = (time) => width * (1 - (view.time - time) / timelineSeconds(view));
  const bars = (state) => spans.filter((span) => span.state === state).map((span) => {
    const length = Math.max(shortest, position(span.end) - position(span.start));
    return element("rect", {class: state, x: position(span.end) - length, width: length, height: 1}, element("title", {}, describe(span)));
  });
  return element("td", {}, element("svg", {class: "timeline", viewBox: `0 0 ${width} 1`, preserveAspectRatio: "none"},
    ...["member", "quorate", "unknown", "stopped", "unreachable", "absent", "inquorate"].flatMap(bars)));
}

function drawTable(view) {
  const {snapshot} = view;
  const links = [...new Set(snapshot.nodes.flatMap((node) => node.links.map((link) => link.number)))].sort();
  const device = snapshot.nodes.find((node) => node.id === snapshot.node).device;
  const row = (title, state, votes, ...rest) => element("tr", {},
    element("th", {scope: "row"}, ...title), element("td", {class: TONES[state[0]] ?? "bad"}, ...state),
    element("td", {class: "votes"}, votes), ...rest);
  const hasServices = Object.values(view.services.nodes).some((names) => names.length);
  const columns = [...hasServices ? ["Services"] : [], ...links.map((number) => `Link ${number}`)];
  const services = (node) => hasServices ? [servicesCell(view.services.nodes[node.id] ?? [])] : [];
  const wide = (text) => columns.length ? [element("td", {colspan: columns.length}, ...text ? [element("span", {class: "name muted"}, text)] : [])] : [];
  // A row's name is a button that shows its details as text, for those who have no mouse.
  const opener = (key, ...title) => [element("button", {type: "button", class: "name", "data-row": key, "data-key": key, "aria-expanded": expanded.has(key)}, ...title)];
  const details = (key, facts, spans) => expanded.has(key) ? [element("tr", {class: "details"}, element("td", {colspan: 4 + columns.length},
    element("ul", {}, ...[...facts, ...spans.map(describe)].map((text) => element("li", {}, text)))))] : [];
  const nodeRows = (node) => {
    const spans = periods(view, nodeHistory(view, node));
    const note = node.id === snapshot.node ? `id ${node.id} (here)` : `id ${node.id}`;
    return [
      row(opener(`${node.id}`, node.name, " ", element("span", {class: "muted"}, note)),
        [nodeState(view, node), ...marks(view, (problem) => problem.nodes.includes(node.id))],
        node.member ? node.votes ?? "" : "–", ...services(node), ...links.map((number) => linkCell(view, node, number)), timeline(view, spans)),
      ...details(`${node.id}`, [...node.links.map((link) => `Link ${link.number}: ${link.address}`), ...view.services.nodes[node.id] ?? []], spans)];
  };
  const quorum = periods(view, quorumHistory(view));
  update(byId("head"), element("tr", {},
    ...["Node", "State", "Votes", ...columns].map((title) => element("th", {scope: "col"}, title)),
    element("th", {scope: "col"}, element("div", {class: "axis"},
      element("span", {}, `Since ${clock(view.time - timelineSeconds(view))}`), element("span", {}, stale ? `until ${clock(view.time)}` : "now")))));
  byId("nodes").className = snapshot.nodes.length > DENSE_NODES ? "dense" : "";
  update(byId("nodes"),
    ...snapshot.nodes.flatMap(nodeRows),
    ...device ? [row(["Quorum device"], [device, ...marks(view, (problem) => problem.id === "device-not-voting")],
      snapshot.votes.device_votes || "–", ...wide(snapshot.device_host ?? ""), element("td", {}))] : [],
    row(opener("quorum", "Quorum"), [snapshot.quorate ? "quorate" : "no quorum"], snapshot.votes?.total ?? "", ...wide(""),
      timeline(view, quorum)),
    ...details("quorum", [], quorum));
  update(byId("legend"), "Select a name to list its addresses, services and times. "
    + `Plots show up to ${view.latency_seconds / 60} minutes of latency. MTU is knet's payload per packet. `
    + "Loss is the share of pings without a reply, so it counts both directions. "
    + "The timeline covers up to an hour: green is a member with quorum, blue was shut down cleanly, red is missing or without quorum, "
    + "amber was out of reach while this node had no quorum, and grey was not observed.");
  byId("view").hidden = false;
  fit();
}

// Stacks the cells of each row if the table is wider than the window. That depends on the names and the links, so CSS cannot tell.
function fit() {
  const {classList} = document.body;
  if (innerWidth > NARROW_PIXELS) {
    const top = scrollY;
    classList.remove("narrow");
    classList.toggle("narrow", document.querySelector("table").offsetWidth > byId("view").offsetWidth);
    if (scrollY !== top) scrollTo(scrollX, top);
  } else classList.add("narrow");
}

function drawSummary({name, verdict, tone, margin = "", source = "", problems = [], incident = "", services = []}) {
  document.title = `${name}: ${verdict}`;
  byId("quorum").className = tone;
  for (const [id, text] of Object.entries({cluster: name, quorum: verdict, margin, source})) update(byId(id), text);
  update(byId("services"), ...services.map(([text, style]) => element("p", {class: style}, text)));
  update(byId("problems"), ...problems.map((problem, index) => element("li", {class: problemTone(problem)},
    element("strong", {}, element("b", {class: `mark ${problemTone(problem)}`}, index + 1), problem.cause),
    " ", element("small", {class: "muted"}, problem.id),
    ...advice(problem))));
  update(byId("incident"), ...incident ? [element("strong", {}, "Last incident: "), incident] : []);
}

function liveSummary(view) {
  const {snapshot, problems, services} = view;
  const members = snapshot.nodes.filter((node) => node.member).length;
  const here = snapshot.nodes.find((node) => node.id === snapshot.node);
  const ring = `${snapshot.ring.representative.toString(16)}.${snapshot.ring.sequence.toString(16)}`;
  const [verdict, tone] = !snapshot.quorate ? ["No quorum", "bad"]
    : snapshot.stalled ? ["Quorate, but stalled", "bad"]
    : problems.some((problem) => problem.id === "failover-blocked") ? ["Failover blocked", "bad"]
    : problems.some((problem) => problem.id === "split-brain-possible") ? ["Quorate, split brain possible", "bad"]
    : services.down.length || problems.some((problem) => problem.severity === "critical" && problem.id === "pacemaker-stopped") ? ["Resource down", "bad"]
    : problems.length ? ["Quorate, degraded", "warn"] : ["Quorate", "good"];
  return {
    name: snapshot.cluster, verdict, tone, problems, incident: view.last_incident,
    services: [
      ...services.failover.map((line) => [line, line.startsWith(" ") ? "muted" : FAILOVER_TONES[services.verdict]]),
      ...services.resources ? [[`Resources: ${services.resources}.`, services.down.length ? "bad" : ""]] : []],
    margin: [`${members} of ${snapshot.nodes.length} nodes`, view.verdict, view.margin].filter(Boolean).join(" · "),
    source: `As seen from ${here.name} (${view.daemon}) at ${clock(view.time)} · ring ${ring} · times are in ${zone.name}`,
  };
}

// Without a current reading, the headline never repeats the last verdict. ``state`` is null without a valid reply.
function staleSummary(state, view) {
  const name = view?.snapshot.cluster ?? "Corosync";
  if (!state) return {name, verdict: "State unknown", tone: "bad", margin: "No current data: corosyncctl serve cannot be reached; retrying."};
  const source = `Times are in ${zone.name}`;
  if (state.outage[0]?.id === "node-joining") {
    return {name, verdict: "Daemon starting", tone: "warn", margin: `On ${state.host}, the daemon is starting.`, problems: state.outage.slice(1), source};
  }
  // The server only knows that it cannot connect, whereas the diagnosis has looked for the daemon's process.
  const running = {"daemon-waiting": "Daemon waiting to start", "clients-refused": "Daemon not responding"}[state.outage[0]?.id];
  const verdict = running ?? (state.outage[0]?.id === "daemon-hung" ? "Daemon hung" : state.outage.length ? "Daemon down" : "State unknown");
  const margin = `On ${state.host}, ${running ? "the daemon accepts no connection" : state.error}.`;
  return {name, verdict, tone: "bad", margin, problems: state.outage, source};
}

let view = null;

function toggle({target}) {
  const key = target.closest("[data-row]")?.dataset.row;
  if (key === undefined) return;
  if (!expanded.delete(key)) expanded.add(key);
  drawTable(view);
}

// A proxy may answer in the server's place: with an error, with a login page, or from its cache.
async function fetchState(version, previous) {
  const response = await fetch(`state.json?seen=${encodeURIComponent(version)}`, {signal: AbortSignal.timeout(TIMEOUT_MS)});
  const state = await response.json();
  const isValid = typeof state.now === "number" && typeof state.error === "string" && Array.isArray(state.outage) && state.zone;
  if (!response.ok || !isValid || state.now === previous) throw new TypeError("not a reply from corosyncctl serve");
  return state;
}

function draw(state) {
  const wasStale = stale;
  zone = state?.zone ?? zone;
  view = state?.view ?? view;
  stale = !state || Boolean(state.error) || !view;
  drawSummary(stale ? staleSummary(state, view) : liveSummary(view));
  byId("view").className = stale ? "stale" : "";
  byId("stale").hidden = !(stale && view);
  if (!view) return;
  update(byId("stale"), `The data below is stale: it is from ${clock(view.time)} ${zone.name}.`);
  if (state?.view || stale !== wasStale) drawTable(view);
}

async function poll() {
  let [version, now] = ["", null];
  for (;;) {
    const last = {view, zone};
    try {
      const state = await fetchState(version, now);
      draw(state);
      [version, now] = [state.version ?? version, state.now];
    } catch {
      ({view, zone} = last);
      draw(null);
    }
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}

addEventListener("resize", fit);
byId("problems").addEventListener("click", copy);
byId("nodes").addEventListener("click", toggle);
poll();
