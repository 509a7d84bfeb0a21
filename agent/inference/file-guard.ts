import { DamagedFileError } from '#agent/bundle/file-snapshot.ts';

import type { EngineEvents } from './engine.ts';
import type { FromHost } from './host-protocol.ts';
import { type CheckedFile, currentIdentity } from './model-file.ts';

const RESULTS: ReadonlySet<FromHost['type']> = new Set(['tokens', 'values', 'ending', 'ended', 'defect'] as const);

/** Drops the ctime from a file's identity, because virus scanners, hard links and permissions change it without changing the content. */
const withoutCtime = (identity: string): string => identity.slice(0, identity.lastIndexOf(':'));

/**
 * An engine maps its files into memory, so a change of one changes its results. The returned events pass on no result after such a change,
 * and end the engine without blaming a request. Callers that deliver results outside these events check `mayDeliver` first.
 */
export function guardFiles(
  events: EngineEvents,
  files: readonly Pick<CheckedFile, 'path' | 'identity'>[],
): EngineEvents & { mayDeliver(): boolean } {
  function mayDeliver(): boolean {
    const changed = files.find(({ path, identity }) => withoutCtime(currentIdentity(path)) !== withoutCtime(identity));
    if (changed !== undefined) events.onFault(new DamagedFileError(changed.path).message);
    return changed === undefined;
  }
  return {
    ...events,
    mayDeliver,
    onMessage(message) {
      if (!RESULTS.has(message.type) || mayDeliver()) events.onMessage(message);
    },
    onExit: (reason, crashed) => events.onExit(reason, mayDeliver() && crashed),
  };
}
