import type { ServerSigns, WeightSigns } from './responses.ts';

/** Compares what the servers have shown with a table's answers. Each function returns why their weights may differ, or undefined. */

type NameOf = (device: string) => Promise<string>;
type Field = Exclude<keyof WeightSigns, 'device'>;

/** Each combination once, without what a restart changes. */
export function distinctSigns(signs: readonly (WeightSigns & Partial<ServerSigns>)[]): WeightSigns[] {
  const lasting = signs.map(({ local: _local, seen_at: _seenAt, stopped_at: _stoppedAt, ...rest }) => rest);
  return [...new Map(lasting.map((each) => [JSON.stringify(each), each])).values()];
}

/** Two signs that have the field, with different values. */
function differing(signs: readonly WeightSigns[], field: Field): [WeightSigns, WeightSigns] | undefined {
  const [one, ...rest] = signs.filter((each) => each[field] !== undefined);
  const other = rest.find((each) => each[field] !== one?.[field]);
  return one && other && [one, other];
}

/** For the answers of any runs. */
export async function differenceIn(signs: readonly WeightSigns[], nameOf: NameOf): Promise<string | undefined> {
  for (const [device, own] of Map.groupBy(signs, (each) => each.device)) {
    if (differing(own, 'source')) return `the server on ${await nameOf(device)} has loaded other files`;
    if (differing(own, 'model') ?? differing(own, 'fingerprint'))
      return `the server on ${await nameOf(device)} has changed its model name or system_fingerprint. If it does so in each run, as a hosted API may, asking again does not help`;
  }
  for (const own of Map.groupBy(signs, ({ storage, device }) => storage ?? device).values()) {
    const names = differing(own, 'mounted')?.map(({ device }) => nameOf(device));
    if (names !== undefined)
      return `a shared folder changed between the starts of the servers on ${(await Promise.all(names)).join(' and ')}. Before you ask again, unload the model`;
  }
  for (const field of ['file', 'model', 'fingerprint'] as const) {
    const sides = differing(signs, field)?.map(async (each) => `${await nameOf(each.device)} has the ${field} "${each[field]}"`);
    if (sides !== undefined)
      return `${(await Promise.all(sides)).join(', and ')}. Before you ask again, give both servers the same model under the same names, or stop one`;
  }
  return undefined;
}

/** For the answers of one run. */
export async function restartIn(signs: readonly ServerSigns[], nameOf: NameOf): Promise<string | undefined> {
  for (const [device, own] of Map.groupBy(signs, (each) => each.device)) {
    const firstAt = own.reduce((first, { seen_at: at }) => Math.min(first, at), Infinity);
    if (own.some(({ local, stopped_at: stoppedAt }) => local !== own[0]?.local || stoppedAt > firstAt))
      return `the server on ${await nameOf(device)} restarted during the run`;
  }
  return undefined;
}
