import { DEFAULT_LIMITS } from '#contract/deployments/limits.ts';

import {
  type CallRow,
  type DeploymentCommit,
  type DeploymentMethods,
  type DeploymentRow,
  type DeploymentSize,
  type EntityChange,
  type EntityName,
  type EntityRow,
  type ListedDeployment,
  type MessageQuery,
  type MessageRow,
  type Ownership,
  rootTurnOf,
  STATE_PAGE_BYTES,
  turnOf,
} from '../deployments.ts';

/** The rows of one deployment in memory, for `corpgrid/testing` and the simulation. The store's contract suite checks these rules. */

export interface MemoryDeployment {
  row: DeploymentRow;
  stamp: string;
  readonly entities: Map<string, EntityChange>;
  readonly messages: Map<number, MessageRow>;
  readonly calls: Map<string, CallRow>;
}

/** Makes the writes of a commit, at once or when a transaction ends. */
export interface Writer {
  set<Row extends object>(row: Row, changes: Partial<Row>): void;
  put<Key, Value>(map: Map<Key, Value>, key: Key, value: Value): void;
  remove<Key, Value>(map: Map<Key, Value>, key: Key): void;
}

type Read =
  | 'entityStates'
  | 'entitySizes'
  | 'sampleEntities'
  | 'messageNames'
  | 'timerNames'
  | 'recordedAsks'
  | 'deploymentMessages'
  | 'countTimers'
  | 'listEntities'
  | 'findEntity';

const entityKeyOf = ({ kind, id }: EntityName): string => `${kind}\0${id}`;
const compare = (a: string, b: string): number => Buffer.compare(Buffer.from(a), Buffer.from(b));
const sizeOf = (entity: EntityChange | undefined): number => entity?.state?.length ?? 0;

function rowOf({ state, preview: _preview, creates: _creates, ...entity }: EntityChange): EntityRow {
  return { ...entity, stateBytes: state?.length ?? 0 };
}

const MESSAGE_FILTERS: Readonly<Record<MessageQuery['which'], (row: MessageRow) => boolean>> = {
  queued: ({ dueAt, error }) => dueAt === null && error === null,
  timers: ({ dueAt }) => dueAt !== null,
  'set-aside': ({ error }) => error !== null,
};

export function newDeployment(names: Pick<DeploymentRow, 'id' | 'tenant' | 'name'>): MemoryDeployment {
  const row = { ...names, versions: [], lastNumber: 0, turns: 0, seconds: 0, entities: 0, stateBytes: 0, limits: DEFAULT_LIMITS };
  return { row, stamp: '', entities: new Map(), messages: new Map(), calls: new Map() };
}

export function listed({ row, messages }: MemoryDeployment): ListedDeployment {
  return { ...row, setAside: [...messages.values()].filter(MESSAGE_FILTERS['set-aside']).length };
}

/** The rows that `pruneCalls` may delete. */
export function oldCalls({ calls, messages }: MemoryDeployment, before: number, openRoots: readonly string[]): CallRow[] {
  const open = new Set([...openRoots, ...Array.from(messages.values(), turnOf)]);
  return [...calls.values()].filter(({ at, turn }) => at < before && (turn === null || !open.has(rootTurnOf(turn))));
}

