// The search box and its options.
import { h, svg } from "./dom.js";
import { isoTime, localTime } from "./format.js";
import { contextChoices, filters, orders, targets } from "./query.js";

const plain = { autocomplete: "off", autocapitalize: "off", spellcheck: "false" };

/** An option inside the search box, shown as a symbol. */
const toggle = (name, symbol, label, checked) =>
  h("label.toggle", { title: label },
    h("input", { type: "checkbox", name, checked, "aria-label": label }),
    h("span", { "aria-hidden": "true" }, symbol));

const select = (name, label, chosen, choices) =>
  h("label.field", label,
    h("select", { name }, choices.map(([value, text]) =>
      h("option", { value: String(value), selected: value === chosen }, text))));

/** Converts a date, or a time of today. Other text, such as `15m`, is left to the node. */
function converted(text, format) {
  const full = text.replace(/^(?=\d\d?:)/, localTime(Date.now()).slice(0, 11));
  const time = /^\d{4}-\d\d-\d\d/.test(full) && Date.parse(full[10] ? full : `${full} 00:00`);
  return time ? format(time) : text;
}

export function searchForm(query) {
  const field = (name, label, placeholder, value = query[name]) =>
    h("label.field.text", label, h("input", { ...plain, name, value, placeholder }));
  const lines = contextChoices.map((n) => [n, ["None", "1 line"][n] ?? `${n} lines`]);
  return h("form.search", { role: "search" },
    h(".search-box",
      svg("svg", { viewBox: "0 0 16 16", width: 16, height: 16, "aria-hidden": "true" },
        svg("circle", { cx: 7, cy: 7, r: 5 }), svg("path", { d: "M11 11l3.5 3.5" })),
      h("input", {
        ...plain, id: "pattern", name: "q", type: "text", value: query.q,
        placeholder: "Search all documents", "aria-label": "Pattern", "aria-keyshortcuts": "/",
        "aria-describedby": "summary",
      }),
      toggle("regex", ".*", "Regular expression", !query.literal),
      toggle("case", "Aa", "Match case", query.case),
      toggle("word", "\\b", "Whole words", query.word)),
    h(".filters",
      field("prefix", "Prefix", "all keys"), field("glob", "Glob", "e.g. *:user:*"),
      field("and", "And", "another pattern"), field("not", "Not", "a pattern to exclude"),
      field("fields", "Columns", "e.g. status,user.id"),
      field("path", "JSON path", "e.g. $.status >= 500"), field("by", "Count by", "e.g. $.status"),
      field("time", "Time field", "time of the write"),
      field("from", "From", "15m, 09:00 or a date", converted(query.from, localTime)),
      field("to", "To", "now", converted(query.to, localTime))),
    h(".options",
      select("order", "Order", query.order, orders),
      select("target", "In", query.target, targets),
      select("context", "Context", query.context, lines),
      select("one", "Consistency", query.one, [[false, "Default"], [true, "ONE"]]),
      h("span.field.implied", "Consistency", h("span", "QUORUM")),
      h("label.switch", { title: "Show matches as they are written" },
        h("input", { type: "checkbox", role: "switch", name: "follow", checked: query.follow }),
        "Follow")));
}

export function queryOf({ elements }) {
  return {
    ...Object.fromEntries([...filters, "prefix", "order", "target"]
      .map((name) => [name, elements[name].value])),
    from: converted(elements.from.value, isoTime),
    to: converted(elements.to.value, isoTime),
    context: Number(elements.context.value),
    literal: !elements.regex.checked,
    case: elements.case.checked,
    word: elements.word.checked,
    one: elements.one.value === "true",
    follow: elements.follow.checked && elements.target.value !== "unreadable",
  };
}
