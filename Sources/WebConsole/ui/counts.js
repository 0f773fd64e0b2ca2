// The counts beside a search: its total, its hits over time, and its most frequent values.
import { collect } from "./api.js";
import { badge, fill, h, svg } from "./dom.js";
import { count, duration, isoTime, localTime, number, sentence } from "./format.js";
import { conditionOf, fieldsOf, memberPaths, pathOf } from "./json.js";
import { addressOf, consistencyOf, escaped, grepPath, narrowed } from "./query.js";
import { bytesOf, decode, shorten } from "./text.js";

const [maxBars, maxValues] = [90, 12];
const intervals = [0.001, 0.01, 0.05, 0.2, 1, 5, 15, 60, 300, 900, 3600, 21_600, 86_400, 604_800]
  .map((seconds) => seconds * 1000);

const grep = (query, options, signal) => collect(
  grepPath({ ...query, context: 0, fields: "" }, { consistency: consistencyOf(query), ...options }),
  signal);
const lowerBound = ({ complete }) => !complete && badge("warning", "Counts are lower bounds");

async function histogram(query, signal) {
  const edge = async (order) => {
    const options = { [order]: "time", files: true, timestamps: true, limit: 1 };
    return Date.parse((await grep(query, options, signal)).found[0]?.time);
  };
  const span = await edge("sortr") - await edge("sort");
  const step = intervals.find((length) => span / length < maxBars) ?? intervals.at(-1);
  const { found, summary } = await grep(query, { countby: `${step}ms` }, signal);
  if (!found.length) return null;
  const [start, end] = [Date.parse(found[0].value), Date.parse(found.at(-1).value) + step];
  const peak = Math.max(...found.map((group) => group.count));
  const noun = query.target === "keynames" ? "key" : "line";
  const bars = found.map((group) => {
    const time = Date.parse(group.value);
    const [x, height] = [(time - start) / step, Math.max(3, 100 * group.count / peak)];
    // The first and the last interval can extend beyond the range of the search.
    const from = isoTime(Math.max(time, Date.parse(query.from) || 0));
    const to = isoTime(Math.min(time + step, Date.parse(query.to) || Infinity));
    return svg("a", { href: addressOf({ ...query, from, to }) },
      svg("title", `${localTime(time)}: ${count(group.count, noun)}`),
      svg("rect.slot", { x, width: 1, height: 100 }),
      svg("rect", { x: x + 0.08, y: 100 - height, width: 0.84, height }));
  });
  const total = found.reduce((sum, group) => sum + group.count, 0);
  const slots = Math.max(20, (end - start) / step);
  return [
    h("p", h("strong", count(total, `matching ${noun}`)), lowerBound(summary),
      h("span.note", `up to ${number(peak)} in ${duration(step)}`)),
    svg("svg", { viewBox: `0 0 ${slots} 100`, preserveAspectRatio: "none" }, bars),
    h("p.note", h("span", localTime(start)), h("span", localTime(start + slots * step))),
  ];
}

/** Returns the change of a query that selects one group; false if there is none. */
function selection(query, by, value) {
  const { prefix, literal } = query;
  if (by === "prefix") return value !== prefix && { prefix: value };
  if (by === "match") return { q: literal ? value : escaped(value), case: true };
  return narrowed(query, conditionOf(by, value));
}

async function values(query, texts, signal) {
  const by = (query.by || "prefix").replace(/^(?!\$|prefix$|match$)\.?/, "$$.");
  const { found, summary } = await grep(query, { countby: by, limit: maxValues + 1 }, signal);
  const rows = found.slice(0, maxValues).map(({ value, value_bytes, count: hits }) => {
    const change = value !== undefined && selection(query, by, value);
    const text = shorten(decode(bytesOf(value, value_bytes))) || "(empty)";
    return h(change ? "a.value" : ".value", { href: change && addressOf({ ...query, ...change }) },
      h("code", { title: text }, text), h("span", number(hits)),
      h("progress", { value: hits, max: found[0].count, "aria-hidden": "true" }));
  });
  const paths = query.fields ? fieldsOf(query.fields).map(pathOf) : memberPaths(texts);
  const choices = ["prefix", query.q && "match", ...paths].filter(Boolean);
  return [
    h("header", h("h2", "Count by"), found.length > maxValues && h("span.note", "most frequent")),
    h(".choices", choices.map((name) => h("a", {
      href: addressOf({ ...query, by: name }), "aria-current": String(name === by),
    }, name.replace(/^\$\./, "")))),
    rows, h("p.note", lowerBound(summary),
      summary.ungrouped > 0 && ` ${number(summary.ungrouped)} without this member`),
  ];
}

/** Fills both cards, with one grep at a time. The JSON among `texts` suggests members. */
export async function showCounts(chart, facets, query, texts, signal) {
  const show = async (card, pending) => {
    const content = await pending.catch((error) => h("p.note", sentence(error.message)));
    if (signal.aborted) return;
    fill(card, content);
    card.inert = false;
  };
  await show(chart, histogram(query, signal));
  await show(facets, values(query, texts, signal));
}
