/**
 * Decides whether the built web UI matches its sources. This file is pure.
 *
 * The build records every input and its SHA-256 in `ui/dist/.inputs`. Contents are compared instead of timestamps, which a clone, a
 * checkout or a copy would change.
 */

/** Path of each input, relative to the repository, and the SHA-256 of its bytes. */
export type Inputs = ReadonlyMap<string, string>;

/** The record as text: one `hash  path` line each, sorted by path. */
export function recordOf(inputs: Inputs): string {
  return [...inputs]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([path, hash]) => `${hash}  ${path}\n`)
    .join('');
}

/** Parses a record. Returns null if any line is malformed. */
export function parseRecord(text: string): Inputs | null {
  const inputs = new Map<string, string>();
  for (const line of text.split('\n')) {
    if (line === '') continue;
    const match = /^([0-9a-f]{64}) {2}(.+)$/.exec(line);
    if (match?.[1] === undefined || match[2] === undefined) return null;
    inputs.set(match[2], match[1]);
  }
  return inputs;
}

/**
 * Why the web UI must be rebuilt, as one sentence, or null if it is up to date.
 *
 * @param recorded the record beside the output; null when there is none
 * @param complete whether the output's index.html is there
 */
export function staleness({ current, recorded, complete }: { current: Inputs; recorded: string | null; complete: boolean }): string | null {
  if (!complete || recorded === null) return 'No complete build exists yet.';
  const before = parseRecord(recorded);
  if (before === null) return 'The record of the last build cannot be read.';
  for (const [path, hash] of current) {
    const old = before.get(path);
    if (old === undefined) return `${path} is new since the last build.`;
    if (old !== hash) return `${path} has changed since the last build.`;
  }
  for (const path of before.keys()) if (!current.has(path)) return `${path} was removed since the last build.`;
  return null;
}
