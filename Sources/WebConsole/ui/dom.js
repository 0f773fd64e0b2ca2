// Construction of elements. Strings always become text nodes with their control characters made
// visible, so no data is parsed as markup or reorders the text around it.
import { sentence, visible } from "./format.js";

const isPresent = (value) => (value ?? false) !== false;
const flatten = (children) => children.flat(Infinity).filter(isPresent)
  .map((child) => (child instanceof Node ? child : new Text(visible(String(child)))));

function build(create, selector, rest) {
  const [tag, ...classes] = selector.split(".");
  const element = create(tag || "div");
  element.classList.add(...classes.filter(Boolean));
  const attributes = rest[0]?.constructor === Object ? rest.shift() : {};
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (isPresent(value)) element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...flatten(rest));
  return element;
}

/** Creates an element: `h("a.key", {href}, text)`. Null and false children are left out. */
export const h = (selector, ...rest) => build((tag) => document.createElement(tag), selector, rest);

export const svg = (selector, ...rest) =>
  build((tag) => document.createElementNS("http://www.w3.org/2000/svg", tag), selector, rest);

export const fill = (element, ...children) => element.replaceChildren(...flatten(children));

/**
 * Changes the contents of an element to equal the given children. Nodes are reused, so the focus,
 * the selection and scroll positions survive a refresh. Event listeners are not copied.
 */
export function patch(element, ...children) {
  const wanted = flatten(children);
  wanted.forEach((next, index) => {
    const old = element.childNodes[index];
    if (!old) return element.append(next);
    if (old.isEqualNode(next)) return;
    if (old.nodeName !== next.nodeName || old instanceof Text) return old.replaceWith(next);
    for (const name of old.getAttributeNames()) {
      if (!next.hasAttribute(name)) old.removeAttribute(name);
    }
    for (const { name, value } of next.attributes) old.setAttribute(name, value);
    patch(old, [...next.childNodes]);
  });
  while (element.childNodes.length > wanted.length) element.lastChild.remove();
}

/** A short state. The tone is good, warning, bad or neutral. */
export const badge = (tone, text) => h(`span.badge.${tone}`, text);

export const notice = (tone, title, ...text) =>
  h(`p.notice.${tone}`, h("strong", title), " ", text);

/** The notice for a failed request, with a button that calls `retry` if that may help. */
export function errorNotice(error, retry) {
  if (error.status === 403) return notice("warning", "Not permitted.", sentence(error.message));
  const again = retry && h("button", { type: "button", onclick: retry }, "Try again");
  return notice("bad", "The request failed.", sentence(error.message), again);
}

export const emptyState = (title, ...text) => h(".empty", h("h2", title), h("p", text));

export function setTitle(text) {
  document.title = text ? `${visible(text)} · Grepvine` : "Grepvine";
}
