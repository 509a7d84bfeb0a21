/** The upper or lower limit of a value. */
export type Target = { readonly atMost: number } | { readonly atLeast: number };

/** A benchmark's results. Programs read their names, which include the unit. */
export interface Findings {
  readonly figures: Readonly<Record<string, number>>;
  /** Figures divided by a baseline from the same run. Unlike the figures, they are comparable across machines. */
  readonly ratios: Readonly<Record<string, number>>;
  /** By the name of a figure or ratio. */
  readonly targets: Readonly<Record<string, Target>>;
  /** Baselines that could not be run here, with the reason. Each counts as missed. */
  readonly absent: Readonly<Record<string, string>>;
}

export interface Checkout {
  readonly folder: string;
  /** Abbreviated to nine digits. */
  readonly commit: string;
}

export interface BenchmarkOptions {
  /** Finish within 50 s, with less precision. */
  readonly quick: boolean;
  /** The file of `--trace`. */
  readonly trace?: string | undefined;
  /** The value of `--machines`, on which a trace is replayed. */
  readonly machines?: string | undefined;
  /** The checkout of `--against`, for a benchmark that `runsOtherCheckout`. */
  readonly other?: Checkout | undefined;
  /** Prints a progress message. */
  readonly note: (text: string) => void;
  /** Selects this run's items of a list of work: all of them, unless `--part` was given. */
  readonly share: <T>(work: readonly T[]) => readonly T[];
}

export interface Benchmark {
  readonly about: string;
  /** The benchmark supports `--part`, for machines that are free for only a few minutes. It passes its work through `share`. */
  readonly inParts?: true;
  readonly readsTrace?: true;
  readonly takesMachines?: true;
  /** With `--against`, it runs the other checkout's programs as one more baseline. That checkout need not have the benchmark. */
  readonly runsOtherCheckout?: true;
  run(options: BenchmarkOptions): Promise<Findings>;
}

/** Parses `--part`: `2/4` selects the second quarter of any work. Null if the text names no valid part. */
export function partOf(text: string): BenchmarkOptions['share'] | null {
  const [, number = 0, parts = 0] = /^(\d{1,4})\/(\d{1,4})$/.exec(text)?.map(Number) ?? [];
  if (number < 1 || number > parts) return null;
  const end = (length: number, part: number): number => Math.round((length * part) / parts);
  return (work) => work.slice(end(work.length, number - 1), end(work.length, number));
}

export function reaches(value: number, target: Target): boolean {
  return 'atMost' in target ? value <= target.atMost : value >= target.atLeast;
}

export function describeTarget(target: Target | undefined): string {
  if (target === undefined) return '';
  return 'atMost' in target ? `at most ${target.atMost}` : `at least ${target.atLeast}`;
}

/** Names of the targets that were not reached, and of what could not be measured. */
export function missedOf({ figures, ratios, targets, absent }: Findings): string[] {
  const values = { ...figures, ...ratios };
  const late = Object.entries(targets).filter(([name, target]) => {
    const value = values[name];
    return value === undefined || !reaches(value, target);
  });
  return [...late.map(([name]) => name), ...Object.keys(absent).map((name) => `baseline ${name}`)];
}

/** The median, which a single disturbed round does not affect. */
export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  const upper = sorted[Math.floor(sorted.length / 2)];
  const lower = sorted[Math.floor((sorted.length - 1) / 2)];
  if (upper === undefined || lower === undefined) throw new Error('an empty list has no median');
  return (upper + lower) / 2;
}

export function rounded(value: number): number {
  return Number(value.toPrecision(4));
}

/** The results of one part of a benchmark. */
export type Part = Partial<Findings>;

/** Joins parts, rounds their numbers, and puts `prefix` before the names of figures, ratios and targets. */
export function merged(parts: readonly Part[], prefix = ''): Findings {
  const entries = <T>(of: (part: Part) => Readonly<Record<string, T>> | undefined): [string, T][] =>
    parts.flatMap((part) => Object.entries(of(part) ?? {})).map(([name, value]) => [prefix + name, value]);
  const numbers = (kind: 'figures' | 'ratios'): Record<string, number> =>
    Object.fromEntries(entries((part) => part[kind]).map(([name, value]) => [name, rounded(value)]));
  return {
    figures: numbers('figures'),
    ratios: numbers('ratios'),
    targets: Object.fromEntries(entries(({ targets }) => targets)),
    absent: Object.fromEntries(parts.flatMap(({ absent = {} }) => Object.entries(absent))),
  };
}
