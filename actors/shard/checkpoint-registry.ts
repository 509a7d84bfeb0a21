import type { CheckpointEvent } from '#actors/job/job-events.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { CheckpointMessage } from '#contract/agent/agent-link.ts';
import { maxCheckpointBytes } from '#contract/jobs/spec/limits.ts';
import { type Fence, fenceText, type ObjectRef, SINGLE_UPLOAD_LIMIT } from '#contract/primitives.ts';
import { oneAtATime } from '#runtime/one-at-a-time.ts';
import type { JobRow } from '#store/rows.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';

import { createWorkspaceSaves, type WorkspaceServices } from './workspace-saves.ts';

/** The lifetime of a checkpoint's upload URL. */
const UPLOAD_TTL_SECONDS = 900;
/** Checkpoints allowed beyond the job's interval, for the last one before a drain and for clock differences. */
const EXTRA_CHECKPOINTS = 3;
/** Each suspension permits one more checkpoint, but no more often than this. */
const SUSPENSIONS_APART_MS = 5_000;
/** The maximum number of queued messages per attempt. A correct agent has one offer or one upload in flight. */
const MAX_WAITING_MESSAGES = 4;
/** An attempt is ended after this many refused checkpoints, which counts as a failure of its device. */
export const MAX_REFUSALS = 8;

export type CheckpointServices = Services<'saveCheckpoint' | 'dropCheckpoint' | 'recordObjects' | 'recordOwnObject' | 'dropOwnObject'> &
  WorkspaceServices;

export interface CheckpointScope {
  readonly services: CheckpointServices;
  readonly job: JobRow;
  readonly fence: Fence;
  readonly epoch: number;
  /** Wall clock, ms, when the attempt began or was taken over. */
  readonly at: number;
}

/**
 * The checkpoint messages of one attempt, processed in order:
 *
 *   offered ──▶ upload URL granted ──▶ uploaded ──▶ kept, replacing the previous checkpoint
 *
 * An agent is untrusted, and must not be able to fill the object store. An attempt therefore has one open offer, as many offers as the job's
 * interval allows, and at most two stored checkpoints. A replaced or unfinished checkpoint is deleted at once, unless another row refers
 * to the same bytes. Each checkpoint is uploaded even if the store has its bytes, because the device gets it back when it resumes.
 */
export interface CheckpointRegistry {
  /** Sets the checkpoint from which the attempt was told to resume, or null for none. */
  given(sha256: string | null): void;
  suspended(at: number): void;
  /** Processes a checkpoint message. Resolves to the reason for its refusal, or null. */
  take(event: CheckpointEvent, at: number): Promise<string | null>;
  /** Resolves when all earlier messages are stored. */
  idle(): Promise<void>;
  readonly refusals: number;
}

interface OfferedCheckpoint extends ObjectRef {
  /** No other row refers to the object. */
  readonly own: boolean;
  readonly steps: number;
}

