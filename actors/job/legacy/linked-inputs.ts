import type { Capabilities } from '#contract/agent/agent-link.ts';
import { inputSizesOf } from '#contract/data/job-sizes.ts';
import { bundlesOf } from '#contract/jobs/job-sources.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { systemsOf } from '#contract/jobs/job-systems.ts';
import { MIB, type ObjectRef } from '#contract/primitives.ts';
import type { Objects } from '#runtime/objects/objects.ts';

/**
 * An agent without the feature `regular-inputs` gives a command symbolic links in place of the files of `readOnly` bundles: on Linux beyond
 * a count, and on macOS always. On every system it loses changes to a large file of the shard's own. These functions recognise such work.
 */

const MAX_MOUNTED_FILES = 256;
const MAX_WRITABLE_BYTES = 256 * MIB;

export const LINKED_INPUTS = 'it ran before an upgrade, when agents gave such inputs to a command as symbolic links or read-only files';

/** The number of files in a bundle. It reads the listing only until the number exceeds what an agent of version 0.1.0 mounts. */
export async function countFiles(objects: Pick<Objects, 'open'>, { sha256 }: ObjectRef): Promise<number> {
  let text = '';
  let count = 0;
  for await (const chunk of (await objects.open(sha256))?.stream ?? []) {
    text += Buffer.from(chunk as Uint8Array).toString('latin1');
    const [, listing = '', contents] = text.split('\n', 3);
    // A listing is canonical JSON, in which a path cannot contain this text.
    count = listing.split('{"type":"file"').length - 1;
    if (contents !== undefined || count > MAX_MOUNTED_FILES) break;
    if (text.length > 2 * MIB) return Infinity;
  }
  return count;
}

/** @param counts the number of files in each `readOnly` bundle */
export function affectedSystems(counts: readonly number[], ownBytes: number): Capabilities['os'][] {
  if (ownBytes > MAX_WRITABLE_BYTES) return ['linux', 'darwin', 'win32'];
  const files = counts.reduce((sum, count) => sum + count, 0);
  return files > MAX_MOUNTED_FILES ? ['linux', 'darwin'] : files > 0 ? ['darwin'] : [];
}

/** Whether a coordinator of version 0.1.0 may have let an agent that links its inputs compute results of this job. */
export async function mayHaveLinkedInputs(objects: Pick<Objects, 'open'>, spec: JobSpec): Promise<boolean> {
  if (spec.kind !== 'process' || spec.regularInputs === true) return false;
  const { shards } = spec;
  const hasOwnFiles = ('table' in shards && shards.table.placeFiles === true) || ('inputs' in shards && shards.extract === true);
  const counts = await Promise.all(bundlesOf(spec).flatMap(({ object, readOnly }) => (readOnly ? [countFiles(objects, object)] : [])));
  return affectedSystems(counts, hasOwnFiles ? inputSizesOf(spec).own : 0).some((os) => systemsOf(spec)?.includes(os));
}
