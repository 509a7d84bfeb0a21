import { stateWord } from '#contract/api/words/state-words.ts';
import type { Blocks } from '#actors/placement/placement.protocol.ts';
import { isOutdated } from '#contract/agent/link/greeting.ts';
import { lacksInputs, shardsWithoutInput, uploadText } from '#contract/api/upload-status.ts';
import { updateAdvice } from '#contract/api/words/outdated-words.ts';
import type { ShardState } from '#contract/jobs/job-states.ts';
import { systemName } from '#contract/jobs/requirements.ts';
import { textAfterCount } from '#contract/jobs/text-after-count.ts';
import { REASON_TEXT, type DeviceReason, type JobHold, type WhyPending } from '#contract/jobs/why-pending.ts';
import { deviceMayHave, NO_RULES, type PoolRules } from '#contract/pools/pool-rules.ts';
import type { DeviceRow } from '#store/rows.ts';
import { DEFERRED } from '#store/rules/shard-rules.ts';

import { outsideText, type PoolFacts, poolLack } from './explain-pools.ts';
import type { JobOutline } from './job-outline.ts';

export interface PendingFacts {
  readonly job: JobOutline;
  /** Null: any shard of the job that is pending. */
  readonly shard: { readonly index: number; readonly state: ShardState; readonly wanted: number; readonly retryAt?: number } | null;
  /** Wall clock, ms. */
  readonly at: number;
  readonly pending: number;
  /** The part of `pending` that waits to merge. */
  readonly blocked?: number;
  /** The number of leased shards. */
  readonly running?: number;
  readonly devices: readonly (Pick<DeviceRow, 'id'> & Partial<Pick<DeviceRow, 'capabilities'>> & PoolFacts['devices'][number])[];
  readonly rules?: PoolRules;
  /** Null: placement knows nothing of the job. */
  readonly blocks: Blocks | null;
}

/** Explains why shards wait, in text and in counts. Every enrolled device is counted once: as eligible, or under its first reason. */
export function explainPending({
  job,
  shard,
  pending,
  blocked = 0,
  running = 0,
  devices,
  rules = NO_RULES,
  blocks,
  at,
}: PendingFacts): WhyPending {
  const pools = { rules, scope: job, devices };
  const counts = new Map<DeviceReason, number>(blocks?.reasons);
  const connected = new Set(blocks?.connected);
  if (blocks !== null) {
    for (const device of devices) {
      if (connected.has(device.id)) continue;
      const reason = device.state === 'revoked' ? 'revoked' : deviceMayHave(rules, device, job) ? whyUnlisted(device) : 'pool';
      counts.set(reason, (counts.get(reason) ?? 0) + 1);
    }
  }
  function textOf(reason: DeviceReason): string {
    if (reason === 'sandbox' && devices.some(({ capabilities }) => capabilities?.ownSandbox))
      return 'have a sandbox that may not run this job';
    if (reason === 'agentVersion')
      return `${REASON_TEXT[reason]}: ${updatesText(devices.filter((device) => deviceMayHave(rules, device, job)))}`;
    return reason === 'pool' ? outsideText(pools) : REASON_TEXT[reason];
  }
  const reasons = [...counts].sort(([, a], [, b]) => b - a).map(([reason, n]) => ({ reason, devices: n, text: textOf(reason) }));
  const eligible = blocks?.eligible ?? 0;
  const { hold, text } = holdOf({ job, shard, pending: pending - blocked, running, blocks, at }) ?? {
    hold: 'none' as const,
    text: sentence(eligible, devices.length, reasons, poolLack(pools, new Set(counts.keys()))) + (eligible > 0 ? '' : remediesText(blocks)),
  };
  return { job: job.id, shard: shard?.index ?? null, pending, hold, text, devices: devices.length, eligible, reasons };
}

/** Placement knows only the connected devices whose agents are not outdated. */
function whyUnlisted({ state, capabilities = null }: PendingFacts['devices'][number]): DeviceReason {
  return state !== 'absent' && isOutdated(capabilities) ? 'agentVersion' : 'absent';
}

