import type { ServerSigns, SharedSign, WeightSigns } from './responses.ts';
import type { KeepChoice, TableHost } from './table-plan.ts';

/** Compares what the servers have shown with a table's answers. */

/** The name of each sign in a message, and whether its value is a hash. */
const SIGNS: Readonly<Record<SharedSign, readonly [label: string, isHash?: true]>> = {
  kind: ['kind of server'],
  file: ['file'],
  model: ['model'],
  fingerprint: ['system_fingerprint'],
  contents: ['contents of the model’s files', true],
  template: ['chat template', true],
  prompt: ['chat template or its variables', true],
  sampling: ['default sampling'],
};

/** Why the weights of two answers may differ. */
export interface Doubt {
  readonly code: 'restart' | 'address' | 'source' | SharedSign;
  readonly sides: readonly WeightSigns[];
}

/** Without what a restart changes. */
export const lastingSigns = ({ local: _local, seen_at: _seenAt, stopped_at: _stoppedAt, ...rest }: ServerSigns): WeightSigns => rest;

/** For the answers of any runs. */
export function differenceIn(signs: readonly WeightSigns[]): Doubt | undefined {
  const byDevice = [...Map.groupBy(signs, ({ device }) => device).values()];
  const comparisons = [
    ...(['address', 'source'] as const).flatMap((code) => byDevice.map((own) => [code, own] as const)),
    ...(Object.keys(SIGNS) as SharedSign[]).map((code) => [code, signs] as const),
  ];
  for (const [code, group] of comparisons) {
    const one = group.find((each) => each[code] !== undefined);
    const other = group.find((each) => each[code] !== undefined && each[code] !== one?.[code]);
    if (one && other) return { code, sides: [one, other] };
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

export async function explain({ api }: TableHost, { code, sides }: Doubt): Promise<Pick<KeepChoice, 'cause' | 'condition'>> {
  const names = await Promise.all(sides.map(async ({ device }) => (await api.device(device).catch(() => null))?.name ?? device));
  if (code === 'restart') return { cause: `the server on ${names[0]} restarted during the run` };
  if (code === 'address') return { cause: `the agent on ${names[0]} has used two upstreams for it` };
  if (code === 'source' || sides[0]?.device === sides[1]?.device)
    return {
      cause: `the server on ${names[0]} has ${code === 'source' ? 'loaded other files' : `changed its ${SIGNS[code][0]}`}`,
      condition: 'this does not happen within each run, as it may with a hosted API or a load balancer',
    };
  const [label, isHash] = SIGNS[code];
  return {
    cause: isHash
      ? `the servers on ${names.join(' and ')} differ in the ${label}`
      : sides.map((side, at) => `${names[at]} has the ${label} "${side[code]}"`).join(', and '),
    condition:
      code === 'contents'
        ? 'you first give both machines the same files and unload the model, or stop one'
        : 'you first give both servers the same model with the same names and options, or stop one',
  };
}
