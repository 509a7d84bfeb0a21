// oxlint-disable-next-line import/no-unassigned-import -- it must run before any other module
import '#sdk/require-node.ts';

import { randomUUID } from 'node:crypto';

import { ASK, deploymentId, DeploymentService } from '#actors/deployment/deployment-service.ts';
import { listEntities, listSetAside, readEntity } from '#actors/deployment/deployment-views.ts';
import { deploymentActor } from '#actors/deployment/deployment.actor.ts';
import { EntityWatchers } from '#actors/deployment/entity-watchers.ts';
import { followParts } from '#actors/deployment/follow-parts.ts';
import { LimitsChange, NewVersion, type WatchedState } from '#contract/api/deployments.ts';
import { DEFAULT_TURN_SECONDS } from '#contract/deployments/limits.ts';
import { pause } from '#runtime/actor/pause.ts';
import { createSystem } from '#runtime/actor/system.ts';
import { GridError, messageOf, statusOf } from '#runtime/errors.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import type { Timers } from '#sdk/deployments/call-queue.ts';
import { entityCalls } from '#sdk/deployments/entity-calls.ts';
import { crashEntityWith } from '#sdk/deployments/entity-context.ts';
import { kindsOf } from '#sdk/deployments/entity-kinds.ts';
import { attributeStrayErrors } from '#sdk/deployments/stray-errors.ts';
import type * as Declared from '#sdk/testing.ts';
import type { EntityName } from '#store/deployments.ts';
import { newDeployment } from '#store/rules/memory-deployments.ts';

import { memoryGrid } from './testing/memory-grid.ts';

/** `corpgrid/testing`, whose types and description are in sdk/testing.ts. It joins the real DeploymentActor, workers and client. */

const NAME = { tenant: 'default', name: 'test' };
const DEPLOYER = { tenant: NAME.tenant, name: 'test', role: 'submitter' } as const;
const STEP_MS = 1;
const FIRST_STATE_MS = 60_000;

/** Converts the error of a stopped actor into UNREACHABLE, as a client of a real grid would see it. */
function asClientError(error: unknown): never {
  throw statusOf(error) === 503 ? new GridError('UNREACHABLE', messageOf(error)) : error;
}

let openDeployments = 0;
let stopAttributing = (): void => {};

/** As in a worker, an entity's uncaught error crashes that entity. Any other error is left to the test runner, or ends the process. */
function onUncaught(error: unknown): void {
  if (!crashEntityWith(error) && process.listenerCount('uncaughtException') === 1) throw error;
}

