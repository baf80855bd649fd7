// Charts the rates between successive statuses. The history starts when the page opens.

import { h, svg } from "../ui/dom.js";
import { bytes, duration } from "../ui/format.js";

/** @import { Status } from "../api/documents.js" */
/** @typedef {{time: number, stored: number, received: number, sent: number}} Sample Rates in bytes per second. */

const WINDOW_MILLIS = 300_000;

export class Throughput {
  /** @type {Sample[]} */
  #samples = [];
  /** @type {{status: Status, time: number} | undefined} */
  #previous;

  /** @param {Status} status @param {number} time */
  record(status, time) {
    const previous = this.#previous;
    this.#previous = { status, time };
    if (!previous) return;
    /** Counters fall after deletions and restarts. @param {number} now @param {number} before */
    const rate = (now, before) => (Math.max(0, now - before) * 1000) / (time - previous.time);
    const sample = { time, stored: rate(status.logical_bytes, previous.status.logical_bytes), received: 0, sent: 0 };
    for (const gateway of status.gateways) {
      const before = previous.status.gateways.find(({ name }) => name === gateway.name) ?? gateway;
      sample.received += rate(gateway.received_bytes, before.received_bytes);
      sample.sent += rate(gateway.sent_bytes, before.sent_bytes);
    }
    this.#samples = [...this.#samples.filter((older) => time - older.time <= WINDOW_MILLIS), sample];
  }

  charts() {
    return h(
      "div",
      "charts",
      this.#chart("Stored by all clients", "stored", "accent"),
      this.#chart("Received by gateways", "received", "good"),
      this.#chart("Sent by gateways", "sent", "warn"),
    );
  }

  /** @param {string} title @param {keyof Sample} series @param {string} tone */
  #chart(title, series, tone) {
    const samples = this.#samples;
    const latest = samples.at(-1);
    const start = samples[0]?.time ?? 0;
    const span = (latest?.time ?? 0) - start;
    const peak = Math.max(0, ...samples.map((sample) => sample[series]));
    // The least scale keeps the console's own requests from filling the chart.
    const scale = Math.max(peak, 100 * 1024);
    const points = samples
      .map((sample) => `${(100 * (sample.time - start)) / span},${100 - (100 * sample[series]) / scale}`)
      .join(" ");
    const plot = svg(
      "svg",
      { class: `chart ${tone}`, viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" },
      svg("path", { d: "M0 0h100M0 50h100M0 100h100" }),
      span > 0 && svg("polygon", { points: `0,100 ${points} 100,100` }),
      span > 0 && svg("polyline", { points }),
    );
    return h(
      "section",
      "card padded stack tight",
      h("div", "row", h("h2", "grow", title), latest && `${bytes(latest[series])}/s`),
      plot,
      h("small", {}, span ? `Peak of ${bytes(peak)}/s in the last ${duration(span)}` : "Measuring…"),
    );
  }
}
