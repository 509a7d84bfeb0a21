import { gib } from '#contract/gib.ts';
import { GridError } from '#runtime/errors.ts';

import type { ServingDevice } from './model-pool.protocol.ts';
import type { Replica } from './model-pool.state.ts';

/** The facts from which a pool explains why it cannot serve or load its model. */
export interface PoolSituation {
  readonly model: string;
  readonly replicas: readonly Pick<Replica, 'device' | 'reason'>[];
  readonly serving: ReadonlyMap<string, ServingDevice>;
  /** Null if the grid does not store the model. */
  readonly needsBytes: number | null;
  readonly hasQuarantine: boolean;
  /** The model's limits permit no connected device. */
  readonly isRuledOut: boolean;
}

export const UNAVAILABLE = 'the device is being drained, was paused by its owner or is too hot';

/** MODEL_FAILED when a load was tried and never succeeded; otherwise UNREACHABLE, so that a caller that can wait retries later. */
export function noReplicaError(situation: PoolSituation, hasRun: boolean, whyNotSplit: string): GridError {
  const reasons = failuresOf(situation);
  const code = reasons !== '' && !hasRun ? 'MODEL_FAILED' : 'UNREACHABLE';
  const why = [reasons, situation.isRuledOut ? '' : whyNotSplit].filter((part) => part !== '').join('; ') || whyNone(situation);
  return new GridError(code, `model ${situation.model} cannot be served now: ${why}`, {
    fix: '`corpgrid models` shows what it needs, and `corpgrid devices` which devices could serve it',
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
  if (device === undefined) return failuresOf(situation) || whyNone(situation);
  if (situation.serving.has(device)) return `${device} does not have its file, and the grid keeps no copy`;
  return `${device} is not connected, or serves no models`;
}

function failuresOf({ replicas }: PoolSituation): string {
  return replicas.flatMap(({ device, reason }) => (reason === '' ? [] : [`${device}: ${reason}`])).join('; ');
}

function whyNone({ serving, replicas, needsBytes, hasQuarantine, isRuledOut }: PoolSituation): string {
  if (isRuledOut) return 'its settings limit it to trusted devices or to sites, and none of those is connected';
  if (serving.size > 0 && [...serving.values()].every(({ draining }) => draining))
    return 'the devices that serve models are being drained, were paused by their owners or are too hot';
  if (replicas.length > 0) return hasQuarantine ? 'no device that is not in quarantine has it ready' : 'no replica is ready';
  if (needsBytes === null) return 'no connected device offers it';
  if (serving.size === 0) return 'no connected device serves models';
  return `it needs about ${gib(needsBytes)} of memory, and no connected device has that`;
}
