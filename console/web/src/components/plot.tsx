import type { VNode } from "preact";
import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import { useLatest } from "../api/resource";
import { clock } from "../format";
import { useTheme } from "../theme";

/** The number of --series-N colors in the style sheet. */
export const seriesColors = 9;

interface Props {
  /** The times in seconds, followed by the values of each series. */
  data: uPlot.AlignedData;
  format: (value: number) => string;
  /** The steps between the ticks of the y axis, if the unit is not decimal. */
  increments?: number[];
  height: number;
  label: string;
  /** Reports the index of the point under the pointer, or undefined when the pointer leaves. */
  onHover: (index: number | undefined) => void;
}

/** Plot draws time series. It is recreated only when its shape or the theme changes, and otherwise gets new data. */
export function Plot({ data, format, increments, height, label, onHover }: Props): VNode {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const latest = useLatest({ data, format, increments, onHover });
  const theme = useTheme();
  const lines = data.length - 1;

  useEffect(() => {
    const element = box.current;
    if (!element) return undefined;
    const style = getComputedStyle(element);
    const color = (name: string): string => style.getPropertyValue(name);
    const axis = { stroke: color("--muted"), font: `11px ${style.fontFamily}`, ticks: { show: false } };
    const series = Array.from({ length: lines }, (_, i): uPlot.Series => {
      const stroke = color(`--series-${i % seriesColors}`);
      return { stroke, width: 1.5, fill: lines === 1 ? `${stroke}1a` : undefined, points: { show: false } };
    });
    const created = new uPlot(
      {
        width: element.clientWidth,
        height,
        padding: [8, 24, 0, 0],
        legend: { show: false },
        cursor: { y: false, drag: { x: false, y: false }, sync: { key: "page" } },
        scales: { y: { range: (_plot, _min, max) => [0, max > 0 ? max * 1.15 : 1] } },
        series: [{}, ...series],
        axes: [
          {
            ...axis,
            size: 24,
            // Labels without seconds need less space, and a narrow chart would otherwise have only one.
            space: (_plot, _axis, from, to, width) => (width < 320 && to - from > 180 ? 44 : 72),
            grid: { show: false },
            values: (_plot, ticks, _axis, _space, step) =>
              ticks.map((t) => clock(t * 1000).slice(0, step < 60 ? 8 : 5)),
          },
          {
            ...axis,
            size: (_plot, labels: string[] | null) => 24 + 6.5 * Math.max(4, ...(labels ?? []).map((l) => l.length)),
            space: 26,
            incrs: latest.current.increments,
            grid: { stroke: color("--border"), width: 1 },
            values: (_plot, ticks) => ticks.map((t) => latest.current.format(t)),
          },
        ],
        hooks: { setCursor: [(p) => latest.current.onHover(p.cursor.idx ?? undefined)] },
      },
      latest.current.data,
      element,
    );
    plot.current = created;
    const resizes = new ResizeObserver(() => created.setSize({ width: element.clientWidth, height }));
    resizes.observe(element);
    return () => {
      resizes.disconnect();
      created.destroy();
    };
  }, [lines, height, theme, latest]);

  useEffect(() => plot.current?.setData(data), [data]);

  return <div ref={box} class="plot" style={{ height: `${height}px` }} role="img" aria-label={label} />;
}
