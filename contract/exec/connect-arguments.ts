/**
 * The arguments of `corpgrid` that connect to the ports of a session (an interactive job). This is not in session.ts, because `corpgrid
 * jobs` must not load zod.
 */
export function connectArguments(job: string, ports: readonly number[]): string {
  return ['exec', job, ...ports.map((port) => `--publish ${port}`)].join(' ');
}
