// The members, moves and jobs of the cluster view.
import { badge, h, notice } from "./dom.js";
import { count, duration, number, rate, size } from "./format.js";
import { colourOf } from "./ring.js";
import { shorten } from "./text.js";

const maxJobs = 10;
const maxMoveRows = 12;
const tones = {
  up: "good", recovering: "warning", unreachable: "warning", dead: "bad", stopped: "bad",
  running: "accent", completed: "good", cancelled: "neutral", failed: "bad",
};

const stateBadge = (state) => badge(tones[state] ?? "neutral", state);
export const figure = (value, format = number) =>
  h("td.figure", (value ?? null) === null ? "–" : format(value));
const swatch = (member) => h(`span.swatch.${colourOf(member)}`);
export const progress = (value, max, label) =>
  h("progress", { value, max: Math.max(1, max), "aria-label": label });

/** Returns a table that scrolls sideways if it must. The columns from `figures` on are numbers. */
export function table(label, headings, figures, rows) {
  const cells = headings.map((text, column) =>
    h(`th.${column >= figures ? "figure" : ""}`, { scope: "col" }, text));
  return h(".scroller", { tabindex: 0, role: "group", "aria-label": label },
    h("table", h("thead", h("tr", cells)), h("tbody", rows)));
}

/** Returns a note on the size of all replicas, if some of their values are compressed. */
function compressionNote(members) {
  const [stored, original] = ["stored_bytes", "original_bytes"].map((name) =>
    members.reduce((total, { health }) => total + (health?.[name] ?? 0), 0));
  return stored < original
    && h("p.placeholder", `Compression stores ${size(original)} of data in ${size(stored)}.`);
}

export function memberTable(members, waiting, rates) {
  const rows = members.map((member) => {
    const { name, address, zone, health, partitions, target_partitions: targetPartitions } = member;
    const target = partitions === targetPartitions ? "" : ` → ${number(targetPartitions)}`;
    return h("tr", { "data-member": member.index },
      h("th", { scope: "row" }, swatch(member), name,
        h("span.note", address, zone ? ` · ${zone}` : "")),
      h("td", stateBadge(member.condition), member.phase && [" ", badge("accent", member.phase)]),
      figure(partitions, (value) => number(value) + target),
      figure(health?.keys),
      figure(health?.memory, size),
      figure(rates.current.get(name)?.writes, rate),
      figure(health?.hints),
      figure(health?.last_sync_milliseconds, (age) => `${duration(age)} ago`));
  });
  const figures = ["Replicas", "Keys", "Memory", "Writes/s", "Hints", "Last sync"];
  return [
    table("Members", ["Name", "State", ...figures], 2, rows),
    compressionNote(members),
    waiting.map(({ name, address, reason }) =>
      h("p.placeholder", `${name} at ${address} is not a member yet: ${reason}.`)),
  ];
}

/** Returns the progress of a rebalance, and its next moves by source and destination. */
export function moveList(topology, members) {
  const { moving, total_moves: totalMoves, obstacles } = topology;
  if (!moving) return h("p.placeholder", "No partitions are moving.");
  const routes = [...Map.groupBy(topology.moves, ({ from, to }) => `${from} ${to}`).values()];
  const end = (index, otherwise) =>
    h("td", index === null ? otherwise : [swatch(members[index]), members[index].name]);
  const rows = routes.sort((a, b) => a[0].from - b[0].from || a[0].to - b[0].to)
    .slice(0, maxMoveRows).map((moves) => {
      const copying = moves.filter(({ joint }) => joint).length;
      return h("tr", end(moves[0].from, "new replica"), end(moves[0].to, "dropped"),
        figure(copying), figure(moves.length - copying));
    });
  const done = Math.max(0, totalMoves - topology.remaining_moves);
  return [
    h(".rebalance",
      h("p", topology.rolling_back && "Rolling back: ",
        `${number(done)} of ${count(totalMoves, "move")} done`,
        h("span.note", `about ${size(topology.remaining_bytes)} left to copy`)),
      progress(done, totalMoves, "Moves done"),
      obstacles.map((text) => notice("warning", "Held up:", text))),
    table("Moves", ["From", "To", "In progress", "Waiting"], 2, rows),
    routes.length > maxMoveRows
      && h("p.placeholder", `${count(routes.length - maxMoveRows, "more row")} not shown.`),
  ];
}

/** Returns the running jobs, then the latest others. */
export function jobTable(jobs) {
  if (jobs.length === 0) return h("p.placeholder", "There are no jobs.");
  const isRunning = ({ state }) => state === "running";
  const rows = jobs.toReversed().sort((a, b) => isRunning(b) - isRunning(a)).slice(0, maxJobs)
    .map((job) => h("tr",
      h("th.subject", { scope: "row" }, `${job.kind} `, h("code", shorten(job.subject)),
        h("span.note", `${job.id} · ${job.owner}`)),
      h("td", stateBadge(job.state),
        job.errors.length > 0 && h("span.note", job.errors[0].message)),
      h("td", progress(job.parts.done, job.parts.total, "Parts done")),
      figure(job.applied)));
  return [
    table("Jobs", ["Job", "State", "Progress", "Documents"], 3, rows),
    jobs.length > maxJobs
      && h("p.placeholder", `${count(jobs.length - maxJobs, "more job")} not shown.`),
  ];
}
