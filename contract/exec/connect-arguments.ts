/** The arguments of `corpgrid` that connect to a session. It is apart from session.ts, because `corpgrid jobs` must not load zod. */
export function connectArguments(job: string, ports: readonly number[]): string {
  return ['exec', job, ...ports.map((port) => `--publish ${port}`)].join(' ');
}
