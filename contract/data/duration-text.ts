import prettyMs from 'pretty-ms';

/** A duration for people, such as `840ms`, `4.1s`, `1m 30s`, `3h 20m` or `2d 4h`. An unknown or unlimited duration is a dash. */
export function roughDuration(seconds: number): string {
  if (!Number.isFinite(seconds)) return '–';
  const stepMs = seconds < 1 ? 1 : seconds < 10 ? 100 : seconds < 300 ? 1_000 : seconds < 86_400 ? 60_000 : 3_600_000;
  return prettyMs(Math.round((Math.max(0, seconds) * 1_000) / stepMs) * stepMs, { hideYear: true });
}
