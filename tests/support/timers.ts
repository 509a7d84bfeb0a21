/**
 * The long timers that tests wait for, and their values under `--nightly`. Every other run waits for the real ones. The leases of a few
 * seconds are not here, because shorter ones would expire on a busy machine.
 */
export const TIMERS = {
  returnOfSession: ['contract/exec/session.ts', 'RETURN_MS', 20_000],
} as const;

/** The variables that shorten these timers in a coordinator or an agent. It then starts from its sources, which takes longer. */
export function shortened(...timers: (keyof typeof TIMERS)[]): Record<string, string> {
  const preload = new URL(`shorten-timers.ts?${timers.join()}`, import.meta.url);
  return process.env['TEST_SHORT_TIMERS'] === '1' ? { NODE_OPTIONS: `--import=${preload.href}` } : {};
}
