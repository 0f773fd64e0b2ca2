// The ring: every partition has the same angle, and each of its replicas lies on one track.
import { h, svg } from "./dom.js";
import { count, number } from "./format.js";

/** Radii in the 320 by 320 drawing: the tracks, and the outer band for health and moves. */
const [inner, outer, bandInner, bandOuter] = [70, 146, 151, 156];
const states = {
  full: "All replicas up",
  reduced: "A replica missing",
  minority: "No quorum",
  moving: "To be moved",
};

/** Returns the class that gives a member its colour. The eight colours repeat. */
export const colourOf = ({ index }) => `member-${index % 8}`;

function stateOf(owners, topology, members) {
  const up = owners.filter((owner) => members[owner].condition === "up").length;
  // A cluster with few machines has fewer replicas than its replication factor.
  const total = members.reduce((sum, member) => sum + member.target_partitions, 0);
  const wanted = Math.floor(total / topology.owners.length);
  if (2 * up <= owners.length) return "minority";
  return up < Math.max(owners.length, wanted) ? "reduced" : "full";
}

/** Returns the partitions sorted by their owners, so that equal neighbours merge into one arc. */
function partitionsOf(topology, members) {
  const moving = new Set(topology.moves.map(({ partition }) => partition));
  const compare = (a, b) => a.map((owner, rank) => owner - (b[rank] ?? -1)).find(Boolean);
  return topology.owners
    .map((owners, partition) => ({
      owners, state: stateOf(owners, topology, members), isMoving: moving.has(partition),
    }))
    .sort((a, b) => compare(a.owners, b.owners) ?? (a.owners.length - b.owners.length
      || a.isMoving - b.isMoving));
}

/** Returns the maximal runs of partitions with equal `keyOf`, with their ends as turns. */
function runs(partitions, keyOf) {
  const found = [];
  partitions.forEach((first, index) => {
    const [key, from] = [keyOf(first), index / partitions.length];
    if (found.at(-1)?.key !== key) found.push({ key, first, from, length: 0 });
    found.at(-1).length += 1;
    found.at(-1).to = (index + 1) / partitions.length;
  });
  return found;
}

function point(radius, turn) {
  const angle = 2 * Math.PI * turn;
  return [radius * Math.sin(angle), -radius * Math.cos(angle)].map((value) => value.toFixed(2));
}

function sector(near, far, { from, to }) {
  // One SVG arc cannot describe a full circle, so each edge has two.
  const edge = (radius, sweep, end) => [(from + to) / 2, end]
    .map((turn) => `A${radius} ${radius} 0 0 ${sweep} ${point(radius, turn)}`).join("");
  return `M${point(far, from)}${edge(far, 1, to)}L${point(near, to)}${edge(near, 0, from)}Z`;
}

function track(partitions, members, rank, width) {
  const near = inner + rank * width;
  return runs(partitions, ({ owners }) => owners.slice(0, rank + 1).join()).map((run) => {
    const member = members[run.first.owners[rank]];
    if (!member) return null;
    const length = 2 * Math.PI * (run.to - run.from) * (near + width / 2);
    const [x, y] = point(near + width / 2, (run.from + run.to) / 2);
    const hasLabel = member.name.length <= 3 && Math.min(length, width) > 20;
    const classes = [colourOf(member), member.condition !== "up" && "down", length < 4 && "narrow"];
    return svg(`g.arc.${classes.filter(Boolean).join(".")}`, { "data-member": member.index },
      svg("title", `${member.name}: replica ${rank + 1} of ${count(run.length, "partition")}`),
      svg("path", { d: sector(near, near + width, run) }),
      hasLabel && svg("text", { x, y }, member.name));
  });
}

export function ring(topology, members) {
  const partitions = partitionsOf(topology, members);
  const depth = Math.max(...partitions.map(({ owners }) => owners.length));
  const tracks = Array.from({ length: depth }, (_, rank) =>
    track(partitions, members, rank, (outer - inner) / depth));
  const shown = ({ state, isMoving }) => (state === "full" && isMoving ? "moving" : state);
  const band = runs(partitions, shown).map((run) =>
    svg(`path.band.${run.key}`, { d: sector(bandInner, bandOuter, run) },
      svg("title", `${states[run.key]}: ${count(run.length, "partition")}`)));
  const label = "The replicas of the partitions by member. The tables give the same numbers.";
  return svg("svg", { viewBox: "-160 -160 320 320", role: "img", "aria-label": label },
    tracks, band,
    svg("text.total", { y: -6 }, number(partitions.length)),
    svg("text.caption", { y: 17 }, `partitions × ${depth}`));
}

/** Returns the legend of the outer band, with the number of partitions in each state. */
export function replicaHealth(topology, members) {
  const totals = { full: 0, reduced: 0, minority: 0, moving: topology.moves.length };
  for (const owners of topology.owners) totals[stateOf(owners, topology, members)] += 1;
  return [
    h("dl.legend", Object.entries(states).map(([state, text]) =>
      h(`div.${state}.${totals[state] ? "" : "none"}`,
        h("dt", text), h("dd", number(totals[state]))))),
    h("p.note", "Partitions are grouped by their owners. The inner track is the preferred owner."),
  ];
}
