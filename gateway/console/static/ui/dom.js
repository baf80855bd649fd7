// Builds elements. Strings always become text nodes, so names and metadata can never become markup.

/** @typedef {Node | string | false | null | undefined} Child */
/** @typedef {Record<string, string | number | boolean | undefined | ((event: Event) => unknown)>} Attributes */

/** Characters that reorder text, and so can disguise the extension of a file. */
const DIRECTION_OVERRIDES = /[\u202a-\u202e\u2066-\u2069]/g;

/**
 * Creates an HTML element. A function among the attributes, such as `onclick`, becomes a listener.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes | string} attributes A string is the class.
 * @param {Child[]} children
 */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  assign(element, typeof attributes === "string" ? { class: attributes } : attributes);
  fill(element, ...children);
  return element;
}

/** @param {string} tag @param {Attributes} attributes @param {Child[]} children */
export function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  assign(element, attributes);
  fill(element, ...children);
  return element;
}

/** @param {Element} element @param {Child[]} children */
export function fill(element, ...children) {
  element.replaceChildren();
  for (const child of children) {
    if (child) element.append(typeof child === "string" ? child.replace(DIRECTION_OVERRIDES, "\ufffd") : child);
  }
}

/** @param {Element} element @param {Attributes} attributes */
function assign(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name.slice(2), value);
    else if (value !== false && value !== undefined) element.setAttribute(name, value === true ? "" : String(value));
  }
}

/**
 * Gives `node` the content of `wanted`. Unchanged nodes stay, and with them the selection and the reading position.
 * @param {ChildNode} node @param {Node} wanted Must have no listeners.
 */
export function patch(node, wanted) {
  const [before, after] = [[...node.childNodes], [...wanted.childNodes]];
  after.forEach((child, index) => {
    const old = before[index];
    if (!old) node.appendChild(child);
    else if (old.cloneNode().isEqualNode(child.cloneNode())) patch(old, child);
    else old.replaceWith(child);
  });
  before.slice(after.length).forEach((old) => old.remove());
}

let lastId = 0;

export const uniqueId = () => `id-${++lastId}`;
