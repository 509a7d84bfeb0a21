import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { maxSavedBytes } from '#contract/data/job-sizes.ts';
import { maxErrorOf, quorumOf } from '#contract/jobs/spec/trust.ts';
import type { Objects } from '#runtime/objects/objects.ts';
import type { Log } from '#runtime/observe/log.ts';
import type { CheckpointRow } from '#store/objects.ts';
import type { JobRow } from '#store/rows.ts';
import type { Lease } from '#store/claims.ts';
import type { Store } from '#store/store.ts';

import { lastSaveOf, workspaceOf, type WorkspaceStores } from '../sessions/saved-workspace.ts';
import { addressedBody } from './attempt-spec.ts';

export interface CheckpointSource {
  readonly store: WorkspaceStores['store'] & Pick<Store, 'attemptsOf'>;
  /** Wall clock, ms. */
  readonly at: number;
  readonly objects: Objects;
  readonly log: Log;
  readonly job: JobRow;
  readonly trusted: (device: string) => boolean;
}

/**
 * A vote must be its own device's work, or one computation would count twice. A device therefore resumes from another device's checkpoint
 * only if that device could decide the shard alone: the job has a quorum of 1, or it uses reputation and that device is trusted.
 */
function mayContinue(checkpoint: CheckpointRow, device: string, { job, trusted }: CheckpointSource): boolean {
  if (checkpoint.device === device) return true;
  return maxErrorOf(job.spec) === null ? quorumOf(job.spec) === 1 : trusted(checkpoint.device);
}

/** Adds the checkpoint rule to a command, with the latest checkpoint that its device may resume from. */
export async function withCheckpoint(source: CheckpointSource, lease: Lease, command: AttemptSpec): Promise<AttemptSpec> {
  const { store, objects, job, log } = source;
  const rule = job.spec.checkpoint;
  if (rule === undefined) return command;
  const { process } = command;
  if (process?.session !== undefined) {
    const saved = (await workspaceOf(source, job, source.at))?.objects ?? [];
    const wasLost = (await store.attemptsOf(job.id, { from: 0, to: 1 })).some(({ state }) => state === 'suspect' || state === 'expired');
    const { save, outputs } = await lastSaveOf(store, job.id);
    const workspace = {
      start: await Promise.all(saved.map((object) => addressedBody(object, objects))),
      isRestart: wasLost || (save ?? outputs) !== undefined,
      keepsHome: job.spec.continue === true,
      maxBytes: maxSavedBytes(job.spec),
    };
    return { ...command, checkpoint: rule, process: { ...process, session: { ...process.session, workspace } } };
  }
  const rows = (await store.checkpointsOf(job.id, lease.index)).filter((row) => mayContinue(row, lease.device, source));
  for (const { object, steps, device } of rows.toSorted((a, b) => b.steps - a.steps)) {
    if ((await objects.head(object.sha256)) === null) continue;
    log.info({ job: job.id, shard: lease.index, device: lease.device, of: device, steps }, 'a shard resumes from a checkpoint');
    return { ...command, checkpoint: { ...rule, from: await addressedBody(object, objects) } };
  }
  return { ...command, checkpoint: rule };
}
