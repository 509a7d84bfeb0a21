import { pausedBy } from '#agent/telemetry/watch-pause.ts';
import type { Host } from '#runtime/actor/host.ts';
import { pause } from '#runtime/actor/pause.ts';

import type { SessionParts } from './session-commands.ts';
import type { HandBackStep, SessionRef } from './session.protocol.ts';
import type { SessionArgs } from './session-args.ts';

const POLL_MS = 25;
/** The wait for the grid's acknowledgement. The time for saving is bounded by each attempt. */
const SENDING_MS = 2_000;
/** The wait for the delivery of results that no later run would send. The machine's host may kill the agent sooner. */
const DELIVERY_MS = 300_000;
/** The longest wait of a machine's user, who may be shutting the machine down. */
const IN_USE_MS = 55_000;

/** Before the agent stops: waits until its attempts have saved their checkpoints and the grid has them back. Never rejects. */
export async function handBack(session: SessionRef, host: Host, mayDeliver = true, isInUse = false): Promise<void> {
  const savingEndsAt = isInUse ? host.clock.now() + IN_USE_MS : Infinity;
  for (let sendingMs = 0, deliveryMs = 0; sendingMs < SENDING_MS && deliveryMs < DELIVERY_MS; await pause(host, POLL_MS)) {
    // The agent also stops when its session has crashed.
    const step = await session.handBack(undefined, { timeoutMs: 5_000 }).catch(() => 'done');
    if (step === 'done' || (step === 'delivering' && !mayDeliver)) return;
    if (step === 'saving' && host.clock.now() >= savingEndsAt) return;
    if (step === 'delivering') deliveryMs += POLL_MS;
    if (step === 'sending') sendingMs += POLL_MS;
  }
}

/** The session actor's part of `handBack`. It reports a pause, because no coordinator counts a paused machine's releases against it. */
export function handBackStep(
  { attempts, heartbeat, uplink, results }: SessionParts,
  { log, isLastRun = false }: SessionArgs,
): HandBackStep {
  if (!uplink.isConnected && !isLastRun) return 'done';
  const isSaving = attempts.started().some(({ preemption }) => preemption !== undefined);
  if (!attempts.isStopping && (isSaving || isLastRun)) {
    const { outsideHours: _outsideHours, ...vitals } = heartbeat.vitals;
    if (isSaving) log.info({}, 'the agent stops after its shards have saved their checkpoints');
    attempts.isStopping = true;
    heartbeat.updateVitals(pausedBy(vitals, { until: null }));
    attempts.conditionChanged();
  }
  if (isSaving && uplink.isConnected) return 'saving';
  if (isLastRun && results.fences().length > 0) return 'delivering';
  if (isLastRun) heartbeat.updateVitals({ ...heartbeat.vitals, isDone: true });
  return attempts.isStopping && uplink.isConnected && uplink.link.unacknowledged() > 0 ? 'sending' : 'done';
}
