import type { ServerSigns, WeightSigns } from './responses.ts';
import type { KeepChoice, TableHost } from './table-plan.ts';

/** Compares what the servers have shown with a table's answers. */

type Field = Exclude<keyof WeightSigns, 'device'>;

/** Why the weights of two answers may differ. */
export type Doubt =
  | { readonly code: 'restart'; readonly sides: readonly WeightSigns[] }
  | { readonly code: 'server' | 'folder' | 'machines'; readonly sides: readonly WeightSigns[]; readonly field: Field };

/** Without what a restart changes. */
export const lastingSigns = ({ local: _local, seen_at: _seenAt, stopped_at: _stoppedAt, ...rest }: ServerSigns): WeightSigns => rest;

/** For the answers of any runs. */
export function differenceIn(signs: readonly WeightSigns[]): Doubt | undefined {
  const comparisons = [
    ['server', ['source', 'model', 'fingerprint'], Map.groupBy(signs, ({ device }) => device).values()],
    ['folder', ['mounted'], Map.groupBy(signs, ({ storage, device }) => storage ?? device).values()],
    ['machines', ['file', 'model', 'fingerprint'], [signs]],
  ] as const;
  for (const [code, fields, groups] of comparisons) {
    for (const group of groups) {
      for (const field of fields) {
        const one = group.find((each) => each[field] !== undefined);
        const other = group.find((each) => each[field] !== undefined && each[field] !== one?.[field]);
        if (one && other) return { code, field, sides: [one, other] };
      }
    }
  }
  return undefined;
}

/** For the answers of one run. */
export function restartIn(signs: readonly ServerSigns[]): Doubt | undefined {
  for (const own of Map.groupBy(signs, (each) => each.device).values()) {
    const firstAt = own.reduce((first, { seen_at: at }) => Math.min(first, at), Infinity);
    const later = own.find(({ local, stopped_at: stoppedAt }) => local !== own[0]?.local || stoppedAt > firstAt);
    if (later) return { code: 'restart', sides: [later] };
  }
  return undefined;
}

export async function explain({ api }: TableHost, doubt: Doubt): Promise<Pick<KeepChoice, 'cause' | 'condition'>> {
  const names = await Promise.all(doubt.sides.map(async ({ device }) => (await api.device(device).catch(() => null))?.name ?? device));
  if (doubt.code === 'restart') return { cause: `the server on ${names[0]} restarted during the run` };
  const { code, field, sides } = doubt;
  if (code === 'folder')
    return {
      cause: `a shared folder changed between the starts of the servers on ${names.join(' and ')}`,
      condition: 'you unload the model first',
    };
  const label = field === 'fingerprint' ? 'system_fingerprint' : field;
  if (code === 'server')
    return {
      cause: `the server on ${names[0]} has ${field === 'source' ? 'loaded other files' : `changed its ${label}`}`,
      condition: 'this does not happen within each run, as it may with a hosted API or a load balancer',
    };
  return {
    cause: sides.map((side, at) => `${names[at]} has the ${label} "${side[field]}"`).join(', and '),
    condition: 'you first give both servers the same model under the same names, or stop one',
  };
}
