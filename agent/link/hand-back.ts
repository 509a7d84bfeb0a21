import { pausedBy } from '#agent/telemetry/watch-pause.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import type { Host } from '#runtime/actor/host.ts';
import { pause } from '#runtime/actor/pause.ts';

import type { LinkParts } from './link-commands.ts';
import type { HandBackStep, LinkRef } from './link.protocol.ts';
import type { LinkArgs } from './link-args.ts';

const POLL_MS = 25;
/** The wait for the grid's acknowledgement. The time for saving is bounded by each attempt. */
const SENDING_MS = 2_000;
/** The wait for the delivery of results that no later run would send. The machine's host may kill the agent sooner. */
const DELIVERY_MS = 300_000;
/** The wait for a save that cannot proceed, or that delays the machine's user, who may be shutting the machine down. */
const BRIEF_SAVING_MS = 55_000;
/** The wait for the result of an interactive session, which alone has its large files. */
const SESSION_DELIVERY_MS = 1_800_000;

/** Before the agent stops: waits until its attempts have saved their checkpoints and the grid has them back. Never rejects. */
export async function handBack(link: LinkRef, host: Host, mayDeliver = true): Promise<void> {
  const startedAt = host.clock.now();
  let unhinderedAt = startedAt;
  for (let sendingMs = 0, deliveryMs = 0; sendingMs < SENDING_MS && deliveryMs < DELIVERY_MS; await pause(host, POLL_MS)) {
    // The agent also stops when its LinkActor has crashed.
    const step = await link.handBack(undefined, { timeoutMs: 5_000 }).catch(() => 'done');
    if (step === 'done' || (step === 'delivering' && !mayDeliver)) return;
    if (step !== 'saving-briefly') unhinderedAt = host.clock.now();
    else if (!mayDeliver || host.clock.now() - unhinderedAt >= BRIEF_SAVING_MS) return;
    if (step === 'delivering-session' && host.clock.now() - startedAt >= SESSION_DELIVERY_MS) return;
    if (step === 'delivering') deliveryMs += POLL_MS;
    if (step === 'sending') sendingMs += POLL_MS;
  }
}

/**
 * The LinkActor's part of `handBack`. It reports a pause, because no coordinator counts a paused machine's releases against it.
 *
 * @param sensed the latest vitals without that pause
 */
export function handBackStep(
  { attempts, heartbeat, uplink, results }: LinkParts,
  { log, bulk, isLastRun = false }: LinkArgs,
  sensed: Vitals,
): HandBackStep {
  // The files of an interactive session cannot be computed again, so the agent waits for a lost connection.
  const hasUsersFiles = results.hasInteractive() || attempts.started().some(({ input }) => input !== undefined);
  if (!uplink.isConnected && !isLastRun && !hasUsersFiles) return 'done';
  const isSaving = attempts.started().length > 0;
  if (!attempts.isStopping && (isSaving || isLastRun || hasUsersFiles)) {
    const { outsideHours: _outsideHours, ...vitals } = heartbeat.vitals;
    if (isSaving || hasUsersFiles) log.info({}, 'the agent stops after its shards have saved their checkpoints');
    attempts.isStopping = true;
    heartbeat.updateVitals(pausedBy(vitals, { until: null }));
    attempts.conditionChanged();
  }
  if (hasUsersFiles || (isSaving && uplink.isConnected)) {
    const isInUse = bulk?.isWatched === true && sensed.owner === 'present';
    // A paused machine uploads no result.
    const isBlocked = !uplink.isConnected || (!isSaving && sensed.paused !== undefined);
    if (isInUse || isBlocked) return 'saving-briefly';
    return isSaving ? 'saving' : 'delivering-session';
  }
  if (isLastRun && results.fences().length > 0) return 'delivering';
  if (isLastRun) heartbeat.updateVitals({ ...heartbeat.vitals, isDone: true });
  return attempts.isStopping && uplink.isConnected && uplink.link.unacknowledged() > 0 ? 'sending' : 'done';
}
