import { listenerOf, withHeartbeat } from '#bin/terminal/progress.ts';
import { fileFixOf } from '#contract/inference/model-trial.ts';
import type { ModelReport } from '#contract/inference/models.ts';
import { GridError } from '#runtime/errors.ts';
import { follow } from '#sdk/client/follow.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

import { failureFix, failureText } from './serve-command.ts';

type Replica = ModelReport['replicas'][number];

/** Describes the replicas that are not ready yet, as in `downloading 42 %, loading`. */
export function arrivalsOf(replicas: readonly Replica[]): string[] {
  return replicas
    .filter(isArriving)
    .map(
      ({ state, progress, placement }) => placement?.note ?? (progress === undefined ? state : `${state} ${Math.floor(100 * progress)} %`),
    );
}

/**
 * Shows the progress of a load until a replica is ready.
 *
 * @param device the id of the device to wait for, or undefined for any
 * @throws GridError MODEL_FAILED if no replica is ready or still loading
 */
export async function untilLoaded(client: GridClient, name: string, device: string | undefined): Promise<ModelReport> {
  const replicasOf = ({ replicas }: ModelReport): Replica[] => replicas.filter((replica) => (device ?? replica.device) === replica.device);
  const isReady = (model: ModelReport): boolean => replicasOf(model).some(({ state }) => state === 'ready');
  const lineOf = (now: ModelReport): string =>
    `${name}: ${isReady(now) ? 'ready' : arrivalsOf(replicasOf(now)).join(', ') || 'not loaded'}`;
  const model = await withHeartbeat(`loading ${name}`, (progress) =>
    follow(
      () => listedModel(client, name),
      (now) => isReady(now) || !replicasOf(now).some(isArriving),
      listenerOf(progress, lineOf),
    ),
  );
  if (isReady(model)) return model;
  const reason = replicasOf(model).find(({ state }) => state === 'failed')?.reason ?? 'it was unloaded, or its device disconnected';
  throw new GridError('MODEL_FAILED', `${name} could not be loaded: ${reason}`, {
    fix: fileFixOf(reason) ?? 'see the log of the device’s agent',
  });
}

/** As `untilLoaded`, for a model server. */
export async function untilServing(client: GridClient, name: string, device: string | undefined): Promise<ModelReport> {
  const isReady = ({ replicas }: ModelReport): boolean =>
    replicas.some((one) => one.state === 'ready' && (device ?? one.device) === one.device);
  // After a failure the grid may try another machine.
  const hasFailed = ({ server }: ModelReport): boolean =>
    server?.failure !== undefined && (device !== undefined || server.state === 'failed');
  const lineOf = ({ server }: ModelReport): string => `${name}: ${server?.jobs?.at(-1)?.reason ?? server?.state}`;
  const model = await withHeartbeat(`starting ${name}`, (progress) =>
    follow(
      () => listedModel(client, name),
      (now) => isReady(now) || hasFailed(now) || now.server?.state === 'stopped',
      listenerOf(progress, lineOf),
    ),
  );
  const failure = model.server?.failure;
  if (isReady(model)) return model;
  if (failure === undefined) throw new GridError('MODEL_FAILED', `${name} was stopped while it was starting`);
  throw new GridError('MODEL_FAILED', `the server of ${name} failed: ${failureText(failure)}`, { fix: failureFix(name, failure) });
}

export async function listedModel(client: GridClient, name: string): Promise<ModelReport> {
  const model = (await client.models()).find((listed) => listed.name === name);
  if (model === undefined) throw new GridError('MODEL_FAILED', `${name} was removed while it was being loaded`);
  return model;
}

function isArriving({ state }: Replica): boolean {
  return state === 'downloading' || state === 'loading';
}