/** @param read runs the read of one method on the deployment's rows */
export function deploymentReads(
  read: <T>(
    method: Read,
    of: Ownership | string,
    work: (rows: Pick<MemoryDeployment, 'entities' | 'messages' | 'calls'>) => T,
  ) => Promise<T>,
): Pick<DeploymentMethods, Read> {
  return {
    entityStates: (of, names) =>
      read('entityStates', of, ({ entities }) => {
        let bytes = 0;
        return names
          .map((name) => entities.get(entityKeyOf(name))?.state ?? null)
          .filter((state) => (bytes += state?.length ?? 0) - (state?.length ?? 0) < STATE_PAGE_BYTES);
      }),
    entitySizes: (owner, names) =>
      read('entitySizes', owner, ({ entities }) =>
        names.map(entityKeyOf).map((name) => (entities.has(name) ? sizeOf(entities.get(name)) : null)),
      ),
    sampleEntities: (of, kinds, each) =>
      read('sampleEntities', of, ({ entities }) => {
        const all = [...entities.values()].filter(({ state, activeAt, lastCrash }) => state !== null && activeAt !== lastCrash?.at);
        all.sort((a, b) => a.activeAt - b.activeAt || compare(a.id, b.id));
        return kinds
          .map((kind) => all.filter((row) => row.kind === kind))
          .flatMap((rows) => rows.map(({ kind, id }, n) => ({ entity: { kind, id }, rank: Math.min(n, rows.length - 1 - n) })))
          .filter(({ rank }) => rank < each)
          .sort((a, b) => a.rank - b.rank || compare(entityKeyOf(a.entity), entityKeyOf(b.entity)))
          .map(({ entity }) => entity);
      }),
    messageNames: (of) =>
      read('messageNames', of, ({ messages }) => {
        const waiting = [...messages.values()].filter(({ error }) => error === null);
        const names = new Map(waiting.map(({ kind, message }) => [`${kind}\0${message}`, { kind, message }]));
        return [...names].sort(([a], [b]) => compare(a, b)).map(([, name]) => name);
      }),
    timerNames: (owner, entities) =>
      read('timerNames', owner, ({ messages }) => {
        const rows = Map.groupBy(messages.values(), entityKeyOf);
        return entities.flatMap(({ moreThan, ...entity }) => {
          const timers = rows.get(entityKeyOf(entity))?.flatMap(({ timer, error }) => (error === null ? (timer ?? []) : [])) ?? [];
          return timers.length > Math.max(0, moreThan) ? { ...entity, timers } : [];
        });
      }),
    recordedAsks: (owner, turns) =>
      read('recordedAsks', owner, ({ calls }) =>
        [...calls.values()]
          .flatMap(({ key, digest, turn, summary }) =>
            turn !== null && summary !== null && turns.includes(turn) ? { key, digest, turn, summary } : [],
          )
          .sort((a, b) => compare(a.key, b.key)),
      ),
    deploymentMessages: (of, { which, entity, after = 0, limit }) =>
      read('deploymentMessages', of, ({ messages }) =>
        [...messages.values()]
          .filter(
            (row) =>
              MESSAGE_FILTERS[which](row) && row.number > after && (entity === undefined || entityKeyOf(row) === entityKeyOf(entity)),
          )
          .sort((a, b) => (a.dueAt ?? 0) - (b.dueAt ?? 0) || a.number - b.number)
          .slice(0, limit),
      ),
    countTimers: (of) => read('countTimers', of, ({ messages }) => [...messages.values()].filter(MESSAGE_FILTERS.timers).length),
    listEntities: (of, { kind, prefix = '', after, limit }) =>
      read('listEntities', of, ({ entities }) =>
        [...entities.values()]
          .filter((row) => row.id.startsWith(prefix))
          .filter(
            (row) =>
              (kind === undefined || row.kind === kind) && (after === undefined || compare(entityKeyOf(row), entityKeyOf(after)) > 0),
          )
          .sort((a, b) => compare(entityKeyOf(a), entityKeyOf(b)))
          .slice(0, limit)
          .map(rowOf),
      ),
    findEntity: (of, name) =>
      read('findEntity', of, ({ entities }) => {
        const entity = entities.get(entityKeyOf(name));
        return entity === undefined ? null : { ...rowOf(entity), preview: entity.preview };
      }),
  };
}

export function commitTo(writer: Writer, deployment: MemoryDeployment, commit: DeploymentCommit): DeploymentSize {
  const { row, entities, messages, calls } = deployment;
  const { stamp, lastNumber, versions = row.versions, limits = row.limits } = commit;
  const size = { entities: row.entities, stateBytes: row.stateBytes };
  const deleted = new Set(commit.deleted.map(entityKeyOf));
  const ended = new Set(commit.ended.map(entityKeyOf));
  const cancelled = new Set(commit.cancelled.map((timer) => `${entityKeyOf(timer)}\0${timer.timer}`));
  for (const name of [...deleted, ...ended]) {
    size.entities -= Number(entities.has(name));
    size.stateBytes -= sizeOf(entities.get(name));
    writer.remove(entities, name);
  }
  for (const message of deleted.size + ended.size + cancelled.size === 0 ? [] : messages.values()) {
    const name = entityKeyOf(message);
    const isCancelled = message.dueAt !== null && (ended.has(name) || cancelled.has(`${name}\0${message.timer}`));
    if (isCancelled || deleted.has(name)) writer.remove(messages, message.number);
  }
  for (const number of commit.removed) writer.remove(messages, number);
  for (const message of commit.messages) writer.put(messages, message.number, message);
  for (const { key, turn } of commit.endedTurns.length === 0 ? [] : calls.values())
    if (turn !== null && commit.endedTurns.includes(turn)) writer.remove(calls, key);
  for (const key of commit.forgottenCalls) writer.remove(calls, key);
  for (const call of commit.calls) {
    if (calls.has(call.key)) throw new Error(`duplicate key ${call.key} in deployment_calls`);
    writer.put(calls, call.key, call);
  }
  for (const change of commit.entities) {
    const before = entities.get(entityKeyOf(change));
    if (before === undefined && !change.creates) continue;
    size.entities += Number(before === undefined);
    if (change.state !== null) size.stateBytes += sizeOf(change) - sizeOf(before);
    writer.put(entities, entityKeyOf(change), {
      ...change,
      state: change.state === null ? (before?.state ?? null) : new Uint8Array(change.state),
      preview: change.preview ?? before?.preview ?? null,
      turns: (before?.turns ?? 0) + change.turns,
      device: change.device ?? before?.device ?? null,
      crashes: (before?.crashes ?? 0) + change.crashes,
      lastCrash: change.lastCrash ?? before?.lastCrash ?? null,
    });
  }
  const usage = { turns: row.turns + commit.turns, seconds: row.seconds + commit.seconds };
  writer.set(deployment, { stamp, row: { ...row, ...size, ...usage, lastNumber, versions, limits } });
  return size;
}
