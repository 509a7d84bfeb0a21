import type { Services } from '#actors/services.ts';
import type { DeploymentDetail, DeploymentLogs, EntityDetail, EntitySummary, SetAsideMessage } from '#contract/api/deployments.ts';
import { type Caller, mayRead } from '#contract/api/owner-check.ts';
import { GridError } from '#runtime/errors.ts';
import type { EntityName, EntityQuery, EntityRow, MessageRow } from '#store/deployments.ts';

import { ASK, type DeploymentName, type DeploymentService, summaryOf } from './deployment-service.ts';
import type { DeploymentStatus } from './deployment.protocol.ts';
import { nameOf } from './mailboxes.ts';
import { shownPayload } from './shown-payload.ts';

/** What the API shows of a deployment: its rows, and the mailboxes and workers that only its actor knows. */

const MAX_SHOWN_MESSAGES = 100;
const LOG_CHUNKS = 200;

export interface ViewSource {
  readonly services: Pick<Services, 'store'>;
  readonly deployments: DeploymentService;
}

function setAsideOf({ number, kind, id, message, payload, error }: MessageRow): SetAsideMessage {
  return { number, kind, id, message, payload: shownPayload(payload), error: error ?? '' };
}

/** @param whyWaiting says why no machine runs the shard of a job */
export async function readDeployment(
  { services: { store }, deployments }: ViewSource,
  of: DeploymentName,
  by: Caller,
  whyWaiting: (job: string) => Promise<string | undefined>,
): Promise<DeploymentDetail> {
  const row = await deployments.find(of);
  const unknown: DeploymentStatus = { queued: 0, workers: [], problem: 'the deployment is starting, or moving to another coordinator' };
  const [timers, { queued, workers, problem }] = await Promise.all([
    store.countTimers(row.id),
    deployments
      .routes(row.id)
      .status(undefined, ASK)
      .catch(() => unknown),
  ]);
  const stuck = workers.findLast(({ waits }) => waits);
  const waiting = (stuck && (await whyWaiting(stuck.job))) ?? problem;
  const shown = workers.map(({ job, version, device }) => ({ job, version, device }));
  const newest = workers.at(-1);
  const warning = newest && (await store.findJob(newest.job))?.warnings?.map(({ text }) => text).join('\n');
  const { entities, stateBytes, limits } = row;
  const notes = { ...(waiting !== null && { waiting }), ...(warning !== undefined && { warning }) };
  const summary = summaryOf(row, by);
  return { ...summary, entities, stateBytes, limits, timers, queued, workers: shown, ...(mayRead(by, summary.owner) && notes) };
}

async function withDeviceNames({ services }: ViewSource, rows: readonly EntityRow[]): Promise<Omit<EntitySummary, 'queued'>[]> {
  const ids = [...new Set(rows.flatMap(({ device }) => device ?? []))];
  const names = new Map(await Promise.all(ids.map(async (id) => [id, (await services.store.findDevice(id))?.name] as const)));
  return rows.map((row) => ({ ...row, deviceName: names.get(row.device ?? '') ?? null }));
}

export async function listEntities(source: ViewSource, of: DeploymentName, query: EntityQuery): Promise<EntitySummary[]> {
  const { deployment, entity } = await source.deployments.locate(of, { kind: query.kind ?? '', id: '' });
  const rows = await source.services.store.listEntities(deployment, { ...query, kind: query.kind && entity.kind });
  const entities = rows.map(({ kind, id }) => ({ kind, id }));
  const mailboxes = rows.length === 0 ? [] : await source.deployments.routes(deployment).mailboxes({ entities, shown: 0 }, ASK);
  return (await withDeviceNames(source, rows)).map((row, n) => ({ ...row, queued: mailboxes[n]?.queued ?? 0 }));
}

/** @throws GridError NOT_FOUND for an entity that is not stored and has no message */
export async function readEntity(source: ViewSource, of: DeploymentName, given: EntityName): Promise<EntityDetail> {
  const { store } = source.services;
  const { deployment, entity } = await source.deployments.locate(of, given);
  const [stored, [{ queued, first } = { queued: 0, first: [] }], timers, setAside] = await Promise.all([
    store.findEntity(deployment, entity),
    source.deployments.routes(deployment).mailboxes({ entities: [entity], shown: MAX_SHOWN_MESSAGES }, ASK),
    store.deploymentMessages(deployment, { which: 'timers', entity, limit: MAX_SHOWN_MESSAGES }),
    store.deploymentMessages(deployment, { which: 'set-aside', entity, limit: MAX_SHOWN_MESSAGES }),
  ]);
  if (stored === null && queued + setAside.length === 0) {
    throw new GridError('NOT_FOUND', `${of.name} has no entity ${nameOf(entity)}`, {
      fix: `\`corpgrid deployments entities ${of.name}\` lists them`,
    });
  }
  const { preview, ...row } = stored ?? {
    ...entity,
    preview: null,
    turns: 0,
    stateBytes: 0,
    activeAt: 0,
    device: null,
    crashes: 0,
    lastCrash: null,
  };
  const [named] = await withDeviceNames(source, [row]);
  return {
    ...row,
    deviceName: named?.deviceName ?? null,
    queued,
    state: preview,
    mailbox: [...first],
    timers: timers.map(({ timer, dueAt, everyMs, crashes }) => {
      return { name: timer ?? '', dueAt: dueAt ?? 0, ...(everyMs !== null && { everyMs }), ...(crashes > 0 && { crashes }) };
    }),
    setAside: setAside.map(setAsideOf),
  };
}

export async function listSetAside({ services, deployments }: ViewSource, of: DeploymentName, after: number): Promise<SetAsideMessage[]> {
  const { id } = await deployments.find(of);
  return (await services.store.deploymentMessages(id, { which: 'set-aside', after, limit: MAX_SHOWN_MESSAGES })).map(setAsideOf);
}

/** Reads a deployment's log. Without `after`, the end of the log. With `only`, the lines that begin with the label of that entity. */
export async function readLogs(
  { services, deployments }: ViewSource,
  of: DeploymentName,
  after: number | undefined,
  only?: EntityName,
): Promise<DeploymentLogs> {
  const { deployment, entity } = await deployments.locate(of, only ?? { kind: '', id: '' });
  const label = only && `[${entity.kind}/${entity.id}] `;
  const chunks = await services.store.deploymentLogs(deployment, after ?? null, LOG_CHUNKS, label);
  const entries = chunks.map(({ stream, bytes }) => {
    const text = Buffer.from(bytes).toString();
    if (label === undefined) return { stream, text };
    const lines = text.split('\n').filter((line) => line.startsWith(label));
    return { stream, text: lines.map((line) => `${line}\n`).join('') };
  });
  return { entries, next: chunks.at(-1)?.id ?? after ?? 0 };
}
