"use strict";
// Polls state.json and redraws the page. Data enters the document only as text nodes and attribute values.

const POLL_MS = 250;
const TIMEOUT_MS = 3000;
const DENSE_NODES = 12;
const SVG = "http://www.w3.org/2000/svg";

const byId = (id) => document.getElementById(id);
const clock = (seconds) => new Date(seconds * 1000).toLocaleTimeString([], {hourCycle: "h23"});
const nodeState = (node) => node.quarantine?.state === "held" ? "quarantined" : node.member ? "member" : "missing";
const milliseconds = (seconds) => `${(seconds * 1000).toFixed(2)} ms`;

function element(tag, attributes, ...children) {
  const node = ["svg", "path", "rect", "title"].includes(tag) ? document.createElementNS(SVG, tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  node.append(...children);
  return node;
}

// The numbers of the problems that concern a node or a link.
function marks(view, concerns) {
  return view.problems.flatMap((problem, index) =>
    concerns(problem) ? [element("span", {class: "mark", title: `${problem.cause} ${problem.next_step}`}, index + 1)] : []);
}

// Plots stretch what there is so far over their whole width.
const covered = (view, first, longest) => Math.min(longest, Math.max(30, view.time - (first ?? view.time)));
const timelineSeconds = (view) => covered(view, view.memberships[0]?.[0], view.history_seconds);

function latencyPlot(view, points) {
  const seconds = covered(view, points[0]?.[0], view.latency_seconds);
  const highest = Math.max(...points.map(([, latency]) => latency ?? 0)) || 1;
  let path = "";
  let drawing = false;
  for (const [time, latency] of points) {
    if (latency !== null) {
      const x = 99 - 98 * (view.time - time) / seconds;
      path += `${drawing ? "L" : "M"}${x.toFixed(1)} ${(15 - 13 * latency / highest).toFixed(1)}h0`;
    }
    drawing = latency !== null;
  }
  return element("svg", {class: "plot", viewBox: "0 0 100 16", preserveAspectRatio: "none"},
    element("title", {}, `0 to ${milliseconds(highest)}`), element("path", {d: path}));
}

function linkCell(view, node, number) {
  const link = node.links.find((each) => each.number === number);
  if (!link || node.id === view.snapshot.node) return element("td", {class: "muted"}, link?.address ?? "");
  const problems = marks(view, (problem) => problem.links.some(([id, each]) => id === node.id && each === number));
  const tone = !link.connected ? "bad" : problems.length ? "warn" : "good";
  return element("td", {class: "link", title: link.address},
    element("span", {class: `state ${tone}`}, link.connected ? "up" : "down"),
    element("span", {class: "latency"}, link.latency_seconds ? milliseconds(link.latency_seconds) : ""),
    latencyPlot(view, view.latencies[`${node.id}/${number}`] ?? []),
    element("span", {class: "muted"}, link.mtu ? `MTU ${link.mtu}` : ""), ...problems);
}

function timeline(view, node) {
  const width = 1000;
  const shortest = 4;  // An absence of a second must still be visible.
  const position = (time) => Math.max(0, width * (1 - (view.time - time) / timelineSeconds(view)));
  const spans = [];
  view.memberships.forEach(([time, members], index) => {
    const state = members === null ? "unknown" : members.includes(node.id) ? "member" : "absent";
    const end = view.memberships[index + 1]?.[0] ?? view.time;
    if (spans.at(-1)?.state === state) spans.at(-1).end = end;
    else spans.push({state, start: time, end});
  });
  const bars = (state) => spans.filter((span) => span.state === state).map(({start, end}) => {
    const length = Math.max(shortest, position(end) - position(start));
    return element("rect", {class: state, x: position(end) - length, width: length, height: 1},
      element("title", {}, `${state} from ${clock(start)} to ${clock(end)}`));
  });
  // Nodes join one after another when a daemon starts, which is not an absence.
  for (const [index, span] of spans.entries()) {
    const starting = (spans[index - 1]?.state ?? "unknown") === "unknown" && spans[index + 1] && span.end - span.start < 10;
    if (span.state === "absent" && starting) span.state = "starting";
  }
  return element("svg", {class: "timeline", viewBox: `0 0 ${width} 1`, preserveAspectRatio: "none"},
    ...bars("member"), ...bars("absent"));
}

function draw(view) {
  const {snapshot} = view;
  const members = snapshot.nodes.filter((node) => node.member).length;
  const here = snapshot.nodes.find((node) => node.id === snapshot.node);
  const links = [...new Set(snapshot.nodes.flatMap((node) => node.links.map((link) => link.number)))].sort();
  const degraded = snapshot.stalled ? "Quorate, but stalled" : view.problems.length ? "Quorate, degraded" : "";
  const verdict = snapshot.quorate ? degraded || "Quorate" : "No quorum";
  document.title = `${snapshot.cluster}: ${verdict}`;
  byId("cluster").textContent = snapshot.cluster;
  byId("quorum").textContent = verdict;
  byId("quorum").className = !snapshot.quorate || snapshot.stalled ? "bad" : degraded ? "warn" : "good";
  byId("margin").textContent = [`${members} of ${snapshot.nodes.length} nodes`, view.verdict, view.margin].filter(Boolean).join(" · ");
  const ring = `${snapshot.ring.representative.toString(16)}.${snapshot.ring.sequence.toString(16)}`;
  byId("source").textContent = `As seen from ${here.name} (${view.daemon}) at ${clock(view.time)} · ring ${ring}`;
  const problems = view.problems.map((problem, index) => element("li", {},
    element("strong", {}, element("b", {class: "mark"}, index + 1), problem.cause), element("span", {}, problem.next_step)));
  // Unchanged advice stays in place, so that a command in it can be selected and copied.
  if (problems.map((item) => item.textContent).join("") !== byId("problems").textContent) byId("problems").replaceChildren(...problems);
  byId("head").replaceChildren(element("tr", {},
    ...["Node", "State", "Votes", ...links.map((number) => `Link ${number}`)].map((title) => element("th", {scope: "col"}, title)),
    element("th", {scope: "col"}, element("div", {class: "axis"}, element("span", {}, `Membership since ${clock(view.time - timelineSeconds(view))}`), element("span", {}, "now")))));
  byId("nodes").className = snapshot.nodes.length > DENSE_NODES ? "dense" : "";
  byId("nodes").replaceChildren(...snapshot.nodes.map((node) => element("tr", {},
    element("th", {scope: "row"}, node.name, element("span", {class: "muted"}, node === here ? " (here)" : "")),
    element("td", {class: nodeState(node) === "member" ? "good" : "bad"}, nodeState(node),
      ...marks(view, (problem) => problem.nodes.includes(node.id))),
    element("td", {}, node.member ? node.votes ?? "" : "–"),
    ...links.map((number) => linkCell(view, node, number)),
    element("td", {}, timeline(view, node)))));
  byId("legend").textContent = `Plots show up to ${view.latency_seconds / 60} minutes of latency. MTU is knet's payload per packet. `
    + "The timeline covers up to an hour: green is a member, red is missing, grey was not observed.";
  byId("view").hidden = false;
}

function warn(reason, view) {
  byId("stale").hidden = !reason;
  byId("view").className = reason ? "stale" : "";
  if (!reason) return;
  byId("stale").textContent = `${reason} ${view ? `The data below is stale: it is from ${clock(view.time)}.` : ""}`;
  document.title = "Stale: Corosync";
}

async function poll() {
  let view = null;
  let version = "";
  for (;;) {
    let reason = "";
    try {
      const seen = byId("stale").hidden ? version : "";
      const response = await fetch(`state.json?seen=${encodeURIComponent(seen)}`, {signal: AbortSignal.timeout(TIMEOUT_MS)});
      const state = await response.json();
      if (state.view) {
        ({view, version} = state);
        draw(view);
      }
      if (state.error) reason = `On ${state.host}, ${state.error}. Run corosyncctl explain there.`;
    } catch {
      reason = "corosyncctl serve cannot be reached; retrying.";
    }
    warn(reason, view);
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}

poll();
