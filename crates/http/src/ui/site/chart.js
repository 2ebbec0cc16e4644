// A chart of values over time, drawn by uPlot.

import { useEffect, useRef, useState } from "./vendor/hooks.js";
import { html } from "./parts.js";
import { clock } from "./text.js";

const HEIGHT = 170;
const dark = matchMedia("(prefers-color-scheme: dark)");
const colour = (name) => getComputedStyle(document.documentElement).getPropertyValue(name);

// `series` maps each label to its values at the `times`; `unit` writes a value as text.
export function Chart({ label, times, series, unit }) {
  const [box, plot] = [useRef(), useRef()];
  const [isDark, setIsDark] = useState(dark.matches);
  const data = [times.map((ms) => ms / 1000), ...Object.values(series)];
  useEffect(() => {
    const place = box.current;
    const made = new uPlot(options(Object.keys(series), unit, place.clientWidth), data, place);
    plot.current = made;
    const resizing = new ResizeObserver(() => {
      requestAnimationFrame(() => made.setSize({ width: place.clientWidth, height: HEIGHT }));
    });
    const follow = () => setIsDark(dark.matches); // a canvas does not follow the style sheet
    resizing.observe(place);
    dark.addEventListener("change", follow);
    return () => {
      resizing.disconnect();
      dark.removeEventListener("change", follow);
      made.destroy();
    };
  }, [isDark]);
  useEffect(() => plot.current.setData(data), [times.at(-1), times.length]);
  return html`<figure class="chart" aria-label=${label}><div ref=${box} /></figure>`;
}

function options(labels, unit, width) {
  const axis = () => ({
    stroke: colour("--muted"),
    font: `12px ${getComputedStyle(document.body).fontFamily}`,
    grid: { stroke: colour("--line"), width: 1 },
    ticks: { show: false },
  });
  const line = (label, place) => {
    const stroke = colour(place ? "--second" : "--first");
    // Without a cursor, the legend shows the latest value.
    const value = (plot, at, index, pointed) => {
      const shown = pointed == null ? plot.data[index].findLast((it) => it != null) : at;
      return shown == null ? "none" : unit(shown);
    };
    const isAlone = (values, at) => values[at] != null && values[at - 1] == null && values[at + 1] == null;
    const filter = (plot, index) => [...plot.data[index].keys()].filter((at) => isAlone(plot.data[index], at));
    return { label, stroke, width: 2, value, points: { show: false, fill: stroke, size: 6, filter } };
  };
  const lastMinuteAtLeast = (_, first, last) => [Math.min(first, last - 60), last];
  return {
    width,
    height: HEIGHT,
    cursor: { y: false, drag: { x: false }, sync: { key: "time" } },
    scales: { x: { range: lastMinuteAtLeast }, y: { range: (_, __, most) => [0, 1.15 * most || 1] } },
    axes: [
      { ...axis(), size: 28, space: 90, values: (_, ticks) => ticks.map((it) => clock(it * 1000)) },
      { ...axis(), size: 68, values: (_, ticks) => ticks.map(unit) },
    ],
    series: [{ label: "time", value: (_, at) => (at == null ? "latest" : clock(at * 1000)) }, ...labels.map(line)],
  };
}
