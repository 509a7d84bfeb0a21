import type { AgentState, AgentStatus } from '#agent/control/agent-status.ts';
import { type LimitSet, limitsNothing, limitWords, whoseLimits } from '#contract/agent/machine-limits.ts';
import type { Pause } from '#contract/agent/vitals.ts';
import { roughDuration } from '#contract/data/duration-text.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { MIB } from '#contract/primitives.ts';

import { pauseWords, untilWords } from './pause-words.ts';
import { onOneLine } from './print.ts';

const STATES: Readonly<Record<AgentState, string>> = {
  available: 'available to the grid',
  working: 'working for the grid',
  'in-use': 'in use',
  'outside-hours': 'outside its hours',
  paused: 'paused',
  drained: 'drained',
  offline: 'offline',
};

const SPEEDS = { full: '', slow: ' (slowed down)', waiting: ' (waiting)' };

const counted = (count: number, noun: string): string => `${count.toLocaleString('en-GB')} ${noun}${count === 1 ? '' : 's'}`;

/** One line for each set that limits something. With `whileInUse`, `ownerAny` limits nothing. */
export function limitLines(sets: readonly LimitSet[], whileInUse = false): string[] {
  const lines = sets
    .map((set): LimitSet => (whileInUse ? { ...set, ownerAny: 'allow' } : set))
    .filter((set) => !limitsNothing(set))
    .map((set) => `limits of ${onOneLine(whoseLimits(set))}: ${limitWords(set).join('; ')}`);
  return lines.length === 0 ? ['limits: none'] : lines;
}

function workWords(work: AgentStatus['running'][number], now: number): string {
  if (work.kind === 'model') {
    const whose = work.tenants.length === 0 ? '' : ` of tenant ${work.tenants.join(', ')}`;
    return `model ${work.model}: ${work.requests === 0 ? 'loading or computing' : counted(work.requests, 'request')}${whose}`;
  }
  const { job, name, shard, tenant, submittedBy, cores, memoryMiB, startedAt, suspended, suspendedAt, keptBytes } = work;
  const since = (at: number): string => roughDuration((now - at) / 1_000);
  const memory = keptBytes == null ? `up to ${sizeText(memoryMiB * MIB)}` : sizeText(keptBytes);
  const kept = suspendedAt === undefined ? '' : ` for ${since(suspendedAt)}, keeps ${memory} of memory`;
  const whose = tenant === null ? '' : ` for ${submittedBy} (tenant ${tenant})`;
  const cause = work.displaced === true ? ' (it made room for other work, or its job is paused)' : '';
  const facts = [counted(cores, 'core'), sizeText(memoryMiB * MIB), since(startedAt), ...(suspended ? [`suspended${kept}${cause}`] : [])];
  return `shard ${shard} of ${name ?? 'job'} (${job.slice(0, 8)})${whose}: ${facts.join(', ')}`;
}

/** @param machine `resume` is the command that ends its pause */
export function statusLines(
  machine: { readonly name: string; readonly paused: Pause | null; readonly resume: string; readonly now: number },
  { state, reason, until, running, transfers = [], models, disk, limits, whileInUse, keepsAwake, contributed }: AgentStatus,
): string[] {
  const { name, paused, resume, now } = machine;
  const isPaused = state === 'paused' && paused !== null;
  const idle = models.filter(({ busy }) => !busy).map(({ model, memoryBytes }) => `${model} (${sizeText(memoryBytes)})`);
  const parts = Object.entries({ ...disk.caches, 'running shards': disk.workBytes }).filter(([, bytes]) => bytes > 0);
  const used = parts.length === 0 ? '' : ` (${parts.map(([part, bytes]) => `${part} ${sizeText(bytes)}`).join(', ')})`;
  const { shards, coreSeconds, modelRequests, tokens, since } = contributed;
  const work = [counted(shards, 'shard'), `${(coreSeconds / 3_600).toFixed(2)} core-hours`];
  if (modelRequests + tokens > 0) work.push(counted(modelRequests, 'model request'), counted(tokens, 'token'));
  return [
    isPaused ? `${name} is ${pauseWords(paused)}; resume it with ${resume}` : `${name} is ${STATES[state]}${untilWords(until)}`,
    ...[
      `reason: ${reason}`,
      ...(running.length === 0 && transfers.every(({ speed }) => speed === 'waiting') ? ['running: nothing'] : []),
      ...running.map((each) => `running: ${workWords(each, now)}`),
      ...transfers.map(({ what, activity, speed }) => `${activity === 'disk' ? 'hashing or copying' : activity}: ${what}${SPEEDS[speed]}`),
      ...(idle.length === 0 ? [] : [`idle models: ${idle.join(', ')}`]),
      ...(keepsAwake ? [`sleep: the agent keeps this machine awake${state === 'working' ? ' while it works' : ''}`] : []),
      ...(whileInUse === true ? ['priority: the agent also works while the machine is in use (--while-in-use or --dedicated)'] : []),
      ...limitLines(limits, whileInUse),
      `disk: ${sizeText(disk.usedBytes)} used${used}${disk.freeBytes === null ? '' : `, ${sizeText(disk.freeBytes)} free`}`,
      `contributed: ${work.join(', ')} since ${new Date(since).toLocaleDateString('en-GB', { dateStyle: 'medium' })}`,
    ].map((line) => `  ${onOneLine(line)}`),
  ];
}
