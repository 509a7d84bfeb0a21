import { pausedBy } from '#agent/telemetry/watch-pause.ts';
import type { Host } from '#runtime/actor/host.ts';
import { pause } from '#runtime/actor/pause.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { SessionParts } from './session-commands.ts';
import type { SessionRef } from './session.protocol.ts';

const POLL_MS = 25;
/** The wait for the grid's acknowledgement. The time for saving is bounded by each attempt. */
const SENDING_MS = 2_000;

/** Before the agent stops: waits until its attempts have saved their checkpoints and the grid has them back. Never rejects. */
export async function handBack(session: SessionRef, host: Host): Promise<void> {
  for (let sendingMs = 0; sendingMs < SENDING_MS; await pause(host, POLL_MS)) {
    // The agent also stops when its session has crashed.
    const step = await session.handBack(undefined, { timeoutMs: 5_000 }).catch(() => 'done');
    if (step === 'done') return;
    if (step === 'sending') sendingMs += POLL_MS;
  }
}

/** The session's side. It reports a pause, because coordinators of every version excuse the releases of a paused machine. */
export function handBackStep({ attempts, heartbeat, uplink }: SessionParts, log: Log): 'saving' | 'sending' | 'done' {
  if (!uplink.isConnected) return 'done';
  if (attempts.started().every(({ preemption }) => preemption === undefined))
    return attempts.isStopping && uplink.link.unacknowledged() > 0 ? 'sending' : 'done';
  if (!attempts.isStopping) {
    const { outsideHours: _outsideHours, ...vitals } = heartbeat.vitals;
    log.info({}, 'the agent stops after its shards have saved their checkpoints');
    attempts.isStopping = true;
    heartbeat.read(pausedBy(vitals, { until: null }));
    attempts.conditionChanged();
  }
  return 'saving';
}
