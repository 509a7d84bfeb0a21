import type { CheckpointEvent } from '#actors/job/job-events.protocol.ts';
import { claimObjects } from '#actors/services/ownership/claim-objects.ts';
import { presignUpload, uploaderOf } from '#actors/services/ownership/device-uploads.ts';
import type { Services } from '#actors/services.ts';
import { maxSavedBytes } from '#contract/data/job-sizes.ts';
import { MAX_CHANGE_LIST_BYTES } from '#contract/exec/workspace.ts';
import { jobScopeOf } from '#contract/pools/job-scope.ts';
import { MIB, type ObjectRef } from '#contract/primitives.ts';
import { totalSize } from '#runtime/chunks/object-batch.ts';
import type { JobRow } from '#store/rows.ts';

/** Few enough that their upload URLs do not expire before their turn. */
const UPLOADS_PER_REPLY = 16;
/** An attempt may begin this many saves at once, and then one in each interval. */
const RATE = { burst: 8, intervalMs: 1_000 };
/** Finding out whether an object is still needed reads all jobs, so smaller replaced parts wait for the regular sweep. */
const MIN_DELETED_BYTES = 4 * MIB;

export type WorkspaceServices = Services<'saveCheckpoint' | 'grantObjects' | 'ownedObjects' | 'sweepObjects'>;

/**
 * Returns the function that answers one attempt's offers of its workspace: with uploads for the missing objects, or by saving it. It
 * resolves to the reason for a refusal, or null. The tenant does not come to own the objects, or a colleague could name those of a home folder
 * as a job's input.
 */
export function createWorkspaceSaves(
  services: WorkspaceServices,
  job: JobRow,
  epoch: number,
): (event: CheckpointEvent, at: number) => Promise<string | null> {
  const { store, objects } = services;
  const scope = jobScopeOf(job);
  // There are two folders, and half of a part may be replaced contents.
  const maxBytes = 2 * (2 * maxSavedBytes(job.spec) + MAX_CHANGE_LIST_BYTES);
  let offered: readonly ObjectRef[] = [];
  let kept: readonly ObjectRef[] = [];
  let rateAt = 0;

  async function deleteReplaced(candidates: readonly ObjectRef[], at: number): Promise<void> {
    const needed = new Set([...offered, ...kept].map(({ sha256 }) => sha256));
    const replaced = candidates.filter(({ sha256 }) => !needed.has(sha256));
    if (totalSize(replaced) < MIN_DELETED_BYTES) return;
    const hashes = replaced.map(({ sha256 }) => sha256);
    // The tenant may have uploaded the same bytes for a job that it has not submitted yet.
    const owned = await store.ownedObjects(job.tenant, hashes);
    await store.sweepObjects({ before: at, among: hashes.filter((sha256) => !owned.has(sha256)) }, async (gone) => {
      for (const { sha256 } of gone) await objects.delete(sha256);
    });
  }

  return async ({ index, device, from, message: { event, fence, checkpoint, parts = [], steps } }, at) => {
    if (event !== 'offered') return null;
    const named = [checkpoint, ...parts];
    if (totalSize(named) > maxBytes) return `it has ${totalSize(named)} bytes; the job allows ${maxBytes}`;
    const abandoned = offered;
    if (JSON.stringify(named) !== JSON.stringify(offered)) {
      // The agent repeats an offer that gets no reply.
      if (rateAt > at + RATE.burst * RATE.intervalMs) return null;
      rateAt = Math.max(rateAt, at) + RATE.intervalMs;
      offered = named;
    }
    const stored = await claimObjects(services, { tenant: uploaderOf(scope) }, named, at);
    const lacking = named.filter(({ sha256, size }) => stored.get(sha256)?.size !== size).slice(0, UPLOADS_PER_REPLY);
    const before = kept;
    if (lacking.length === 0) {
      await store.saveCheckpoint({ job: job.id, index, device, fence, object: checkpoint, parts, steps, at }, epoch);
      kept = named;
    }
    const missing = await Promise.all(
      lacking.map(async (ref) => ({ sha256: ref.sha256, put: await presignUpload(services, scope, ref, at) })),
    );
    from.uploadCheckpoint({ fence, sha256: checkpoint.sha256, missing });
    await deleteReplaced([...abandoned, ...before], at);
    return null;
  };
}