export const testDeployment: typeof Declared.testDeployment = async (first, options = {}) => {
  const { seed = 1, log = (text) => void process.stderr.write(`${text}\n`) } = options;
  const host = virtualHost(seed);
  const system = createSystem({ name: NAME.name, host, onCrash: ({ error }) => log(`the deployment crashed: ${messageOf(error)}`) });
  const id = deploymentId(NAME);
  const rows = newDeployment({ id, ...NAME });
  const modules: object[] = [];
  const grid = memoryGrid(host, rows, modules, log);
  const spawn = () => system.spawn({ actor: deploymentActor, restart: 'transient', args: { ...grid, id, epoch: 1 } });
  let actor = spawn();
  const deployments = new DeploymentService(grid.services, () => actor, host.clock);
  const views = { services: grid.services, deployments };
  let advancing = Promise.resolve();
  let waiting = 0;
  let inheritable: Declared.TestVersionOptions = {};

  const advance = (ms: number): Promise<void> => (advancing = advancing.then(() => host.advance(ms)));

  async function passTime(): Promise<void> {
    // oxlint-disable-next-line no-unmodified-loop-condition -- the promises that settle change it
    while (waiting > 0) await advance(STEP_MS);
  }

  /** Lets time pass until the promise has settled. */
  function run<T>(promise: Promise<T>): Promise<T> {
    const settled = (): void => void (waiting -= 1);
    promise.then(settled, settled);
    if ((waiting += 1) === 1) void passTime();
    return promise;
  }

  async function deploy(module: object, given: Declared.TestVersionOptions = {}): Promise<void> {
    const earlier = given.reset ? {} : inheritable;
    const { retryForSeconds = earlier.retryForSeconds, skipTrial } = given;
    const limits = { ...earlier.limits, ...given.limits };
    kindsOf(module as Record<string, unknown>);
    const job = {
      run: [String(modules.push(module) - 1)],
      worker: {},
      open: {},
      limits: { timeoutSeconds: DEFAULT_TURN_SECONDS, ...limits },
    };
    const version = NewVersion.parse({ id: randomUUID(), spec: { version: 1, name: NAME.name, ...job }, retryForSeconds, skipTrial });
    await deployments.deploy(NAME, version, DEPLOYER);
    const stored = () => rows.row.versions?.find((one) => one.id === version.id);
    while (stored()?.state === 'loading') await pause(host, STEP_MS);
    if (stored()?.state === 'failed')
      throw new GridError('WORKER_FAILED', `version ${stored()?.version} did not load: ${stored()?.reason}`);
    inheritable = { ...(retryForSeconds !== undefined && { retryForSeconds }), limits };
  }

  async function stop(): Promise<void> {
    await system.stop(actor);
    for (const job of await grid.services.store.deploymentJobs(id)) await grid.jobs.control(job.id, 'cancel', null);
  }

  const timers: Timers = {
    // The client has a timer for as long as it waits for a call, so virtual time passes until each timer fires or is cancelled.
    after(ms, due) {
      let end = (): void => {};
      void run(new Promise<void>((resolve) => void (end = resolve)));
      const timer = host.scheduler.after(ms, () => (end(), due()));
      return { cancel: () => (end(), timer.cancel()) };
    },
  };
  const watchers = new EntityWatchers(deployments, timers);
  const closed = new AbortController();

  function watch(entity: EntityName, _known: unknown, onState: (state: WatchedState) => void, signal: AbortSignal): Promise<never> {
    return new Promise((_resolve, reject) => {
      closed.signal.throwIfAborted();
      // Time passes until the first state has arrived. Later ones arrive during calls and `advance`.
      const first = timers.after(FIRST_STATE_MS, () => {});
      const failed = (error: unknown): void => (first.cancel(), reject(error));
      const leave = watchers.add(NAME, entity, { state: (state) => (first.cancel(), onState(state)), failed });
      signal.addEventListener('abort', () => (leave(), failed(signal.reason)));
    });
  }

  async function close(): Promise<void> {
    if (!closed.signal.aborted && (openDeployments -= 1) === 0) {
      process.off('uncaughtException', onUncaught);
      stopAttributing();
    }
    closed.abort(new GridError('NOT_FOUND', 'the test deployment was closed'));
    watchers.close(closed.signal.reason);
    await run(stop().then(() => system.shutdown()));
  }

  const client = entityCalls({
    timers,
    watch,
    send: (entity, calls, timeoutMs) => deployments.call(NAME, entity, calls, timeoutMs).catch(asClientError),
    stream(entity, { position, timeoutMs, ...call }, listener, signal) {
      const send = () => deployments.call(NAME, entity, [call], timeoutMs);
      return followParts(deployments, NAME, { ...entity, key: call.key, position, send, listener, signal }).catch(asClientError);
    },
  });

  await run(deploy(first, options));
  if ((openDeployments += 1) === 1) {
    process.on('uncaughtException', onUncaught);
    stopAttributing = attributeStrayErrors();
  }
  return {
    ...client,
    now: () => host.clock.wall(),
    advance,
    entity: (kind, entity) => run(readEntity(views, NAME, { kind, id: entity })),
    entities: ({ limit = 100, ...query } = {}) => run(listEntities(views, NAME, { ...query, limit })),
    setAside: (after = 0) => listSetAside(views, NAME, after),
    discard: (number) => run(actor.resolve({ number, action: 'discard' }, ASK)),
    retry: (number, given) => run(actor.resolve({ number, action: given?.force ? 'force' : 'retry' }, ASK)),
    retryAll: () => run(deployments.retryAll(NAME)),
    setLimits: (change) => run(actor.setLimits(LimitsChange.parse(change), ASK)).then(() => rows.row.limits),
    restart: () => run(stop().then(() => void (actor = spawn()))),
    deploy: (module, given) => run(deploy(module, given)),
    close,
  };
};
