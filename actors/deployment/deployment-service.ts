import { checkAccess } from '#actors/job/grant-access.ts';
import { checkPools } from '#actors/job/job-pools.ts';
import type { Submitter } from '#actors/job/jobs.protocol.ts';
import { checkParts } from '#actors/services/ownership/check-parts.ts';
import { claimingOf, requireObjects } from '#actors/services/ownership/claim-objects.ts';
import type { Services } from '#actors/services.ts';
import { requireOwner } from '#actors/services/ownership/require-owner.ts';
import type { Call, CallOutcomes, DeploymentSummary, InheritedOptions, NewVersion, Retried } from '#contract/api/deployments.ts';
import { NEW_KEY_FIX } from '#contract/api/key-state.ts';
import { type Caller, mayRead } from '#contract/api/owner-check.ts';
import { personName } from '#contract/api/person.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { objectsOfSpec } from '#contract/jobs/spec-objects.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { GridError, isListed } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { currentVersion, deploymentOwner, type EntityName, type ListedDeployment, type VersionRow } from '#store/deployments.ts';
import { partitionOf } from '#store/rules/partition.ts';

import { kindOf } from './admission.ts';
import { clientCallOf, outcomeOf } from './call-formats.ts';
import type { DeploymentRoutes, RetryPosition, WatchOrder, WatchPage } from './deployment.protocol.ts';
import { limitsOf, withLimits } from './versions.ts';

export const ASK = { timeoutMs: 10_000 };
const REMOVAL_TIMEOUT = { timeoutMs: 120_000 };
const MAX_WORKERS = 64;

export interface DeploymentName {
  readonly tenant: string;
  readonly name: string;
}

/** Derives a deployment's id. A call needs no lookup, because the id follows from the name. */
export function deploymentId({ tenant, name }: DeploymentName): string {
  // Formats the hash as a UUID of version 8.
  return sha256Hex(Buffer.from(`${name}\0${tenant}`)).replace(/^(.{8})(.{4}).(.{3}).(.{3})(.{12}).*/, '$1-$2-8$3-8$4-$5');
}

function missing({ name }: DeploymentName): GridError {
  return new GridError('NOT_FOUND', `no deployment ${name}`, { fix: '`corpgrid deployments` lists them' });
}

/** The reasons of failed versions quote their code, so a colleague gets none. */
export function summaryOf(row: ListedDeployment, by: Caller): DeploymentSummary {
  const owner = deploymentOwner(row) ?? '';
  const current = currentVersion(row);
  const versions = (row.versions ?? []).map(({ id, version, state, reason, copyOf, createdAt, createdBy }) => {
    const shown = state === 'loaded' ? (id === current?.id ? 'current' : 'replaced') : state;
    return {
      id,
      version,
      state: shown,
      ...(reason !== undefined && mayRead(by, owner) && { reason }),
      ...(copyOf && { copyOf }),
      createdAt,
      createdBy,
    } as const;
  });
  const { name, tenant, turns, seconds, setAside } = row;
  const { trusted, pools } = current?.spec.constraints ?? {};
  const limits = { ...(trusted === true && { trusted }), ...(pools && { pools }) };
  const kinds = [...(current?.kinds ?? [])];
  const retries = current?.retryForSeconds !== undefined && { retryForSeconds: current.retryForSeconds };
  return {
    name,
    tenant,
    owner,
    version: current?.version ?? null,
    kinds,
    ...limits,
    ...retries,
    setAside,
    versions,
    usage: { turns, seconds },
  };
}

function checkSpec(spec: JobSpec): void {
  const refuse = (path: string, message: string): never => {
    throw new GridError('BAD_SPEC', message, { path, fix: 'deploy the module with `corpgrid deploy` or `grid.deploy`' });
  };
  for (const field of ['worker', 'open'] as const) if (spec[field] === undefined) refuse(field, 'is missing');
  for (const field of ['needs', 'deadlineSeconds'] as const) if (spec[field] !== undefined) refuse(field, 'a deployment cannot have this');
  if ((spec.maxParallel ?? 1) > MAX_WORKERS)
    throw new GridError('BAD_SPEC', `a deployment may have at most ${MAX_WORKERS} workers`, { path: 'maxParallel', fix: 'lower it' });
}

