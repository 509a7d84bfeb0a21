import { MODEL_BARS } from '#contract/agent/model-bars.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { fileFixOf } from '#contract/inference/model-trial.ts';
import { poolsText } from '#contract/pools/pool-words.ts';
import { GridError } from '#runtime/errors.ts';

import type { ServingDevice } from './model-pool.protocol.ts';
import type { ReplicaEntry } from './replica-entry.ts';

/** The facts from which a pool explains why it cannot serve or load its model. */
export interface PoolSituation {
  readonly model: string;
  readonly replicas: readonly Pick<ReplicaEntry, 'device' | 'reason' | 'hold' | 'isYielding'>[];
  readonly serving: ReadonlyMap<string, ServingDevice>;
  /** Null if the grid does not store the model. */
  readonly needsBytes: number | null;
  readonly isOnnx?: boolean;
  readonly hasQuarantine: boolean;
  /** Whether the model's limits permit the device. */
  readonly permits: (device: string) => boolean;
  /** The device pools to which the model is limited. */
  readonly pools: readonly string[] | undefined;
  /** The base models whose limits apply to the model's adapter. */
  readonly bases?: readonly string[] | undefined;
  /** Describes the devices that may serve the request, as in "in the pool a", if `replicas` and `serving` are reduced to those. */
  readonly inside?: string;
}

/** The situation for a request that only some devices may have. With null for `inside`, all may. */
export function within(situation: PoolSituation, inside: string | null, mayHave: (device: string) => boolean): PoolSituation {
  if (inside === null) return situation;
  const serving = new Map([...situation.serving].filter(([device]) => mayHave(device)));
  return { ...situation, inside, serving, replicas: situation.replicas.filter(({ device }) => mayHave(device)) };
}

function isRuledOut({ serving, permits }: PoolSituation): boolean {
  return serving.size > 0 && ![...serving.keys()].some(permits);
}

export const UNAVAILABLE = 'the device is being drained, was paused by its owner, is outside its hours or is too hot';

/** MODEL_FAILED when a load was tried and never succeeded; otherwise UNREACHABLE, so that a caller that can wait retries later. */
export function noReplicaError(situation: PoolSituation, hasRun: boolean, whyNotSplit: string): GridError {
  const reasons = failuresOf(situation);
  const code = reasons !== '' && !hasRun && situation.replicas.every(({ hold }) => hold === undefined) ? 'MODEL_FAILED' : 'UNREACHABLE';
  const why =
    [reasons, forbiddingLimitsOf(situation), pausesOf(situation), isRuledOut(situation) ? '' : whyNotSplit]
      .filter((part) => part !== '')
      .join('; ') || whyNone(situation);
  const where = situation.inside === undefined ? '' : ` by the devices ${situation.inside}`;
  return new GridError(code, `model ${situation.model} cannot be served now${where}: ${why}`, {
    fix: fileFixOf(reasons) ?? '`corpgrid models` shows what it needs, and `corpgrid devices` which devices could serve it',
  });
}

export function cannotLoadError(model: string, device: string | undefined, why: string): GridError {
  return new GridError('CONFLICT', `model ${model} cannot be loaded ${device === undefined ? 'anywhere' : 'there'}: ${why}`, {
    path: 'device',
    fix: '`corpgrid models` shows what it needs and on which devices it fits',
  });
}

/** Why the model cannot be loaded on this device, or on any. */
export function whyNotOn(situation: PoolSituation, device: string | undefined): string {
  if (device === undefined) return failuresOf(situation) || forbiddingLimitsOf(situation) || whyNone(situation);
  if (situation.serving.has(device)) return `${device} does not have its file, and the grid keeps no copy`;
  return `${device} is not connected, or serves no models`;
}

function failuresOf({ replicas }: PoolSituation): string {
  return replicas.flatMap(({ device, reason }) => (reason === '' ? [] : [`${device}: ${reason}`])).join('; ');
}

function forbiddingLimitsOf({ serving, permits }: PoolSituation): string {
  const byBar = Map.groupBy(
    [...serving.values()].filter(({ device }) => permits(device)),
    ({ bar }) => bar,
  );
  return [...byBar]
    .flatMap(([bar, { length }]) => (bar ? `on ${length} ${length === 1 ? 'device' : 'devices'}, ${MODEL_BARS[bar]}` : []))
    .join('; ');
}

function pausesOf({ serving, permits }: PoolSituation): string {
  const { length } = [...serving.values()].filter(({ device, isPaused }) => isPaused === true && permits(device));
  return length === 0
    ? ''
    : `on ${length} ${length === 1 ? 'device' : 'devices'}, the user has paused the agent (\`corpgrid agent resume\`)`;
}

function whyNone(situation: PoolSituation): string {
  const { serving, replicas, needsBytes, hasQuarantine, pools } = situation;
  if (isRuledOut(situation)) {
    if (situation.isOnnx && ![...serving.values()].some(({ runsOnnx }) => runsOnnx))
      return 'no connected agent has ONNX Runtime; pull the model under another name with --engine llama.cpp';
    if (situation.bases) return `no connected device is within both its own limits and those of its base ${situation.bases.join(' and ')}`;
    return pools === undefined
      ? 'its settings limit it to trusted devices or to sites, and none of those is connected'
      : `its settings limit it to ${poolsText(pools)}, and no device that they permit is connected`;
  }
  if (serving.size > 0 && [...serving.values()].every(({ draining }) => draining))
    return 'the devices that serve models are being drained, were paused by their owners, are outside their hours or are too hot';
  if (replicas.some(({ isYielding }) => isYielding)) return 'it is giving its memory to other work';
  if (replicas.length > 0) return hasQuarantine ? 'no device that is not in quarantine has it ready' : 'no replica is ready';
  if (needsBytes === null) return 'no connected device offers it';
  if (serving.size === 0) return 'no connected device serves models; `corpgrid devices` shows whether agents are absent or outdated';
  return `it needs about ${sizeText(needsBytes)} of memory, and no connected device has that within its limits`;
}
