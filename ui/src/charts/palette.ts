/**
 * The design tokens for canvases. They are read from the style sheet, so that both themes are defined in one place. `verdigris` is the
 * green of success, `wash` its faint variant, and `signal` the colour of failure.
 */
export interface Palette {
  readonly bg: string;
  readonly line: string;
  readonly lineStrong: string;
  readonly ink: string;
  readonly neutral: string;
  readonly verdigris: string;
  readonly wash: string;
  readonly cobalt: string;
  readonly copper: string;
  readonly signal: string;
  readonly amber: string;
  readonly sky: string;
}

/** `read` returns the value of a custom property, as `getComputedStyle(element).getPropertyValue` does. */
export function readPalette(read: (property: string) => string): Palette {
  const token = (name: string): string => read(`--${name}`).trim();
  return {
    bg: token('bg'),
    line: token('line'),
    lineStrong: token('line-strong'),
    ink: token('ink'),
    neutral: token('ink-3'),
    verdigris: token('verdigris'),
    wash: token('verdigris-wash'),
    cobalt: token('cobalt'),
    copper: token('copper'),
    signal: token('signal'),
    amber: token('amber'),
    sky: token('sky'),
  };
}
