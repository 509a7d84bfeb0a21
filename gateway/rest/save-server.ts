import { isDeepStrictEqual } from 'node:util';

import { checkPools } from '#actors/job/job-pools.ts';
import { checkLocalSandbox } from '#actors/job/local-agent-work.ts';
import { admitSpec } from '#actors/job/submission-service.ts';
import { definitionOf } from '#actors/model-pool/server-definition.ts';
import { checkNewName } from '#actors/services/models/name-checks.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { NO_TIME_LIMIT } from '#contract/inference/model-server.ts';
import type { ServeModel } from '#contract/inference/serve-model.ts';
import { RUN_LIMITS } from '#contract/jobs/process-fields.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

import type { GatewayArgs } from '../context.ts';

/** Registers or replaces a model server. An unchanged one keeps its replicas. @throws GridError CONFLICT, and what a submission throws */
export async function saveServer(
  { services, models, host, randomId }: GatewayArgs,
  name: string,
  wanted: ServeModel,
  by: Principal,
): Promise<void> {
  const { store } = services;
  const { port, startSeconds, idleSeconds, serverModel } = wanted;
  // Clients set this for every command, but a server has no result.
  const { changes: _changes, ...given } = wanted.spec;
  const { tenant = by.tenant, limits } = given;
  const { timeoutSeconds = limits.timeoutSeconds === RUN_LIMITS.timeoutSeconds ? NO_TIME_LIMIT : limits.timeoutSeconds } = wanted;
  const spec = { ...given, name, maxFailures: 1, limits: { ...limits, timeoutSeconds } };
  const order = {
    model: name,
    port,
    startSeconds,
    ...(serverModel !== undefined && { serverModel }),
    sha256: sha256Hex(Buffer.from(randomId())),
  };
  const createdAt = host.clock.wall();
  await checkPools(store, tenant, spec.constraints?.pools);
  await checkLocalSandbox(services, { ...spec, server: { order, purpose: { claimant: 'job', limits: {} } } });
  await admitSpec(services, spec, { tenant, uploader: by.tenant, owner: by.name }, createdAt);

  await checkNewName(store, models, name);
  const definition: unknown = JSON.parse(JSON.stringify([spec, tenant, by.keyId, port, startSeconds, idleSeconds]));
  const rows = await store.listModelServers();
  const same = rows.find(
    (row) =>
      row.order.serverModel === serverModel &&
      isDeepStrictEqual([row.spec, row.tenant, row.keyId, row.order.port, row.order.startSeconds, row.idleSeconds ?? null], definition),
  );
  // A stopped server cannot report its kind and context again, and earlier answers are found only with them.
  const traits = rows.find((row) => definitionOf(row) === definitionOf({ spec, order }))?.traits;
  const server = same ?? {
    order,
    idleSeconds,
    spec,
    tenant,
    keyId: by.keyId,
    createdAt,
    ...(traits && { traits: { ...traits, isInherited: true } }),
  };
  if (!(await store.saveModelServer(server))) {
    const fix = `choose another name, or first run \`corpgrid models rm ${name}\``;
    throw new GridError('CONFLICT', `the grid stores a model with the name ${name}`, { path: 'name', fix });
  }
  models.served(server);
}
