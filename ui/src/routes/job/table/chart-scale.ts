/** An axis of the chart of results. Positions run from 0 to 1. */
export interface Scale {
  readonly isLogarithmic: boolean;
  readonly ticks: readonly { readonly position: number; readonly text: string }[];
  readonly positionOf: (cell: string) => number;
}

const MAX_TICKS = 6;

function textOf(value: number): string {
  const rounded = Number(value.toPrecision(12));
  return rounded !== 0 && (Math.abs(rounded) >= 1e6 || Math.abs(rounded) < 1e-4) ? rounded.toExponential() : String(rounded);
}

/** The axis is logarithmic if half of its distinct values would otherwise crowd into its first tenth, as learning rates do. */
export function numberScale(cells: readonly string[], numberOf: (cell: string) => number): Scale {
  const values = [...new Set(cells.map(numberOf))].sort((a, b) => a - b);
  const least = values[0] ?? 0;
  const most = values.at(-1) ?? 0;
  const isLogarithmic = least > 0 && most >= 100 * least && values.length > 2 && (values[values.length >> 1] ?? 0) <= most / 10;
  const project = isLogarithmic ? Math.log10 : (value: number): number => value;
  const span = project(most) - project(least) || Math.abs(most) || 1;
  const rough = span / (MAX_TICKS - 1);
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = isLogarithmic ? Math.ceil(rough) : power * ([1, 2, 5].find((digit) => digit * power >= rough) ?? 10);
  const first = Math.floor(project(least) / step);
  const steps = Math.min(2 * MAX_TICKS, Math.max(1, Math.ceil(project(most) / step) - first));
  const unit = cells.every((cell) => cell.endsWith('%')) ? '%' : '';
  const valueAt = (n: number): number => (isLogarithmic ? 10 ** ((first + n) * step) : (first + n) * step);
  return {
    isLogarithmic,
    ticks: Array.from({ length: steps + 1 }, (_, n) => ({ position: n / steps, text: textOf(valueAt(n)) + unit })),
    positionOf: (cell) => (project(numberOf(cell)) / step - first) / steps,
  };
}

/** For a parameter with names as its values, in the order in which they first occur. */
export function nameScale(cells: readonly string[]): Scale {
  const names = [...new Set(cells)];
  const positions = new Map(names.map((name, n) => [name, (n + 0.5) / names.length]));
  const every = Math.ceil(names.length / MAX_TICKS);
  return {
    isLogarithmic: false,
    ticks: Array.from(positions, ([text, position]) => ({ position, text })).filter((_, n) => n % every === 0),
    positionOf: (cell) => positions.get(cell) ?? 0,
  };
}
