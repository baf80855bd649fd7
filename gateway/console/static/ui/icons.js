// Line icons on a 24 by 24 grid.

import { h, svg } from "./dom.js";

/** @param {number} x @param {number} y @param {number} r */
const circle = (x, y, r) => `M${x - r} ${y}a${r} ${r} 0 1 0 ${2 * r} 0a${r} ${r} 0 1 0 ${-2 * r} 0`;
const SHEET = "M14 3H7a2 2 0 0 0-2 2v14a2 2 0 0 0 2 2h10a2 2 0 0 0 2-2V8zM14 3v5h5";
const FRAME = "M5 4h14a2 2 0 0 1 2 2v12a2 2 0 0 1-2 2H5a2 2 0 0 1-2-2V6a2 2 0 0 1 2-2z";

const PATHS = {
  alert: `${circle(12, 12, 9)}M12 7.5V13M12 16.4v.1`,
  audio: `M9 18V6l11-2v12${circle(6.5, 18, 2.5)}${circle(17.5, 16, 2.5)}`,
  bucket: "M4 6c0-4 16-4 16 0S4 10 4 6l2 13c1 2.7 11 2.7 12 0l2-13",
  camera: `M3 8h4l2-3h6l2 3h4v11H3z${circle(12, 13, 3.2)}`,
  chart: "M4 4v16h16M9 16v-5M13.5 16V7M18 16v-3",
  clock: `${circle(12, 12, 9)}M12 7v5l3 2`,
  close: "M6 6l12 12M18 6L6 18",
  copy: "M9 9h11v11H9zM5 15H4V4h11v1",
  database: "M4 6c0-4 16-4 16 0S4 10 4 6v12c0 4 16 4 16 0V6M4 12c0 4 16 4 16 0",
  down: "M6 9l6 6 6-6",
  download: "M12 4v11M7 10l5 5 5-5M4 17v3h16v-3",
  edit: "M4 20l1-5L16 4l4 4L9 19zM13.5 6.5l4 4",
  feed: `${circle(6, 18, 1)}M5 11a8 8 0 0 1 8 8M5 5a14 14 0 0 1 14 14`,
  file: SHEET,
  folder: "M3 7a2 2 0 0 1 2-2h4l2 3h8a2 2 0 0 1 2 2v8a2 2 0 0 1-2 2H5a2 2 0 0 1-2-2z",
  gauge: "M5 19a9 9 0 1 1 14 0M12 14l4-5",
  globe: `${circle(12, 12, 9)}M3 12h18M12 3c-5 5-5 13 0 18 5-5 5-13 0-18`,
  grid: "M4 4h6v6H4zM14 4h6v6h-6zM4 14h6v6H4zM14 14h6v6h-6z",
  group: `${circle(9, 8, 3.5)}M2.5 20c0-7 13-7 13 0M16 4.5c4 1 4 6 0 7M18 15c2.5 1 3.5 3 3.5 5`,
  image: `${FRAME}${circle(8.5, 9.5, 1.5)}M6 20l9-9 6 6`,
  key: `${circle(8, 16, 4.5)}M11.5 12.5L20 4M17 7l3 3`,
  left: "M15 6l-6 6 6 6",
  link: "M9 15l6-6M11 6l1-1a5 5 0 0 1 7 7l-1 1M13 18l-1 1a5 5 0 0 1-7-7l1-1",
  logout: "M10 4H5v16h5M10 12h11M17 8l4 4-4 4",
  menu: "M4 6h16M4 12h16M4 18h16",
  more: circle(5, 12, 1) + circle(12, 12, 1) + circle(19, 12, 1),
  move: "M4 12h16M14 6l6 6-6 6",
  pause: "M9 5v14M15 5v14",
  pdf: `${SHEET}M9 18v-6h3a2 2 0 0 1 0 4H9`,
  play: "M7 5l12 7-12 7z",
  plus: "M12 5v14M5 12h14",
  pulse: "M3 12h4l3-7 4 14 3-7h4",
  restore: "M4 4v5h5M4.5 9a8 8 0 1 1 0 6",
  right: "M9 6l6 6-6 6",
  search: `${circle(11, 11, 6.5)}M16 16l4.5 4.5`,
  server: `${FRAME}M3 12h18M7 8h1M7 16h1`,
  shield: "M12 3l8 3v6c0 4-3 7.5-8 9-5-1.5-8-5-8-9V6zM9 12l2 2 4-4",
  text: `${SHEET}M9 13h6M9 17h6`,
  theme: "M20.5 14A8.7 8.7 0 1 1 10 3.5 8 8 0 0 0 20.5 14z",
  trash: "M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13M10 11v5M14 11v5",
  upload: "M12 15V4M7 9l5-5 5 5M4 17v3h16v-3",
  user: `${circle(12, 8, 4)}M5 21c0-8 14-8 14 0`,
  video: `${FRAME}M10 9l5 3-5 3z`,
};

/** @typedef {keyof typeof PATHS} IconName */

/** @param {IconName} name */
export function icon(name) {
  return svg("svg", { class: "icon", viewBox: "0 0 24 24", "aria-hidden": "true" }, svg("path", { d: PATHS[name] }));
}

export function brand() {
  const logo = h("img", { src: "/assets/logo.svg", alt: "", width: 30, height: 30 });
  return h("div", "brand row", logo, h("span", {}, "DBFS"));
}
