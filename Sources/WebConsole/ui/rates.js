// Request rates, computed from successive counters in /v1/status, and their charts.
import { h, svg } from "./dom.js";
import { duration, rate, size } from "./format.js";

const counters = { writes: "Writes", reads: "Reads", greps: "Greps" };
const maxSamples = 60;
/** The time that a chart spans at least, in milliseconds. It then grows with the samples. */
const minSpan = 20_000;

const sum = (values) => values.reduce((total, value) => total + value, 0);

function chart(samples, name) {
  const [width, height] = [200, 40];
  const end = samples.at(-1)?.time;
  const span = Math.max(minSpan, end - samples[0]?.time);
  const highest = Math.max(1, ...samples.map((sample) => sample[name]));
  const points = samples.map((sample) => [
    (width * (1 - (end - sample.time) / span)).toFixed(1),
    (height - 1 - (0.85 * height * sample[name]) / highest).toFixed(1),
  ]);
  const line = `M${points.join("L")}`;
  return svg("svg.chart",
    { viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: "none", "aria-hidden": "true" },
    points.length > 1 && [
      svg("title", `The last ${duration(span)}`),
      svg("path.area", { d: `${line}V${height}H${points[0][0]}Z` }),
      svg("path.curve", { d: line }),
    ]);
}

export class Rates {
  /** The totals of the cluster, oldest first. */
  samples = [];
  /** The latest counters of each member, and its rates per second, by name. */
  previous = new Map();
  current = new Map();

  add(members) {
    this.current.clear();
    for (const { name: member, activity } of members) {
      const before = this.previous.get(member);
      // The uptime is the member's own clock for its counters, and falls when it restarts.
      const seconds = (activity?.uptime_milliseconds - before?.uptime_milliseconds) / 1000;
      if (!(seconds > 0)) continue;
      this.current.set(member, Object.fromEntries(Object.keys(counters).map((name) =>
        [name, Math.max(0, activity[name] - before[name]) / seconds])));
    }
    this.previous = new Map(members.map(({ name, activity }) => [name, activity]));
    if (this.current.size === 0) return;
    const sample = { time: performance.now(), memory: sum(members.map((m) => m.memory ?? 0)) };
    for (const name of Object.keys(counters)) {
      sample[name] = sum([...this.current.values()].map((rates) => rates[name]));
    }
    this.samples = [...this.samples.slice(1 - maxSamples), sample];
  }

  /** Returns a tile with the latest value and a chart for each rate, and one for the memory. */
  tiles(members) {
    const tile = (name, label, figure, unit) => h(".card.tile",
      h("h2", label), h("p", h("strong", figure), " ", h("span.note", unit)),
      chart(this.samples, name));
    const latest = this.current.size > 0 && this.samples.at(-1);
    const reporting = members.filter(({ memory }) => memory !== undefined);
    const hasLimit = reporting.length > 0 && reporting.every((node) => node.memory_limit);
    return [
      Object.entries(counters).map(([name, label]) =>
        tile(name, label, latest ? rate(latest[name]) : "–", "per second")),
      tile("memory", "Memory", size(sum(reporting.map(({ memory }) => memory))),
        hasLimit && `of ${size(sum(reporting.map((node) => node.memory_limit)))}`),
    ];
  }
}
