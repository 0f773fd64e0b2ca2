// JSON records. Their text is never rebuilt from parsed values, which would round large numbers.
import { h } from "./dom.js";

const tokens = /("(?:[^"\\]|\\.)*")(?=\s*(:)?)|\{\s*\}|\[\s*\]|[{}[\],:]|([^\s{}[\],:]+)/gs;
const [maxIndent, maxMembers] = [32, 16];

/** Returns the value of a JSON text; undefined if the text is invalid. */
function parse(text) {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Returns the button that hides and shows the members of an object or array. */
const foldButton = (members) => h("button.json-fold", {
  type: "button", "aria-label": "Members", "aria-expanded": "true",
  onclick({ target }) {
    members.hidden = !members.hidden;
    target.setAttribute("aria-expanded", !members.hidden);
  },
});

/** Returns an excerpt as a tree with its marks; null unless it is a JSON object or array. */
export function formatted({ parts, before, after }) {
  const text = parts.join("");
  if (before || after || !(parse(text) instanceof Object)) return null;
  let [depth, offset] = [0, 0];
  const ends = parts.map((part) => (offset += part.length));
  const marked = (from, to) => ends.flatMap((end, index) => {
    const part = text.slice(Math.max(from, ends[index - 1] ?? 0), Math.min(to, end));
    return !part ? [] : index % 2 ? h("mark", part) : part;
  });
  const newline = (step) => new Text(`\n${"  ".repeat(Math.min(maxIndent, depth += step))}`);
  const open = [new DocumentFragment()];
  for (const { 0: token, 1: string, 2: colon, 3: literal, index } of text.matchAll(tokens)) {
    const kind = colon ? "name" : string ? "string" : literal ? "literal" : "sign";
    if (/^[}\]]$/.test(token)) (depth > maxIndent ? open.at(-1) : open.pop()).append(newline(-1));
    open.at(-1).append(h(`span.json-${kind}`, marked(index, index + token.length),
      token === ":" && " ", token === "," && newline(0)));
    if (!/^[{[]$/.test(token)) continue;
    if (depth < maxIndent) {
      const members = h("span");
      open.at(-1).append(foldButton(members), members);
      open.push(members);
    }
    open.at(-1).append(newline(1));
  }
  return open[0];
}

const step = (name) => (/^[a-z_]\w*$/i.test(name) ? `.${name}` : `[${JSON.stringify(name)}]`);

/** Splits a list of fields as the node does, at the commas outside brackets. */
export const fieldsOf = (list) => [...new Set(
  list.match(/(?:\[(?:"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[^\]])*\]|[^,])+/gs)
    ?.map((field) => field.replace(/^ +/, "")))];

/** Returns the JSON path of a field. */
export const pathOf = (field) => field.startsWith("$") ? field
  : field.includes("[") ? field.replace(/^(?!\[)/, ".").replace(/^/, "$$")
  : `$${field.split(".").map(step).join("")}`;

/** Returns the filter for the JSON text of a field. Its dots may be part of a member's name. */
export function equality(field, json) {
  const nested = `${pathOf(field)} == ${json}`;
  return /^(?!\$)[^[]*\.[^[]*$/.test(field) ? `(${nested} || $${step(field)} == ${json})` : nested;
}

/** Returns the JSON text of each member of an object that has no white space, by name. */
export function membersOf(text) {
  const members = new Map();
  let [depth, name, start] = [0, null, 0];
  for (const { 0: token, 2: colon, index } of text.matchAll(tokens)) {
    if (depth === 1 && colon) [name, start] = [parse(token), index + token.length + 1];
    if (depth === 1 && /^[,}]$/.test(token)) members.set(name, text.slice(start, index));
    depth += /^[{[]$/.test(token) - /^[}\]]$/.test(token);
  }
  return members;
}

/** Returns the paths of the first scalar members of some texts, to a depth of three. */
export function memberPaths(texts) {
  const paths = (value, path, depth) => !(value instanceof Object) ? (depth ? [path] : [])
    : depth === 3 || Array.isArray(value) ? []
    : Object.keys(value).flatMap((name) => paths(value[name], path + step(name), depth + 1));
  return [...new Set(texts.flatMap((text) => paths(parse(text), "$", 0)))].slice(0, maxMembers);
}

/** Returns the filter for a counted value, which has lost its type; false if it is no scalar. */
export function conditionOf(path, text) {
  const [value, asString] = [parse(text), `${path} == ${JSON.stringify(text)}`];
  if (value === undefined || typeof value === "string" || text !== text.trim()) return asString;
  return !(value instanceof Object) && `(${path} == ${text} || ${asString})`;
}