function updatesText(devices: PendingFacts['devices']): string {
  const outdated = devices.filter((device) => device.state !== 'revoked' && whyUnlisted(device) === 'agentVersion');
  return [...new Set(outdated.map(({ capabilities }) => updateAdvice(capabilities?.installation ?? {})))].join('; on other machines: ');
}

/** Continues the reason for waiting, with what could let a shard start now. */
export function remediesText(blocks: Blocks | null): string {
  const models = [...new Set(blocks?.models)];
  if (models.length > 4) models.splice(3, Infinity, `${models.length - 3} other models`);
  return (models.length === 0 ? '' : `; memory is held for ${models.join(' and ')}`) + idleSystemsText(blocks);
}

/** Empty unless devices with another system could take a shard now. */
function idleSystemsText(blocks: Blocks | null): string {
  const idle = [...(blocks?.idleSystems ?? [])];
  if (idle.length === 0) return '';
  const devices = idle.map(([system, n]) => `${n} ${systemName(system)}`).join(' and ');
  const isOne = idle.length === 1 && idle[0]?.[1] === 1;
  return `; ${devices} ${isOne ? 'device is' : 'devices are'} idle, which \`--os any\` would use (in Python, \`os="any"\`)`;
}

/** The reason for waiting that does not depend on devices, or null. */
function holdOf({ job, shard, pending, running = 0, blocks, at }: Omit<PendingFacts, 'devices'>): { hold: JobHold; text: string } | null {
  if (job.state === 'queued' && job.needsOtherJobs)
    return { hold: 'needs', text: job.reason ?? 'it is waiting for the jobs that it needs' };
  if (job.state === 'queued') return { hold: 'queued', text: job.reason ?? 'the job has not started yet' };
  if (job.state === 'paused') return { hold: 'paused', text: 'the job is paused: continue it with `corpgrid resume ID`' };
  if (job.state !== 'running') return { hold: 'ended', text: `the job is ${job.state}: no shard is waiting` };
  if (shard?.state === 'blocked') {
    return { hold: 'merge', text: `it merges the results of the ${job.mapShards} others and waits for them` };
  }
  if (shard !== null && shard.wanted === 0)
    return { hold: 'none', text: `the shard is ${stateWord(shard.state)}: it is not waiting for a device` };
  if (
    lacksInputs(job) &&
    (shard ? shard.index >= job.upload.readyShards : job.upload.stopped || pending <= shardsWithoutInput(job, job.mapShards))
  )
    return { hold: 'upload', text: `${job.upload.stopped ? '' : 'its client is '}${uploadText(job)}` };
  if (shard?.retryAt === DEFERRED)
    return { hold: 'retry', text: 'an attempt failed: other machines check whether its machine is at fault' };
  if (shard !== null && shard.retryAt !== undefined && shard.retryAt > at) {
    return { hold: 'retry', text: `an attempt failed: the shard is retried in ${Math.ceil((shard.retryAt - at) / 1_000)} s` };
  }
  const { maxParallel } = job;
  if (maxParallel !== undefined && running >= maxParallel) {
    return { hold: 'parallel', text: `${running} shards are running, and the job allows ${maxParallel} at a time (maxParallel)` };
  }
  if (blocks?.overQuota === true) return { hold: 'quota', text: 'it waits for its turn within a quota or for a counted resource' };
  return null;
}

function sentence(eligible: number, devices: number, reasons: WhyPending['reasons'], lack: string | null): string {
  if (devices === 0) return 'no device is enrolled: create an enrolment token with `corpgrid tokens create`';
  if (eligible > 0) return `${eligible} of ${devices} devices could take it now: it waits for its turn`;
  const mainReasons = reasons.slice(0, 3).map((reason) => `${reason.devices} ${textAfterCount(reason)}`);
  return `no device can take it now${lack === null ? '' : `, because ${lack}`}: of ${devices}, ${mainReasons.join('; ')}`;
}
