import type {
  DeploymentDetail,
  DeploymentLimits,
  DeploymentSummary,
  EntityDetail,
  EntitySummary,
  SetAsideMessage,
} from '#contract/api/deployments.ts';
import { sizeText } from '#sdk/client/pack/amounts.ts';
import { durationText } from '#sdk/client/run-flags/units.ts';

import { CLI } from './cli-name.ts';
import { onOneLine, print, printColumns, printTable } from './print.ts';

const timeOf = (at: number): string => new Date(at).toISOString().replace(/\.\d+Z$/, 'Z');
const short = (text: string): string => (text.length > 80 ? `${text.slice(0, 79)}…` : text);

function section(title: string, columns: readonly string[], rows: Parameters<typeof printTable>[1]): void {
  if (rows.length === 0) return;
  print(`\n${title}`);
  printTable(columns, rows);
}

function printSetAside(messages: readonly SetAsideMessage[]): void {
  section(
    `set aside (${CLI} deployments retry NAME NUMBER or --all, or discard)`,
    ['NUMBER', 'ENTITY', 'MESSAGE', 'PAYLOAD', 'ERROR'],
    messages.map(({ number, kind, id, message, payload, error }) => [number, `${kind}/${id}`, message, short(payload), short(error)]),
  );
}

export function limitsText({ entities, bytes }: DeploymentLimits): string {
  return `${entities ?? 'unlimited'} entities, ${bytes === null ? 'unlimited bytes' : sizeText(bytes)} of state`;
}

export function printDeployments(list: readonly DeploymentSummary[]): void {
  printTable(
    ['NAME', 'TENANT', 'VERSION', 'KINDS', 'TURNS', 'SET ASIDE', 'NEWEST VERSION', 'OWNER'],
    list.map(({ name, tenant, owner, version, kinds, usage, setAside, versions: [newest] }) => {
      return [
        name,
        tenant,
        version,
        kinds.map((kind) => kind.name).join(', '),
        usage.turns,
        setAside,
        newest && `${newest.state}, ${timeOf(newest.createdAt)}`,
        owner,
      ];
    }),
  );
}

export function printDeployment(detail: DeploymentDetail, setAside: readonly SetAsideMessage[]): void {
  const { name, version, entities, queued, timers, usage, waiting } = detail;
  print(`${name}: ${version === null ? 'no version has loaded' : `version ${version}`}`);
  print(onOneLine(`owner: ${detail.owner}`));
  print(`entities: ${entities}, queued messages: ${queued}, timers: ${timers}, set aside: ${detail.setAside}`);
  print(`usage: ${usage.turns} turns, ${usage.seconds.toFixed(1)} s of worker time`);
  print(`state: ${sizeText(detail.stateBytes)}; limits: ${limitsText(detail.limits)}`);
  if (detail.retryForSeconds !== undefined) print(`failing tells and timers are retried for ${durationText(detail.retryForSeconds)}`);
  if (waiting !== undefined) print(`waiting: ${waiting}`);
  if (detail.warning !== undefined) print(`warning: ${detail.warning}`);
  section(
    'kinds',
    ['KIND', 'ASKS', 'TELLS'],
    detail.kinds.map((kind) => [kind.name, kind.asks.join(', '), kind.tells.join(', ')]),
  );
  section(
    'versions',
    ['VERSION', 'STATE', 'DEPLOYED', 'BY', 'NOTE'],
    detail.versions.map(({ copyOf, reason, ...one }) => {
      return [one.version, one.state, timeOf(one.createdAt), one.createdBy, short(reason ?? (copyOf ? `rollback to ${copyOf}` : ''))];
    }),
  );
  section(
    'workers',
    ['JOB', 'VERSION', 'DEVICE'],
    detail.workers.map((worker) => [worker.job, worker.version, worker.device]),
  );
  printSetAside(setAside);
}

export function printEntities(list: readonly EntitySummary[]): void {
  if (list.length === 0) return print('no entities; one is stored when it saves a state or sets a timer');
  printColumns(list, {
    KIND: (one) => one.kind,
    ID: (one) => one.id,
    TURNS: (one) => one.turns,
    QUEUED: (one) => one.queued,
    CRASHES: (one) => one.crashes,
    'STATE BYTES': (one) => one.stateBytes,
    DEVICE: (one) => one.deviceName ?? one.device,
    'LAST TURN': (one) => timeOf(one.activeAt),
  });
}

export function printEntity(entity: EntityDetail): void {
  const { kind, id, turns, crashes, device, deviceName, activeAt, lastCrash, state } = entity;
  print(
    `${kind}/${id}: turns: ${turns}, crashes: ${crashes}${device === null ? '' : `, last on ${deviceName ?? device} at ${timeOf(activeAt)}`}`,
  );
  print(`state: ${state ?? 'none'}`);
  if (lastCrash !== null) print(`last crash, at ${timeOf(lastCrash.at)}: ${lastCrash.error}`);
  section(
    `mailbox (${entity.queued})`,
    ['MESSAGE', 'PAYLOAD', 'CRASHES', 'NUMBER'],
    entity.mailbox.map((one) => [one.message, short(one.payload), one.crashes, one.number ?? '']),
  );
  section(
    'timers',
    ['NAME', 'DUE', 'EVERY', 'CRASHES'],
    entity.timers.map(({ name, dueAt, everyMs, crashes = 0 }) => [
      name,
      timeOf(dueAt),
      everyMs === undefined ? null : `${everyMs / 1_000} s`,
      crashes,
    ]),
  );
  printSetAside(entity.setAside);
}
