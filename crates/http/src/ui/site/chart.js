// A chart of values over time, drawn by uPlot.

import { useEffect, useRef, useState } from "./vendor/hooks.js";
import { html } from "./parts.js";
import { clock } from "./text.js";

const HEIGHT = 170;
const dark = matchMedia("(prefers-color-scheme: dark)");
const colour = (name) => getComputedStyle(document.documentElement).getPropertyValue(name);

// `series` maps each label to its values at the `times`; `unit` writes a value as text.
// `bars` suits values that most times lack. Later series then cover earlier ones.
export function Chart({ label, times, series, unit, bars }) {
  const [box, plot] = [useRef(), useRef()];
  const [isDark, setIsDark] = useState(dark.matches);
  const data = [times.map((ms) => ms / 1000), ...Object.values(series)];
  useEffect(() => {
    const place = box.current;
    const made = new uPlot(options(Object.keys(series), unit, bars, place.clientWidth), data, place);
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

function options(labels, unit, bars, width) {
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
    const shape = bars
      ? { fill: stroke, width: 0, paths: uPlot.paths.bars({ size: [0.8, 12, 3] }), points: { show: false } }
      : { width: 2, points: { show: (plot) => plot.data[0].length === 1, fill: stroke, size: 6 } };
    return { label, stroke, value, ...shape };
  };
  const lastMinuteAtLeast = (_, first, last) => {
    const start = Math.min(first, last - 60);
    const margin = bars ? (last - start) / 40 : 0; // or the outer bars would be cut in half
    return [start - margin, last + margin];
  };
  // Round times can be so far apart that a narrow chart has only one.
  const endsAndMiddle = (_, __, start, end) => [start, (start + end) / 2, end];
  return {
    width,
    height: HEIGHT,
    padding: [10, 32, 0, 0],
    cursor: { y: false, drag: { x: false }, sync: { key: "time" } },
    scales: { x: { range: lastMinuteAtLeast }, y: { range: (_, __, most) => [0, 1.15 * most || 1] } },
    axes: [
      { ...axis(), size: 32, gap: 10, splits: endsAndMiddle, values: (_, ticks) => ticks.map((it) => clock(it * 1000)) },
      { ...axis(), size: 72, values: (_, ticks) => ticks.map(unit) },
    ],
    series: [{ label: "time", value: (_, at) => (at == null ? "latest" : clock(at * 1000)) }, ...labels.map(line)],
  };
}
