import { note, onOneLine, printResult } from '#bin/terminal/print.ts';
import { GridError } from '#runtime/errors.ts';

import { clientOf, type GridOptions } from '../settings.ts';

export type HandOverOptions = GridOptions & { readonly to: string; readonly tenant?: string };

/** `keys hand-over`. */
export async function handOver(from: string, options: HandOverOptions): Promise<void> {
  const client = clientOf(options);
  const tenants = new Set((await client.keys()).flatMap(({ name, tenant }) => (name === from ? tenant : [])));
  const tenant = options.tenant ?? (tenants.size === 1 ? [...tenants][0] : undefined);
  if (tenant === undefined) {
    const problem = tenants.size === 0 ? `no key has the name ${from}` : `${from} has keys in the tenants ${[...tenants].join(', ')}`;
    throw new GridError('BAD_REQUEST', problem, { fix: 'check the name with `corpgrid keys`, or add --tenant NAME' });
  }
  const done = await client.handOver(tenant, { from, to: options.to });
  const counts = (['jobs', 'schedules', 'deployments', 'batches', 'files', 'secrets'] as const).map((kind) => `${kind}: ${done[kind]}`);
  printResult(options, done, onOneLine(`handed the work of ${from} to ${done.to} (${counts.join(', ')})`));
  for (const name of done.keptSecrets)
    note(onOneLine(`note: the secret ${name} stays with ${from}, because the jobs of ${done.to} get another in its place`));
}