/** The changes and calls of deployments that the API offers. The caller has checked that the key may use the tenant. */
export class DeploymentService {
  readonly routes: DeploymentRoutes;
  readonly #services: Services;
  readonly #clock: Clock;

  constructor(services: Services, routes: DeploymentRoutes, clock: Clock) {
    this.#services = services;
    this.routes = routes;
    this.#clock = clock;
  }

  /** @throws GridError NOT_FOUND */
  async find(of: DeploymentName): Promise<ListedDeployment> {
    const row = await this.#services.store.findDeployment(deploymentId(of));
    if (row === null || row.versions === null) throw missing(of);
    return row;
  }

  /** Resolves when the version is stored. A worker loads the version afterwards. */
  async deploy(of: DeploymentName, version: NewVersion, by: Submitter, copied?: VersionRow): Promise<DeploymentSummary> {
    const copyOf = copied?.version;
    const { id, anyPool, retryForSeconds, skipTrial, options: inheritable } = version;
    const { byAdmin: wasByAdmin, ...unmarked }: JobSpec = version.spec;
    // A rollback (`copyOf`) counts as an admin's version only if the original did too.
    const byAdmin = by.role === 'admin' && (copyOf === undefined || wasByAdmin);
    const given = { ...unmarked, ...(byAdmin && { byAdmin }) };
    const services = this.#services;
    const { tenant, name } = of;
    checkSpec(given);
    const deployment = deploymentId(of);
    const old = await services.store.findDeployment(deployment);
    const owner = deploymentOwner(old) ?? personName(by.name);
    requireOwner(by, owner, `the deployment ${name}`);
    const { trusted, pools } = limitsOf(old?.versions ?? []);
    const spec = withLimits(given, {
      ...(trusted && given.constraints?.trusted === undefined && { trusted }),
      ...(pools && anyPool !== true && given.constraints?.pools === undefined && { pools }),
    });
    await checkPools(services.store, tenant, spec.constraints?.pools);
    await checkAccess(services, { tenant, name: owner }, spec);
    checkParts(spec);
    // The objects of an earlier version may be those of an admin or a former owner.
    await requireObjects(services, copyOf === undefined ? claimingOf(by, tenant) : { tenant }, objectsOfSpec(spec), this.#clock.wall());
    if (spec.builtEnvironment !== undefined) {
      // Imported on demand: an old Node lacks zstd, and would fail to link `corpgrid/testing` before that can name the Node it needs.
      const { checkEnvironment } = await import('#actors/services/environments/check-environment.ts');
      await checkEnvironment(spec.builtEnvironment, services.objects);
    }
    const epoch = services.epochs.get(partitionOf(deployment));
    if (epoch === undefined)
      throw new GridError('UNREACHABLE', 'no coordinator owns the deployment yet', { fix: 'try again in a few seconds' });
    await services.store.createDeployment({ id: deployment, tenant, name }, epoch);
    const order = { id, spec, createdBy: by.name, owner, ...(by.keyId !== undefined && { keyId: by.keyId }), ...(copyOf && { copyOf }) };
    const options = {
      ...(retryForSeconds !== undefined && { retryForSeconds }),
      ...(skipTrial && { skipTrial }),
      ...(inheritable && { options: inheritable }),
      ...(copied && { optionsBy: copied.optionsBy ?? copied.createdBy }),
    };
    await this.routes(deployment).deploy({ ...order, ...options }, ASK);
    return summaryOf(await this.find(of), by);
  }

  /** Deploys a copy of an earlier version, which never widens the machines that the deployment is limited to. */
  async rollback(
    of: DeploymentName,
    { id, version }: { id: string; version?: number | undefined },
    by: Submitter,
  ): Promise<DeploymentSummary> {
    const row = await this.find(of);
    if (row.versions?.some((one) => one.id === id) === true) return summaryOf(row, by);
    const loaded = row.versions?.filter(({ state }) => state === 'loaded') ?? [];
    const earlier = version === undefined ? loaded[1] : loaded.find((one) => one.version === version);
    if (earlier !== undefined) {
      const copy = { id, spec: withLimits(earlier.spec, limitsOf(row.versions ?? [])), retryForSeconds: earlier.retryForSeconds };
      return this.deploy(of, { ...copy, options: earlier.options }, by, earlier);
    }
    const lacks = version === undefined ? 'earlier version' : `version ${version}`;
    throw new GridError('CONFLICT', `cannot roll back ${of.name}: it has no ${lacks} that loaded successfully`, {
      fix: `\`corpgrid deployments show ${of.name}\` lists them`,
    });
  }

  /** @throws GridError NOT_FOUND */
  async inheritedOptions(of: DeploymentName, by: Caller): Promise<InheritedOptions> {
    const row = await this.find(of);
    const from = currentVersion(row) ?? row.versions?.[0];
    if (from === undefined) throw missing(of);
    return {
      version: from.version,
      options: from.options ?? {},
      isOwn: personName(from.optionsBy ?? from.createdBy) === personName(by.name),
    };
  }

  async remove(of: DeploymentName): Promise<void> {
    const id = deploymentId(of);
    if ((await this.#services.store.findDeployment(id)) === null) throw missing(of);
    await this.routes(id).remove(undefined, REMOVAL_TIMEOUT);
  }

  /** Queues the messages that were set aside after repeated crashes again, in their order. */
  async retryAll(of: DeploymentName): Promise<Retried> {
    const route = this.routes((await this.find(of)).id);
    const total = { retried: 0, left: 0 };
    for (let position: RetryPosition | null = { after: 0, full: [] }; position !== null;) {
      const page: Retried & { next: RetryPosition | null } = await route.retryPage(position, ASK);
      total.retried += page.retried;
      total.left += page.left;
      position = page.next;
    }
    return total;
  }

  /** The stored name of an entity whose kind may be named by its export. @throws GridError NOT_FOUND */
  async locate(of: DeploymentName, { kind, id }: EntityName): Promise<{ readonly deployment: string; readonly entity: EntityName }> {
    const row = await this.find(of);
    return { deployment: row.id, entity: { kind: kindOf(currentVersion(row)?.kinds ?? [], kind)?.name ?? kind, id } };
  }

  /** @throws GridError UNAUTHENTICATED if the API key `keyId` has been revoked */
  async call(of: DeploymentName, entity: EntityName, calls: readonly Call[], timeoutMs: number, keyId?: string): Promise<CallOutcomes> {
    const order = { kind: entity.kind, id: entity.id, calls: calls.map(clientCallOf), timeoutMs, keyId };
    const results = await this.routes(deploymentId(of))
      .call(order, { timeoutMs: timeoutMs + ASK.timeoutMs })
      .catch((error: unknown) => this.#explain(of, error));
    const [first] = results;
    if (first?.type === 'rejected' && first.code === 'UNAUTHENTICATED')
      throw new GridError(first.code, first.message, { fix: NEW_KEY_FIX });
    return { outcomes: calls.flatMap((call, n) => (results[n] === undefined ? [] : outcomeOf(entity, call, results[n]))) };
  }

  /** One long poll for an entity's state. */
  watch(of: DeploymentName, order: WatchOrder): Promise<WatchPage> {
    return this.routes(deploymentId(of))
      .watch(order, { timeoutMs: order.waitMs + ASK.timeoutMs })
      .catch((error: unknown) => this.#explain(of, error));
  }

  /** Throws the error, or a clearer one if the deployment does not exist. */
  async #explain(of: DeploymentName, error: unknown): Promise<never> {
    if (isListed(error) && error.code === 'NOT_FOUND') await this.find(of);
    throw error;
  }
}
