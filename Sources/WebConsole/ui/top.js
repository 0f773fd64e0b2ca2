// The top view: the hottest keys, the largest keys and the bytes by prefix.
import { queryString } from "./api.js";
import { breadcrumbs } from "./browse.js";
import { Source } from "./cluster.js";
import { badge, h, patch, setTitle } from "./dom.js";
import { rate, size } from "./format.js";
import { figure, progress, table } from "./tables.js";
import { Key } from "./text.js";

const address = (prefix) => queryString({ view: "top", prefix });

function card(title, headings, items, measure, cells) {
  const peak = Math.max(...items.map((item) => item[measure]));
  const rows = items.map((item) => {
    const key = new Key({ key: item.prefix, key_bytes: item.prefix_bytes, ...item });
    const href = item.prefix ? address(item.prefix) : !item.keys && queryString(key.parameters);
    return h("tr", h("td", h("a.key", { href }, key.name ? key.label() : "(no prefix)"),
      progress(item[measure], peak, title)), cells(item));
  });
  return h("section.card", h("header", h("h2", title)),
    rows.length ? table(title, headings, 1, rows) : h("p.placeholder", "None."));
}

export function showTop(root, parameters, signal) {
  const prefix = parameters.get("prefix") ?? "";
  const path = `top${queryString({ prefix, limit: 12 })}`;
  // A report with sizes visits every key, so only the rates are polled often.
  const [source, rates] = [new Source(path, "", 60_000), new Source(`${path}&sizes=false`, "")];
  const draw = ({ report, error }) => patch(root,
    h(".title", h("h1", "Top"), breadcrumbs(prefix, address),
      report?.complete === false && badge("warning", "Incomplete"),
      h("span.note", "Rates are estimates for about the last minute")),
    !report || error ? source.placeholder() : h(".top",
      card("Hottest keys", ["Key", "Requests/s", "Share"], (rates.report ?? report).hot,
        "requests_per_second",
        (key) => [figure(key.requests_per_second, rate), figure(`${rate(100 * key.share)} %`)]),
      card("Largest keys", ["Key", "Type", "Size"], report.largest, "bytes",
        ({ type, bytes }) => [figure(type), figure(bytes, size)]),
      card("Prefixes", ["Prefix", "Keys", "Size"], report.prefixes, "bytes",
        ({ keys, bytes }) => [figure(keys), figure(bytes, size)])));
  setTitle("Top");
  draw(source);
  for (const polled of [source, rates]) polled.poll(() => draw(source), signal);
}