export function createCheckpointRegistry({ services, job, fence, epoch, at: startedAt }: CheckpointScope): CheckpointRegistry {
  const { store, objects, log } = services;
  const { limits, checkpoint: rule } = job.spec;
  const max = Math.min(maxCheckpointBytes(limits), SINGLE_UPLOAD_LIMIT);
  const stagingArea = JSON.stringify(['attempt', job.id, fenceText(fence)]);
  /** The hash of the checkpoint from which the attempt resumed; null for none, and undefined if the attempt is older than this registry. */
  let from: string | null | undefined;
  let pendingOffer: OfferedCheckpoint | null = null;
  let kept: OfferedCheckpoint | null = null;
  let grantedUploads = 0;
  let suspendedAt = -Infinity;
  let waiting = 0;
  let refusals = 0;
  const serially = oneAtATime();
  const saveWorkspace = policyOf(job.spec).savesWork ? createWorkspaceSaves(services, job, epoch) : undefined;

  /** Moves the attempt's upload into the store. False if there is none of this size. */
  async function promote({ sha256, size }: OfferedCheckpoint): Promise<boolean> {
    const staged = await objects.headStaged(stagingArea, sha256);
    if (staged !== null) await objects.promoteStaged(stagingArea, [sha256]);
    return staged?.size === size;
  }

  async function drop(placed: OfferedCheckpoint | null): Promise<void> {
    if (placed?.own === true) await store.dropOwnObject(placed.sha256, () => objects.delete(placed.sha256));
  }

  async function handleOffer({ from: device }: CheckpointEvent, { checkpoint, steps }: CheckpointMessage, at: number) {
    if (checkpoint.size > max) return `it has ${checkpoint.size} bytes; the job allows ${max}`;
    if (steps <= (kept?.steps ?? 0)) return `it is older than the one of step ${kept?.steps}`;
    // A new session repeats the last offer.
    const isKnown = pendingOffer?.sha256 === checkpoint.sha256 && pendingOffer.size === checkpoint.size;
    if (!isKnown) {
      const allowed = EXTRA_CHECKPOINTS + (at - startedAt) / ((rule?.everySeconds ?? 1) * 1_000);
      if (grantedUploads >= allowed) return `${grantedUploads} came before it; the job asks for one every ${rule?.everySeconds} s`;
      grantedUploads += 1;
      const before = pendingOffer;
      const own = await store.recordOwnObject(checkpoint);
      if (!own) await store.recordObjects([checkpoint], at);
      pendingOffer = { ...checkpoint, own, steps };
      // Only a stored object can be deleted.
      if (before !== null) await promote(before);
      await drop(before);
    }
    const isUploaded = (await objects.headStaged(stagingArea, checkpoint.sha256)) !== null;
    const put = isUploaded ? {} : { put: await objects.presignPut(checkpoint, UPLOAD_TTL_SECONDS, stagingArea) };
    device.uploadCheckpoint({ fence, sha256: checkpoint.sha256, ...put });
    return null;
  }

  async function handleUpload({ index, device }: CheckpointEvent, { checkpoint }: CheckpointMessage, at: number) {
    const placed = pendingOffer;
    if (placed === null || placed.sha256 !== checkpoint.sha256) return 'it was never offered';
    if (!(await promote(placed))) return 'it was never uploaded';
    pendingOffer = null;
    const { sha256, size, steps } = placed;
    if (!(await store.saveCheckpoint({ job: job.id, index, device, fence, object: { sha256, size }, steps, at }, epoch))) {
      await drop(placed);
      return 'a later attempt of the device has a newer one';
    }
    log.info({ job: job.id, shard: index, device, steps }, 'checkpoint kept');
    const before = kept;
    kept = placed;
    if (before?.sha256 !== placed.sha256) await drop(before);
    return null;
  }

  async function dropUnusable({ index, device }: CheckpointEvent, { checkpoint, reason }: CheckpointMessage) {
    if (from !== undefined && from !== checkpoint.sha256) return 'the attempt was not asked to resume from it';
    from = null;
    log.warn(
      { job: job.id, shard: index, device, sha256: checkpoint.sha256, reason },
      'a checkpoint is unusable: the shard restarts from the beginning',
    );
    await store.dropCheckpoint(job.id, epoch, index, checkpoint.sha256);
    return null;
  }

  function handleEvent(event: CheckpointEvent, at: number): Promise<string | null> {
    const { message } = event;
    if (saveWorkspace !== undefined && message.parts !== undefined) return saveWorkspace(event, at);
    if (message.event === 'offered') return handleOffer(event, message, at);
    return message.event === 'stored' ? handleUpload(event, message, at) : dropUnusable(event, message);
  }

  return {
    given: (sha256) => void (from = sha256),
    suspended(at) {
      if (at - suspendedAt >= SUSPENSIONS_APART_MS) {
        suspendedAt = at;
        grantedUploads = Math.max(0, grantedUploads - 1);
      }
    },
    async take(event, at) {
      if (waiting >= MAX_WAITING_MESSAGES) {
        // The offer of a workspace is repeated while the store is slow.
        if (saveWorkspace !== undefined) return null;
        refusals += 1;
        return 'the agent sent too many checkpoint messages without waiting for the replies';
      }
      waiting += 1;
      try {
        const refusal = await serially(() => handleEvent(event, at));
        if (refusal !== null) refusals += 1;
        return refusal;
      } finally {
        waiting -= 1;
      }
    },
    idle: () => serially(() => Promise.resolve()),
    get refusals() {
      return refusals;
    },
  };
}
